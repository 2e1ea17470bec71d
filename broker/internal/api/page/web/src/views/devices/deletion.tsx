import { useEffect, useRef, useState } from "preact/hooks";
import { at, call } from "../../api";
import { useApp } from "../../app";
import { Dialog, Failed, Form } from "../../form";
import { count, plural } from "../../format";
import { Excerpt, type Message } from "./message";

interface Preview {
  targets: { name: string; version: string }[];
  more: number;
  spared: number;
  messages: number;
  incomplete?: boolean;
  wills?: number;
  values?: Message[];
}

interface Deleted {
  deleted: number;
  changed: number;
  messages: number;
}

/** batchSize is the most targets that the broker takes in one request. */
const batchSize = 256;
const namedTargets = 8;

/** described names a selection. The first few targets can look the same with a filter and without one. */
function described(selected: Record<string, string>): string {
  const conditions = Object.entries(selected).filter(([name, value]) => value && name !== "use_regex");
  return (
    conditions.map(([name, value]) => `${name.replace("_", " ")} “${value}”`).join(", ") || "all, without a filter"
  );
}

/** Deletion shows a preview, and deletes exactly that. So it never refreshes the preview. */
export function Deletion({
  kind,
  vhost,
  selected,
  close,
}: {
  kind: "sessions" | "retained";
  vhost: string;
  selected: Record<string, string>;
  close: () => void;
}) {
  const { tell } = useApp();
  const path = at`mqtt/deletion/${kind}/${vhost}`;
  const [asked] = useState(`${path}?${new URLSearchParams(selected)}`);
  const [preview, setPreview] = useState<Preview>();
  const [failure, fail] = useState("");
  const [progress, setProgress] = useState<Deleted>({ deleted: 0, changed: 0, messages: 0 });
  const isOpen = useRef(true);
  useEffect(() => {
    call<Preview>("GET", asked).then(setPreview, (e: Error) => fail(e.message));
    return () => {
      isOpen.current = false;
    };
  }, [asked]);
  const ofSessions = kind === "sessions";
  const noun = ofSessions ? "session" : "retained message";
  const amount = (n: number, messages: number) =>
    plural(n, noun) + (ofSessions ? ` with ${plural(messages, "waiting message")}` : "");
  const targets = preview?.targets ?? [];
  // A second attempt continues at the batch that has failed. Closing the dialog stops after the current batch.
  const remove = async () => {
    const sum = { ...progress };
    for (let next = sum.deleted + sum.changed; next < targets.length && isOpen.current; next += batchSize) {
      const batch = await call<Deleted>("POST", path, { targets: targets.slice(next, next + batchSize) });
      sum.deleted += batch.deleted;
      sum.changed += batch.changed;
      sum.messages += batch.messages;
      setProgress({ ...sum });
    }
    tell(`Deleted ${amount(sum.deleted, sum.messages)}.`);
    if (sum.changed > 0) tell(`Skipped ${plural(sum.changed, noun)} that changed after the preview.`, true);
  };
  const spared = !!preview?.spared && (
    <p>
      This keeps {plural(preview.spared, noun)} {ofSessions ? "in use" : "that you may not write"}.
    </p>
  );
  return (
    <Dialog title={`Delete ${noun}s in “${vhost}”?`} close={close}>
      <Failed why={failure} />
      {!failure && targets.length === 0 && <p>{preview ? "There is nothing to delete." : "Loading…"}</p>}
      {preview && targets.length > 0 ? (
        <Form submit={`Delete ${plural(targets.length, noun)}`} danger close={close} action={remove}>
          <p>
            This deletes <b>{amount(targets.length, preview.messages)}</b>:
          </p>
          <ul class="arguments">
            {targets.slice(0, namedTargets).map(({ name }, i) => {
              const value = preview.values?.[i];
              return (
                <li key={name}>
                  <code>{name}</code>
                  {value && (
                    <>
                      {" "}
                      = <Excerpt of={value} />
                    </>
                  )}
                </li>
              );
            })}
            {targets.length > namedTargets && <li class="muted">and {count(targets.length - namedTargets)} more</li>}
          </ul>
          {targets.length > namedTargets && <p>Selection: {described(selected)}.</p>}
          {preview.incomplete && <Failed why="A queue's leader has not answered, so more messages may be waiting." />}
          {!!preview.wills && <p>This publishes {plural(preview.wills, "will")}.</p>}
          {spared}
          {preview.more > 0 && <p>Another {count(preview.more)} match. Repeat the deletion for them.</p>}
          <p class="muted">
            {ofSessions
              ? "A session stays if its client connects in the meantime. Messages that arrive after this preview are deleted too."
              : "A value that changes in the meantime stays. Subscribers are not told."}
          </p>
          {progress.deleted > 0 && <p role="status">{count(progress.deleted)} deleted so far.</p>}
        </Form>
      ) : (
        spared
      )}
    </Dialog>
  );
}
