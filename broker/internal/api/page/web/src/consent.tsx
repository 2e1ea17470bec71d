// The question before a change that removes messages or widens a right.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Change, type Consequence, consequencesOf, covers, total, untold } from "./consequences";
import { Dialog, Form } from "./form";
import { plural } from "./format";

interface ConfirmProps {
  title: string;
  submit: string | ((messages: number) => string); // the number is NaN if it is unknown
  changes?: Change[]; // the requests of the action that have a dry run
  known?: Consequence[]; // their consequences, if the caller has just asked for them
  action: () => Promise<void>;
  close: () => void;
  done?: string; // the notification shown on success
  children?: ComponentChildren;
}

/**
 * Confirm asks before an action, and shows its consequences. The dialog may stay open for long, so it repeats the dry
 * run before it acts, and asks again if the answer is worse.
 */
export function Confirm({ title, submit, changes = [], known, action, close, done, children }: ConfirmProps) {
  const [shown, show] = useState(changes.length > 0 ? known : []);
  const first = useRef(shown ? undefined : changes).current;
  useEffect(() => {
    if (first) consequencesOf(first).catch(untold).then(show);
  }, [first]);
  const growth = useRef(1.1);
  const act = async () => {
    const now = await consequencesOf(changes);
    if (!covers(shown ?? [], now, growth.current)) {
      growth.current = 2; // Otherwise nobody could purge a queue that fills fast.
      show(now);
      throw new Error("Nothing was done, because the consequences have changed. Check them, and confirm again.");
    }
    await action();
  };
  const counted = shown?.every((c) => c.messages > 0);
  const label = typeof submit === "string" ? submit : submit(counted ? total(shown ?? []) : Number.NaN);
  return (
    <Dialog title={title} close={close}>
      <Form submit={label} danger disabled={!shown} action={act} close={close} done={done}>
        {children}
        {changes.length > 0 && (
          <div role="status">{shown ? <Consequences all={shown} /> : <p class="muted">Asking the broker…</p>}</div>
        )}
      </Form>
    </Dialog>
  );
}

function Consequences({ all }: { all: Consequence[] }) {
  if (all.length === 0) return <p class="muted">No waiting message is removed.</p>;
  const several = all.filter((c) => c.messages > 0).length > 1;
  return (
    <div class="notice">
      {several && <b>In all, this removes {plural(total(all), "message")}.</b>}
      <Lines lines={all.map((c) => c.text)} />
    </div>
  );
}

/** fewLines is the number of lines that are shown without a click. */
const fewLines = 6;

/** Lines lists sentences. It folds all but the first few. */
export function Lines({ lines }: { lines: string[] }) {
  const list = (some: string[]) => (
    <ul class="sentences">
      {some.map((text) => (
        <li key={text}>{text}</li>
      ))}
    </ul>
  );
  return (
    <>
      {list(lines.slice(0, fewLines))}
      {lines.length > fewLines && (
        <details>
          <summary>{plural(lines.length - fewLines, "more line")}</summary>
          {list(lines.slice(fewLines))}
        </details>
      )}
    </>
  );
}

/**
 * useConsent serves a form whose change is often harmless. The function consent returns at once if the change has no
 * consequences. Otherwise it opens the question, and throws unless the user agrees. Put the question beside the form.
 */
export function useConsent(): [consent: (...change: Change) => Promise<void>, question: ComponentChildren] {
  const [question, ask] = useState<ComponentChildren>();
  const consent = async (...change: Change) => {
    const known = await consequencesOf([change]);
    if (known.length === 0) return;
    const agreed = await new Promise<boolean>((answer) =>
      ask(
        <Confirm
          title="Go on with this change?"
          submit="Go on"
          changes={[change]}
          known={known}
          action={async () => answer(true)}
          close={() => answer(false)}
        />,
      ),
    );
    ask(undefined);
    if (!agreed) throw new Error("Nothing was changed.");
  };
  return [consent, question];
}
