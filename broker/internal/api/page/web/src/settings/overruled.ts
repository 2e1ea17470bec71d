// The rule between a queue's arguments, its policies and its overrides.
import type { Queue } from "../types";

export type Ruled = Pick<Queue, "arguments" | "effective_policy_definition" | "overflow_by_policy" | "overrides"> & {
  type?: string;
};

/** overruled reports whether an argument, or a policy's key, loses against a different value from another source. */
export function overruled(q: Ruled, name: string): boolean {
  const key = name.replace(/^x-/, "");
  const own = q.arguments?.[`x-${key}`] ?? null;
  const set = q.effective_policy_definition?.[key] ?? null;
  const override = q.overrides?.[key];
  if (override !== undefined) return String(override) !== String(name === key ? set : own);
  if (own === null || set === null || String(own) === String(set)) return false;
  if (q.type === "stream" || key === "ack-quorum") return name !== key; // A policy always wins.
  // The smaller number wins, and a negative one means no limit. Of other values, the argument mostly wins.
  const [m, n] = [own, set].map((v) => (typeof v === "string" ? Number.NaN : Number(String(v)))) as [number, number];
  const policyWins =
    key === "overflow" ? !!q.overflow_by_policy : key === "delayed-retry-type" || (n >= 0 && (n < m || m < 0));
  return policyWins === (name !== key);
}
