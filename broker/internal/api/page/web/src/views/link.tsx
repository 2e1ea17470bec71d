// The form for shovels and federation upstreams, which are both parameters.
import { useRef, useState } from "preact/hooks";
import { at, call, mustBeNew } from "../api";
import { Check, Choice, Dialog, Field, Form, NameField, useVhost } from "../form";
import { usePoll } from "../poll";
import type { Table, Vhost } from "../types";
import { Loaded } from "../ui";
import { update } from "../update";

export type Parameter = { vhost: string; name: string; value: Table };

/** Edited names a parameter. A new one has no name and no virtual host yet. */
export type Edited = { component: "shovel" | "federation-upstream"; vhost?: string; name?: string };

/** Key describes a field. The broker also reads its value under the older name, if there is one. */
type Key = {
  key: string;
  older?: string;
  label: string;
  hint?: string;
  kind?: "number" | "flag" | "protocol";
};

const remote = "amqp://USER:PASSWORD@HOST/VHOST. Put spaces between several URIs.";
const orLocal = `Empty for this virtual host, or ${remote}`;
const prefetch: Key = { key: "prefetch-count", label: "Prefetch", hint: "Messages; 1000 if empty", kind: "number" };
const ackMode: Key = {
  key: "ack-mode",
  label: "Ack mode",
  hint: "on-confirm if empty; on-publish and no-ack can lose messages",
};
const delay: Key = { key: "reconnect-delay", label: "Reconnect delay", hint: "Seconds; 5 if empty", kind: "number" };

const protocols: [string, string][] = [
  ["amqp091", "AMQP 0-9-1"],
  ["amqp10", "AMQP 1.0"],
  ["local", "this cluster"],
];

/** rows lists the form's keys, with the keys of one row side by side. */
const rows: Record<Edited["component"], Key[][]> = {
  shovel: [
    [{ key: "src-protocol", label: "Source protocol", kind: "protocol" }],
    [{ key: "src-uri", label: "Source URI", hint: orLocal }],
    [{ key: "src-address", label: "Source address" }],
    [
      { key: "src-queue", label: "Source queue" },
      { key: "src-exchange", label: "Or source exchange" },
      { key: "src-exchange-key", label: "Binding key" },
    ],
    [{ key: "dest-protocol", label: "Destination protocol", kind: "protocol" }],
    [{ key: "dest-uri", label: "Destination URI", hint: orLocal }],
    [{ key: "dest-address", label: "Destination address" }],
    [
      { key: "dest-queue", label: "Destination queue" },
      { key: "dest-exchange", label: "Or destination exchange" },
      { key: "dest-exchange-key", label: "Routing key" },
    ],
    [{ ...prefetch, key: "src-prefetch-count", older: "prefetch-count" }, delay],
    [
      ackMode,
      {
        key: "src-delete-after",
        older: "delete-after",
        label: "Delete after",
        hint: "Messages, or queue-length; never if empty",
        kind: "number",
      },
    ],
    [{ key: "dest-add-forward-headers", older: "add-forward-headers", label: "Add forwarding headers", kind: "flag" }],
  ],
  "federation-upstream": [
    [{ key: "uri", label: "URI", hint: remote }],
    [
      { key: "exchange", label: "Source exchange", hint: "The same name if empty" },
      { key: "queue", label: "Source queue", hint: "The same name if empty" },
    ],
    [
      { key: "max-hops", label: "Maximum hops", hint: "1 if empty", kind: "number" },
      { key: "expires", label: "Upstream queue expires", hint: "Milliseconds; never if empty", kind: "number" },
    ],
    [prefetch, delay, ackMode],
  ],
};

/** hideSecrets returns URIs as text, with the mark that the broker refuses to store. */
export const hideSecrets = (uris: unknown): string =>
  [uris ?? []]
    .flat()
    .map((uri) => `${uri}`.replace(/([?&][^=&]*password=)[^&]*/gi, "$1***").replace(/^(\w+:\/\/)?.*@/s, "$1***@"))
    .join(" ");

const isURI = (k: Key): boolean => k.key.endsWith("uri");

