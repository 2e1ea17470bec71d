// Controls that views use in many places.
import type { ComponentProps } from "preact";

/** Button is a button that doesn't send the form around it. */
export const Button = (props: ComponentProps<"button">) => <button {...props} type="button" />;

/** Search is the field that filters a list. */
export const Search = ({
  set,
  ...input
}: {
  placeholder: string;
  "aria-label": string;
  value: string;
  set: (text: string) => void;
}) => <input {...input} type="search" spellcheck={false} onInput={(e) => set(e.currentTarget.value)} />;
