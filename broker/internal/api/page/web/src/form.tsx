// Dialogs, forms and their fields.

import type { ComponentChildren } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useApp } from "./app";
import { Button, useTrimmed } from "./controls";
import { refresh } from "./poll";
import { useValidity } from "./validity";

/** Dialog is open for as long as it is mounted. */
export function Dialog({
  title,
  close,
  children,
  busy,
}: {
  title: string;
  close: () => void;
  children: ComponentChildren;
  busy?: boolean; // prevents closing
}) {
  const element = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [typed, type] = useState(false);
  const [warned, warn] = useState(false);
  // A layout effect opens the dialog before the next key press.
  useLayoutEffect(() => {
    const before = document.activeElement;
    element.current?.showModal();
    element.current?.querySelector<HTMLElement>("form :is(input, select, textarea), form button")?.focus();
    return () => {
      if (before instanceof HTMLElement) before.focus();
    };
  }, []);
  return (
    <dialog
      ref={element}
      aria-labelledby={id}
      onClose={close}
      onInput={() => type(true)}
      onCancel={(e) => {
        if (!busy && (!typed || warned)) return;
        e.preventDefault();
        warn(!busy);
      }}
    >
      <header>
        <h2 id={id}>{title}</h2>
        <Button class="quiet" aria-label="Close" disabled={busy} onClick={() => element.current?.close()}>
          ✕
        </Button>
      </header>
      {warned && (
        <p class="failure" role="alert">
          Press Escape again to discard your input.
        </p>
      )}
      {children}
    </dialog>
  );
}

/** Failed shows an error message, or nothing if why is "". */
export const Failed = ({ why }: { why: string }) =>
  why ? (
    <p class="failure" role="alert">
      {why}
    </p>
  ) : null;

/** useVhost is a form's virtual host. Until the user chooses one, it follows the list, which may arrive late. */
export function useVhost(vhosts: string[], given?: string): [string, (vhost: string) => void] {
  const [chosen, choose] = useState(given);
  return [chosen ?? (vhosts.includes("/") ? "/" : (vhosts[0] ?? "/")), choose];
}

/** useAction runs changes one at a time. It stores and returns the error message of a failed change. */
export function useAction(): { busy: boolean; failure: string; run: (f: () => Promise<void>) => Promise<string> } {
  const [state, set] = useState({ busy: false, failure: "" });
  return {
    ...state,
    run: async (f) => {
      set({ busy: true, failure: "" });
      try {
        await f();
        set({ busy: false, failure: "" });
        return "";
      } catch (e) {
        const failure = e instanceof Error ? e.message : String(e);
        set({ busy: false, failure });
        return failure;
      }
    },
  };
}

/**
 * Form is a dialog's form. It ends with the error message and the buttons. After its action, all views are refreshed.
 * If the form disappears before the user has dismissed its error, that becomes a notification.
 */
export function Form({
  submit,
  action,
  danger,
  disabled,
  close,
  done,
  children,
}: {
  submit: string;
  action: () => Promise<void>;
  danger?: boolean;
  disabled?: boolean;
  close: () => void;
  done?: string; // the notification shown on success
  children?: ComponentChildren;
}) {
  const { busy, failure, run } = useAction();
  const { tell } = useApp();
  const form = useRef<HTMLFormElement>(null);
  const there = useRef(true);
  const unread = useRef("");
  useEffect(() => {
    const dialog = form.current?.closest("dialog");
    return () => {
      there.current = false;
      if (unread.current && dialog?.open) tell(unread.current, true); // The user has not closed the dialog.
    };
  }, []);
  const cancel = () => {
    unread.current = "";
    close();
  };
  return (
    <form
      ref={form}
      onSubmit={async (e) => {
        e.preventDefault();
        unread.current = "";
        const failed = await run(action);
        unread.current = failed;
        refresh();
        if (failed && !there.current) tell(failed, true); // The dialog was closed meanwhile.
        if (failed) return;
        if (done) tell(done);
        close();
      }}
    >
      {children}
      <Failed why={failure} />
      <footer>
        <Button onClick={cancel}>Cancel</Button>
        <button type="submit" class={danger ? "danger" : "main"} disabled={busy || disabled}>
          {submit}
        </button>
      </footer>
    </form>
  );
}

/** Field is a labelled input. */
export function Field({
  label,
  hint,
  problem = "",
  set,
  trims,
  value,
  type = "text",
  ...input
}: {
  label: string;
  hint?: string;
  problem?: string; // replaces the hint, and keeps the form from being sent
  list?: string;
  trims?: boolean; // the value has no blanks around it
  set: (value: string) => void;
  value: string;
  type?: "text" | "password" | "datetime-local";
  required?: boolean;
  maxLength?: number;
  pattern?: string;
  placeholder?: string;
  autocomplete?: string;
  inputMode?: "numeric";
  autoFocus?: boolean;
}) {
  const id = useId();
  const trimmed = useTrimmed(value, set);
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        id={id}
        ref={useValidity<HTMLInputElement>(problem)}
        aria-invalid={!!problem}
        autocomplete="off"
        spellcheck={false}
        aria-describedby={hint ? `${id}-hint` : undefined}
        {...input}
        type={type as "text"}
        value={trims ? trimmed.typed : value}
        onInput={(e) => (trims ? trimmed.type : set)(e.currentTarget.value)}
      />
      {hint && (
        <small id={`${id}-hint`} class={problem ? "failure" : "hint"}>
          {problem || hint}
        </small>
      )}
    </div>
  );
}

/** NameField asks for the name of a new object. */
export const NameField = (props: { value: string; set: (name: string) => void }) => (
  <Field label="Name" {...props} required pattern=".*\S.*" trims maxLength={255} />
);

export function Check({ label, value, set }: { label: string; value: boolean; set: (value: boolean) => void }) {
  return (
    <label class="check">
      <input type="checkbox" checked={value} onChange={(e) => set(e.currentTarget.checked)} />
      {label}
    </label>
  );
}

export function Area({
  label,
  hint,
  value,
  set,
  rows = 6,
}: {
  label: string;
  hint?: string;
  value: string;
  set: (value: string) => void;
  rows?: number;
}) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <textarea
        id={id}
        rows={rows}
        spellcheck={false}
        value={value}
        aria-describedby={hint ? `${id}-hint` : undefined}
        onInput={(e) => set(e.currentTarget.value)}
      />
      {hint && (
        <small id={`${id}-hint`} class="hint">
          {hint}
        </small>
      )}
    </div>
  );
}

export function Choice({
  label,
  value,
  options,
  set,
}: {
  label: string;
  value: string;
  options: [value: string, text: string][];
  set: (value: string) => void;
}) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} value={value} onChange={(e) => set(e.currentTarget.value)}>
        {options.map(([v, text]) => (
          <option key={v} value={v} selected={v === value}>
            {text}
          </option>
        ))}
      </select>
    </div>
  );
}
