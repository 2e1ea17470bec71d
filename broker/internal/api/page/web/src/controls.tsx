// Controls that views use in many places.
import type { ComponentProps } from "preact";
import { useState } from "preact/hooks";

/** Button is a button that doesn't send the form around it. */
export const Button = (props: ComponentProps<"button">) => <button {...props} type="button" />;

/** useTrimmed lets the user type blanks around a text, but passes on only the text. A pasted one often has such blanks. */
export function useTrimmed(value: string, set: (text: string) => void) {
  const [typed, setTyped] = useState(value);
  const type = (text: string) => {
    setTyped(text);
    set(text.trim());
  };
  return { typed: typed.trim() === value ? typed : value, type };
}

/** Search is the field that filters a list. */
export function Search({
  value,
  set,
  ...input
}: {
  placeholder: string;
  "aria-label": string;
  value: string;
  set: (text: string) => void;
}) {
  const { typed, type } = useTrimmed(value, set);
  return (
    <input {...input} type="search" spellcheck={false} value={typed} onInput={(e) => type(e.currentTarget.value)} />
  );
}
