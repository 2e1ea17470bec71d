// The rule between a queue's arguments and its policies.
import type { Queue } from "../types";

export type Ruled = Pick<Queue, "arguments" | "effective_policy_definition" | "overflow_by_policy"> & { type?: string };

/** overruled reports whether an argument, or a policy's key, loses against a different value from the other source. */
export function overruled(q: Ruled, name: string): boolean {
  const key = name.replace(/^x-/, "");
  const own = q.arguments?.[`x-${key}`] ?? null;
  const set = q.effective_policy_definition?.[key] ?? null;
  if (own === null || set === null || String(own) === String(set)) return false;
  if (q.type === "stream" || key === "ack-quorum") return name !== key; // A policy always wins.
  // The smaller number wins, and a negative one means no limit. Of other values, the argument mostly wins.
  const [m, n] = [own, set].map((v) => (typeof v === "string" ? Number.NaN : Number(String(v)))) as [number, number];
  const policyWins =
    key === "overflow" ? !!q.overflow_by_policy : key === "delayed-retry-type" || (n >= 0 && (n < m || m < 0));
  return policyWins === (name !== key);
}
