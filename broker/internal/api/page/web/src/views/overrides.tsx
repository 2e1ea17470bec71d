// A queue's settings in force, and the operator's changes of a running queue.
import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Confirm, useConsent } from "../consent";
import { Button } from "../controls";
import { Check, Dialog, Form } from "../form";
import { stringify } from "../json";
import { link } from "../route";
import { policyKeys, type Setting, takes, useCatalogue } from "../settings/catalogue";
import { valueText } from "../settings/described";
import { Settings, useDraft } from "../settings/settings";
import type { Queue, Table } from "../types";
import { List, Section } from "../ui";
import { merged } from "../update";

interface Props {
  queue: Queue;
}

const pathOf = (q: Queue) => at`queues/${q.vhost}/${q.name}`;

function Origin({ from, queue: q }: { from: string; queue: Queue }) {
  const origins: Record<string, unknown> = {
    override: "an override",
    argument: "its arguments",
    policy: (
      <>
        the policy{" "}
        <a class="in-text" href={link(["policies", q.vhost, q.policy ?? ""])}>
          {q.policy}
        </a>
      </>
    ),
    operator_policy: `the operator policy ${q.operator_policy}`,
    default: "the broker's default",
  };
  return <span class="muted">from {origins[from] ?? from}</span>;
}

/** InForce shows the value of each setting, and where it comes from. */
export function InForce({ queue: q }: Props) {
  const { rights } = useApp();
  const [editing, edit] = useState(false);
  const known = policyKeys(useCatalogue()).filter((a) => a.override);
  const changeable = known.filter((a) => takes(q.type, a) && a.policy_types.includes(q.type));
  const settings = Object.entries(q.settings_in_force ?? {});
  const button = rights.administrates && <Button onClick={() => edit(true)}>Override…</Button>;
  return (
    <Section title="Settings in force" actions={button}>
      {settings.length === 0 && <p class="muted">No argument, policy or override sets any.</p>}
      <List
        items={settings.map(([key, { value, from }]) => [
          known.find((s) => s.name === key)?.title ?? key,
          <>
            <strong>{value === null ? "off" : valueText(key, value, known)}</strong> <Origin from={from} queue={q} />
          </>,
        ])}
      />
      {editing && <EditOverrides queue={q} known={changeable} close={() => edit(false)} />}
    </Section>
  );
}

/** changeOf returns the body of the PATCH that turns some overrides into others. It leaves all other keys alone. */
function changeOf(before: Table, after: Table): Table {
  const keys = Object.keys({ ...before, ...after }).filter((key) => stringify(before[key]) !== stringify(after[key]));
  return Object.fromEntries(keys.map((key) => [key, after[key] ?? null]));
}

function EditOverrides({ queue, known, close }: Props & { known: Setting[]; close: () => void }) {
  const [q] = useState(queue); // The form's change is relative to what it has shown.
  const before = q.overrides ?? {};
  const draft = useDraft(known, Object.fromEntries(Object.entries(before).filter(([, v]) => v !== false)));
  const [off, setOff] = useState(Object.keys(before).filter((key) => before[key] === false));
  const [consent, question] = useConsent();
  const hasValue = (key: string) => draft.entries.some((e) => e.name === key && (e.stored || e.text));
  const switchable = known.filter(
    ({ name }) => q.settings_in_force?.[name] && name !== "ack-quorum" && !hasValue(name),
  );
  const save = async () => {
    const after = { ...Object.fromEntries(off.map((key) => [key, false])), ...draft.table() };
    const change = changeOf(before, after);
    if (Object.keys(change).length === 0) throw new Error("You have changed nothing.");
    await consent("PATCH", `${pathOf(q)}/overrides`, change);
    merged(before, (await call<Queue>("GET", pathOf(q))).overrides ?? {}, after); // It throws on a conflict.
    await call("PATCH", `${pathOf(q)}/overrides`, change);
  };
  return (
    <Dialog title={`Override the settings of “${q.name}”`} close={close}>
      <Form submit="Save the overrides" action={save} close={close} done={`The overrides of “${q.name}” are saved.`}>
        <p class="muted">
          An override wins over the queue's arguments and all policies. Empty a field to remove its override.
          {q.in_memory && " This queue is in memory, so a restart ends its overrides."}
        </p>
        <Settings
          title="Overrides"
          draft={draft}
          pinned={
            q.type === "stream"
              ? ["max-age", "max-length-bytes"]
              : ["max-length", "message-ttl", "dead-letter-exchange"]
          }
          add="Add a setting"
          others="refused"
          vhost={q.vhost}
        />
        {switchable.map(({ name: key, title }) => (
          <Check
            key={key}
            label={`Turn off “${title}”`}
            value={off.includes(key)}
            set={(on) => setOff(on ? [...off, key] : off.filter((other) => other !== key))}
          />
        ))}
      </Form>
      {question}
    </Dialog>
  );
}

/** Pause is the button that pauses or resumes a queue's deliveries. */
export function Pause({ queue: q }: Props) {
  const [asked, ask] = useState<"Pause" | "Resume">(); // It stays as it is if somebody else acts meanwhile.
  const verb = q.paused ? "Resume" : "Pause";
  const action = async () => {
    await call(asked === "Pause" ? "PUT" : "DELETE", `${pathOf(q)}/pause`);
  };
  return (
    <>
      <Button onClick={() => ask(verb)}>{verb}</Button>
      {asked && (
        <Confirm
          title={`${asked} “${q.name}”?`}
          submit={`${asked} the queue`}
          action={action}
          close={() => ask(undefined)}
          done={`${asked}d “${q.name}”.`}
        >
          <p>
            {asked === "Pause"
              ? "It delivers nothing until it is resumed. Publishes go on, and consumers stay connected. TTLs and length limits still remove messages."
              : "Its consumers get the waiting messages."}
          </p>
        </Confirm>
      )}
    </>
  );
}
