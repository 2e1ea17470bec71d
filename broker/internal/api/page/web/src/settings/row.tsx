import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect } from "preact/hooks";
import { Button } from "../controls";
import { useValidity } from "../validity";
import type { Setting } from "./catalogue";
import { defaultExchange, type Entry, read, type Type, textOf } from "./entry";
import { useNames } from "./names";

const types: Type[] = ["text", "number", "boolean", "list", "table"];
const examples: Record<string, string> = { milliseconds: "30s, 5m, 1h, 7d", bytes: "500 kB, 10 MB, 1 GiB" };

/** check returns the problem with an entry's own input, or else its value. */
function check(e: Entry, s?: Setting): { problem: string; value?: unknown } {
  try {
    return { problem: "", value: e.type === "list" || e.type === "table" ? undefined : read(e, s) };
  } catch (failure) {
    return { problem: (failure as Error).message };
  }
}

const Options = ({ values, chosen }: { values: string[]; chosen: string }) => (
  <>
    {[...new Set([...values, chosen])].map((v) => (
      <option key={v} value={v} selected={v === chosen}>
        {v || "not set"}
      </option>
    ))}
  </>
);

interface RowProps {
  entry: Entry;
  setting?: Setting; // undefined for a free entry, whose type the user chooses
  label: string;
  vhost?: string; // its exchanges are suggested
  warning?: ComponentChildren;
  focus?: object; // each new object moves the focus here
  set: (entry: Entry) => void;
  remove?: () => void;
  children?: ComponentChildren; // the content of a list or a table
}

/** Row edits one entry. The line below its input shows help, a warning, or the problem with the input. */
export function Row({ entry: e, setting: s, label, vhost = "", warning, focus, set, remove, children }: RowProps) {
  const id = useId();
  const text = textOf(e, s);
  const { problem, value } = check(e, s);
  const control = useValidity<HTMLInputElement & HTMLSelectElement>(problem);
  useLayoutEffect(() => {
    if (focus) document.getElementById(id)?.focus();
  }, [id, focus]);

  const isExchange = s?.kind === "exchange";
  const exchanges = useNames(isExchange ? "exchanges" : undefined, vhost, text);
  const suggestions = isExchange ? exchanges.items.map((x) => x.name || defaultExchange) : s?.choices;
  const absent = isExchange && value && exchanges.current && exchanges.complete && !suggestions?.includes(text);
  const caution =
    warning ||
    (value !== undefined && (s?.caution || (s?.ignored && `This has no effect. ${s.help}`))) ||
    (absent && "No exchange has this name yet. Until it exists, these messages are dropped.");
  const example = s && examples[s.kind];
  const reading =
    example &&
    /^\d+$/.test(`${value}`) &&
    `${BigInt(`${value}`).toLocaleString()} ${s.kind === "bytes" ? "bytes" : "ms"}. `;

  const choices = e.type === "boolean" ? ["true", "false"] : s?.kind === "choice" && s.choices;
  const simple = !children && e.type !== "void";
  const input = {
    id,
    ref: control,
    "aria-describedby": `${id}-note`,
    "aria-invalid": !!problem,
    onInput: (event: { currentTarget: { value: string } }) =>
      set({ ...e, text: event.currentTarget.value, stored: false }),
  };
  const retype = (type: Type) =>
    set({ ...e, type, stored: false, text: type === "boolean" ? `${e.text !== "false"}` : e.text });
  return (
    <div class="setting">
      <div>
        <label for={id}>{label}</label> {s && <code class="muted">{s.name}</code>}
      </div>
      <div>
        <div class="controls">
          {choices ? (
            <select {...input}>
              <Options values={s ? ["", ...choices] : choices} chosen={text} />
            </select>
          ) : (
            simple && (
              <input
                {...input}
                value={text}
                placeholder={example}
                list={suggestions?.length || isExchange ? `${id}-list` : undefined}
                autocomplete="off"
                spellcheck={false}
              />
            )
          )}
          {!s && (
            <select
              id={simple ? undefined : id}
              aria-label={`Type of ${label}`}
              onInput={(event) => retype(event.currentTarget.value as Type)}
            >
              <Options values={types} chosen={e.type} />
            </select>
          )}
          {remove && (
            <Button class="quiet" aria-label={`Remove ${label}`} onClick={remove}>
              ✕
            </Button>
          )}
        </div>
        <datalist id={`${id}-list`}>
          {suggestions?.map((v) => (
            <option key={v} value={v} />
          ))}
        </datalist>
        <small id={`${id}-note`} class={problem ? "failure" : caution ? "caution" : "hint"} aria-live="polite">
          {problem || caution || `${reading || ""}${s?.help ?? ""}`}
        </small>
      </div>
      {children}
    </div>
  );
}