/** parsed returns the value that a text stands for. The broker judges it. */
function parsed(k: Key, text: string, vhost: string): unknown {
  if (k.kind === "flag") return text === "true" || undefined;
  if (!isURI(k)) return k.kind === "number" && /^\s*[\d.]+\s*$/.test(text) && +text >= 0 ? +text : text || undefined;
  const uris = text.match(/\S+/g) ?? (k.key === "uri" ? [] : [at`amqp:///${vhost}`]);
  return uris.length > 1 ? uris : uris[0];
}

/** fits reports whether a key applies to the chosen protocols. AMQP 1.0 has an address, and no queue or exchange. */
function fits(k: Key, value: Table): boolean {
  const [, side, what] = /^(src|dest)-(address|queue|exchange)/.exec(k.key) ?? [];
  return !side || (what === "address") === (value[`${side}-protocol`] === "amqp10");
}

/** EditLink creates or changes a shovel or an upstream. A key that the user doesn't change keeps its value. */
export function EditLink({ edited, close }: { edited: Edited; close: () => void }) {
  const vhosts = (usePoll<Vhost[]>("vhosts?columns=name", 60_000).data ?? []).map((v) => v.name);
  const [vhost, choose] = useVhost(vhosts, edited.vhost);
  const [name, setName] = useState(edited.name ?? "");
  const [typed, type] = useState<Record<string, string>>({});
  const path = at`parameters/${edited.component}/${vhost}/${name}`;
  const stored = usePoll<Parameter>(edited.name ? path : undefined, 60_000);
  const first = useRef<Parameter | undefined>(undefined); // The user's changes are relative to what the form has shown.
  first.current ??= stored.data;
  if (edited.name && !first.current && !stored.failure) return null;
  const what = edited.component === "shovel" ? "shovel" : "upstream";
  const keys = rows[edited.component];
  const old = first.current?.value ?? {};
  const shown = (k: Key) => (isURI(k) ? hideSecrets(old[k.key]) : `${old[k.key] ?? old[k.older ?? k.key] ?? ""}`);
  const textOf = (k: Key) => typed[k.key] ?? shown(k);
  const applies = (k: Key) => fits(k, { ...old, ...typed });
  const others = Object.keys(old).filter((key) => !keys.flat().some((k) => k.key === key || k.older === key));
  const save = async () => {
    if (!edited.name) await mustBeNew(path, `${what === "shovel" ? "a" : "an"} ${what} “${name}”`);
    const changed = keys.flat().filter((k) => !edited.name || textOf(k) !== shown(k));
    const changes = Object.fromEntries(changed.map((k) => [k.key, parsed(k, typed[k.key] ?? "", vhost)]));
    for (const k of changed) if (k.older) changes[k.older] = undefined;
    for (const k of keys.flat()) if (!applies(k)) changes[k.key] = undefined;
    const mine = { value: { ...old, ...changes } };
    if (first.current) await update({ path: `${path}?keep_secrets=true`, was: first.current, mine });
    else await call("PUT", path, mine);
  };
  const field = (k: Key) => {
    const set = (text: string) => type((before) => ({ ...before, [k.key]: text }));
    const text = textOf(k);
    if (k.kind === "flag") return <Check label={k.label} value={text === "true"} set={(on) => set(`${on}`)} />;
    if (k.kind === "protocol")
      return <Choice label={k.label} value={text || "amqp091"} options={protocols} set={set} />;
    return <Field key={k.key} label={k.label} hint={k.hint} value={text} set={set} trims />;
  };
  const form = (
    <Form
      submit={`${edited.name ? "Change" : "Create"} the ${what}`}
      close={close}
      done={`The ${what} “${name}” is stored.`}
      action={save}
    >
      {!edited.name && (
        <div class="pair">
          <NameField value={name} set={setName} />
          <Choice label="Virtual host" value={vhost} options={vhosts.map((v) => [v, v])} set={choose} />
        </div>
      )}
      {keys
        .filter((row) => row.every(applies))
        .map((row) => (row.length > 1 ? <div class="pair">{row.map(field)}</div> : row.map(field)))}
      <p class="muted">
        {what === "shovel" ? "The shovel runs" : "A policy chooses what to federate. The links run"} with your rights.
        {others.length > 0 && ` These keys keep their values: ${others.join(", ")}.`}
      </p>
    </Form>
  );
  return (
    <Dialog title={edited.name ? `Change ${what} “${name}”` : `New ${what}`} close={close}>
      {edited.name && !first.current ? <Loaded poll={stored}>{() => null}</Loaded> : form}
    </Dialog>
  );
}
