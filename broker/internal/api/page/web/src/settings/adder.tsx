import { useId, useLayoutEffect, useState } from "preact/hooks";
import { useValidity } from "../validity";
import { bare, type Setting } from "./catalogue";

/** Others says how a table treats names that are not known. */
export type Others = "warned" | "usual" | "refused";

/** namesFor returns the names that are offered for a typed text, the most likely first. */
function namesFor(text: string, known: Setting[], taken: string[], others: Others): string[] {
  const sought = bare(text);
  const exact = (s: Setting) => +(bare(s.name) === sought || bare(s.title) === sought);
  const names = known
    .filter((s) => bare(`${s.title} ${s.name}`).includes(sought))
    .sort((a, b) => exact(b) - exact(a))
    .map((s) => s.name)
    .filter((name) => text || !taken.includes(name));
  if (!text || others === "refused") return names;
  const rest = names.filter((name) => name !== text);
  const typedFirst = rest.length < names.length || (others === "usual" && !known.some(exact));
  return typedFirst ? [text, ...rest] : [...rest, text];
}

/** Adder is a combo box that adds a field to a table: a known setting, or any name that the user types. */
export function Adder({
  label,
  known,
  taken,
  others,
  add,
}: {
  label: string;
  known: Setting[];
  taken: string[];
  others: Others;
  add: (name: string) => void;
}) {
  const id = useId();
  const [text, setText] = useState("");
  const [active, activate] = useState(-1); // the highlighted option; -1 while the list is closed
  const names = active < 0 ? [] : namesFor(text.trim(), known, taken, others);
  const input = useValidity<HTMLInputElement>(text.trim() && "Choose from the list, or empty this field.");
  useLayoutEffect(() => {
    document.getElementById(`${id}-${active}`)?.scrollIntoView({ block: "nearest" });
  }, [id, active]);
  const pick = (name: string) => {
    setText("");
    activate(-1);
    add(name);
  };
  const press = (e: KeyboardEvent) => {
    const name = names[active];
    if (e.key === "ArrowDown") activate(name === undefined ? 0 : (active + 1) % names.length);
    else if (name === undefined || e.isComposing) return;
    else if (e.key === "ArrowUp") activate((active || names.length) - 1);
    else if (e.key === "Escape") activate(-1);
    else if (e.key === "Enter" || (e.key === "Tab" && text && !e.shiftKey)) pick(name);
    else return;
    e.preventDefault();
  };
  return (
    <div class="adder">
      <input
        ref={input}
        role="combobox"
        aria-label={label}
        aria-autocomplete="list"
        aria-expanded={names.length > 0}
        aria-controls={id}
        aria-activedescendant={names.length > 0 ? `${id}-${active}` : undefined}
        placeholder={`+ ${label}: ${known.length > 0 ? "type or choose" : "type its name"}`}
        autocomplete="off"
        spellcheck={false}
        maxLength={255}
        value={text}
        onInput={(e) => {
          setText(e.currentTarget.value);
          activate(e.currentTarget.value ? 0 : -1);
        }}
        onClick={() => activate(0)}
        onBlur={() => activate(-1)}
        onKeyDown={press}
      />
      {/* The input keeps the focus, also during a click on the list. */}
      <div
        id={id}
        role="listbox"
        aria-label="Suggestions"
        tabIndex={-1}
        hidden={names.length === 0}
        onMouseDown={(e) => e.preventDefault()}
      >
        {names.map((name, i) => {
          const s = known.find((s) => s.name === name);
          return (
            // biome-ignore lint/a11y/useKeyWithClickEvents: the input handles the keys
            <div
              key={name}
              id={`${id}-${i}`}
              role="option"
              tabIndex={-1}
              aria-selected={i === active}
              onClick={() => pick(name)}
            >
              {s ? s.title : `Add “${name}”`}{" "}
              <code class="muted">
                {s?.name}
                {s?.ignored && " (no effect)"}
              </code>
            </div>
          );
        })}
      </div>
    </div>
  );
}
