import type { ComponentChildren } from "preact";
import { call } from "../api";
import { count } from "../format";

export const limitsText = (limits: Record<string, number>): ComponentChildren =>
  Object.keys(limits).length === 0 ? (
    <span class="muted">none</span>
  ) : (
    Object.entries(limits)
      .map(([name, n]) => `${name} ${n < 0 ? "unlimited" : count(n)}`)
      .join(", ")
  );

/** limitOf parses a limit that the user typed. It returns undefined for empty input. */
export function limitOf(text: string): number | undefined {
  if (text.trim() === "") return undefined;
  const n = Number(text);
  if (!Number.isInteger(n)) throw new Error(`${text}: want a whole number`);
  return n;
}

/** setLimit sets or removes a limit, unless it is unchanged. */
export async function setLimit(path: string, name: string, text: string, before: number | undefined): Promise<void> {
  const limit = limitOf(text);
  if (limit === before) return;
  if (limit === undefined) await call("DELETE", `${path}/${name}`);
  else await call("PUT", `${path}/${name}`, { value: limit });
}
