// The one form for all tables: arguments, policies, headers, properties and limits.

import { useRef, useState } from "preact/hooks";
import { Button } from "../controls";
import type { Table } from "../types";
import { Adder, type Others } from "./adder";
import { nearest, needs, type Setting } from "./catalogue";
import { blank, type Entry, entriesOf, settingOf, tableOf, typeFor } from "./entry";
import { Row } from "./row";

export interface Draft {
  known: Setting[];
  entries: Entry[];
  set: (entries: Entry[]) => void;
}

/** useDraft holds a table while it is edited. The function table returns the result. */
export function useDraft(known: Setting[], initial: Table = {}): Draft & { table: () => Table } {
  const [entries, set] = useState(() => entriesOf(initial));
  return { known, entries, set, table: () => tableOf(entries, known) };
}

interface SettingsProps {
  title: string;
  draft: Draft;
  add?: string; // the label of the field that adds entries; without it, nothing can be added
  pinned?: string[]; // these settings always have a field
  others?: Others;
  unknown?: string; // the warning for a name that is not known
  vhost?: string;
  inner?: "list" | "table"; // the draft is the content of another entry
}

/** Hint is a warning with a button that mends its cause. */
const Hint = ({ text, action, act }: { text: string; action: string; act: () => void }) => (
  <>
    {text}{" "}
    <Button class="link" onClick={act}>
      {action}
    </Button>
  </>
);

/** Settings edits a table, or a list inside a table. */
export function Settings({
  title,
  draft: { known, entries, set },
  add,
  pinned = [],
  others = "warned",
  unknown = "MirrorMQ doesn't know this argument. It is stored, but has no effect.",
  vhost,
  inner,
}: SettingsProps) {
  const group = useRef<HTMLFieldSetElement>(null);
  const [focus, moveFocus] = useState<{ name: string }>();
  const named = (name: string) => known.find((s) => s.name === name);
  const has = (name: string) => entries.find((e) => e.name === name);
  const always = pinned.filter(named);
  const rows = [
    ...always.map((name) => has(name) ?? blank(name, named(name))),
    ...entries.filter((e) => !always.includes(e.name)),
  ];
  const put = (e: Entry) => set(has(e.name) ? entries.map((old) => (old.name === e.name ? e : old)) : [...entries, e]);
  const create = (name: string) => {
    const s = named(name);
    if (!has(name)) put({ ...blank(name, s), text: s?.kind === "boolean" ? "true" : "" });
    moveFocus({ name });
  };
  const remove = (e: Entry) => {
    set(entries.filter((other) => other !== e));
    moveFocus(undefined);
    group.current?.querySelector<HTMLElement>(":scope > .adder > input, :scope > button")?.focus();
  };
  const warning = (e: Entry) => {
    const needed = named(needs.get(e.name) ?? "");
    if (needed && e.text && e.text !== "disabled" && !has(needed.name)?.text) {
      return (
        <Hint text="This needs another setting." action={`Set “${needed.title}”`} act={() => create(needed.name)} />
      );
    }
    if (others !== "warned" || known.length === 0 || named(e.name)) return;
    const meant = nearest(e.name, known);
    const rename = (s: Setting) => {
      const rest = entries.filter((other) => other !== e && other.name !== s.name);
      const text = e.text || has(s.name)?.text || "";
      set([...rest, { ...blank(s.name), type: typeFor(s), text }]);
      moveFocus({ name: s.name });
    };
    return meant ? <Hint text={unknown} action={`Did you mean ${meant.name}?`} act={() => rename(meant)} /> : unknown;
  };
  return (
    <fieldset ref={group} class="settings" aria-label={inner && title}>
      {!inner && <legend>{title}</legend>}
      {rows.map((e, i) => {
        const setting = settingOf(e, known);
        const label = inner === "list" ? `Item ${i + 1}` : (setting?.title ?? (e.name || '""'));
        return (
          <Row
            key={e.name}
            entry={e}
            setting={setting}
            label={label}
            vhost={vhost}
            warning={warning(e)}
            focus={focus?.name === e.name ? focus : undefined}
            set={put}
            remove={setting && always.includes(e.name) ? undefined : () => remove(e)}
          >
            {(e.type === "list" || e.type === "table") && (
              <Settings
                title={`Content of ${label}`}
                draft={{ known: [], entries: e.items, set: (items) => put({ ...e, items }) }}
                add={e.type === "table" ? "Add a field" : undefined}
                inner={e.type}
              />
            )}
          </Row>
        );
      })}
      {inner === "list" && (
        <Button onClick={() => create(`${Math.max(-1, ...entries.map((e) => +e.name || 0)) + 1}`)}>Add an item</Button>
      )}
      {add && <Adder label={add} known={known} taken={rows.map((e) => e.name)} others={others} add={create} />}
    </fieldset>
  );
}
