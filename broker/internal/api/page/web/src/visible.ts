// Control characters in a name could hide a difference, or reverse the sentence around the name.
import { type ComponentChildren, Fragment, type VNode } from "preact";

const controls = /(?![\t\n\r])[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu;
// The API sends a byte that is not UTF-8 as one of these characters, whose last two hexadecimal digits are the byte.
const standIns = /[\u{10fe80}-\u{10feff}]/gu;

function visible(children: ComponentChildren): ComponentChildren {
  if (Array.isArray(children)) return children.map(visible);
  if (typeof children !== "string") return children;
  const text = children.replace(standIns, (c) => `\\x${c.codePointAt(0)?.toString(16).slice(-2)}`);
  return text.replace(controls, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** withBlanks marks the blanks of a name that a browser would hide. */
export const withBlanks = (name: string): string => name.replace(/^\s+|\s+$|\s\s+/g, (run) => "␣".repeat(run.length));

/** showControls escapes them in an element's text. A whole body stays as it is, because people copy it. */
export function showControls({ type, props }: VNode): void {
  const showsText = type === Fragment || (typeof type === "string" && type !== "pre");
  const isName = typeof type === "string" && /^(a|h1|th|option)$/.test(type); // if the text is all that it holds
  if (isName && typeof props.children === "string") props.children = withBlanks(props.children);
  if (showsText && props.children) props.children = visible(props.children);
}
