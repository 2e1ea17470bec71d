// The settings that the broker knows, from GET /api/arguments.
import { useEffect, useState } from "preact/hooks";
import { call } from "../api";
import type { Measure } from "./units";

/** Setting describes one known field of a table. */
export interface Setting {
  name: string;
  title: string;
  help: string;
  kind: Measure | "boolean" | "text" | "choice" | "exchange";
  choices?: string[]; // the values of a choice, or suggestions for a text
  min?: number;
  max?: number | null;
  types?: string[]; // the queue or exchange types that take it; empty for all
  ignored?: boolean; // the broker accepts it without effect
  caution?: string; // a warning that is shown while it is set
}

/** Argument is an element of the catalogue. Its name is "" if only policies can set it. */
export interface Argument extends Setting {
  policy_key: string;
  operator_policy: boolean;
  policy_types: string[]; // a policy with the key skips the queues of other types
  override: boolean; // an operator may give it to one running queue
  of: string[];
}

let loaded: Argument[] = [];
let loading: Promise<Argument[]> | undefined; // shared by all rows of a list

/** useCatalogue returns the catalogue. It is empty while it loads, and if the broker is too old to have one. */
export function useCatalogue(): Argument[] {
  const [catalogue, set] = useState(loaded);
  useEffect(() => {
    if (loaded.length > 0) return set(loaded);
    loading ??= call<Argument[]>("GET", "arguments").finally(() => {
      loading = undefined;
    });
    loading.then(
      (list) => {
        loaded = list;
        set(list);
      },
      () => {}, // Forms then take free entries only. The next form asks again.
    );
  }, []);
  return catalogue;
}

/** takes reports whether a queue or exchange of this type takes the setting. */
export const takes = (type: string, s: Setting): boolean => !s.types?.length || s.types.includes(type);

/** argumentsOf returns the settings for declaring a queue or an exchange. The type is "" if it is not known. */
export const argumentsOf = (catalogue: Argument[], of: "queue" | "exchange", type: string): Setting[] =>
  catalogue
    .filter((a) => a.name && a.of.includes(of))
    .map((a) => (!type || takes(type, a) ? a : { ...a, caution: `Only ${a.types?.join(" and ")} ${of}s take this.` }));

/** policyKeys returns the settings of policies and overrides, under their keys. These meet queues that hold messages. */
export const policyKeys = (catalogue: Argument[]): Argument[] =>
  catalogue
    .filter((a) => a.policy_key)
    .map((a) => {
      const keeps = a.policy_key === "message-ttl" ? " Messages that already wait keep their former TTL." : "";
      return { ...a, name: a.policy_key, help: a.help + keeps };
    });

/** needs maps a queue's argument to another one, without which it is refused or has no effect. */
export const needs = new Map([
  ["x-dead-letter-routing-key", "x-dead-letter-exchange"],
  ["x-delayed-retry-type", "x-delayed-retry-min"],
  ["x-delayed-retry-min", "x-delayed-retry-type"],
]);

/** bare returns a name in the form in which names are compared. */
export const bare = (name: string): string =>
  name
    .toLowerCase()
    .replace(/[\s_]+/g, "-")
    .replace(/^x-/, "");

/** distance counts the letters that must be added, removed or replaced to turn a into b. */
function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 0; i < a.length; i++) {
    let left = i + 1;
    const above = row;
    row = above.map((cost, j) => {
      if (j > 0) left = Math.min(left + 1, cost + 1, (above[j - 1] ?? 0) + +(a[i] !== b[j - 1]));
      return left;
    });
  }
  return row[b.length] ?? 0;
}

/** nearest returns the known setting that was probably meant by a name. */
export function nearest(name: string, known: Setting[]): Setting | undefined {
  const sought = bare(name);
  let least = Math.min(4, sought.length / 3);
  let found: Setting | undefined;
  for (const s of known) {
    const d = distance(sought, bare(s.name));
    if (d < least) [least, found] = [d, s];
  }
  return found ?? known.find((s) => sought.length > 2 && bare(s.name).includes(sought));
}
