// This file describes the result of a dry run: the messages that a change discards, and the rights that it widens.
import { at, call, Failure } from "./api";
import { count, duration, plural } from "./format";

/** Change is a request that has a dry run. */
export type Change = [method: string, path: string, body?: unknown];

interface Loss {
  vhost: string;
  queue?: string;
  exchange?: string; // replaces queue for the delayed messages of an exchange
  cause: string;
  messages: number;
  discarded: number;
  later: number;
  dead_letters?: boolean;
  estimated?: boolean;
  unknown?: boolean;
  expires?: number;
}

type Values = Record<string, string> | null;

interface Right {
  kind: string;
  user: string;
  vhost?: string;
  exchange?: string;
  before: Values;
  after: Values;
}

export interface DryRun {
  losses: Loss[];
  exchanges_deleted: { vhost: string; name: string }[];
  rights: Right[];
}

/** Consequence is one thing that a user should know before a change. */
export interface Consequence {
  text: string;
  messages: number; // the number of messages that leave their queue; 0 if it is unknown, or if this is no loss
  deadLetters?: boolean; // another queue gets them
}

const subjects: Record<string, string> = {
  length_limit: "The length limit",
  retention: "The retention",
  delivery_limit: "The delivery limit",
  at_most_once: "At-most-once",
  duplicates: "Deduplication",
  message_ttl: "The TTL",
  no_route: "The lack of a binding",
};

const inVhost = (vhost = "/") => (vhost === "/" ? "" : ` in “${vhost}”`);

function lossText(l: Loss): string {
  const where = (l.queue ? `queue “${l.queue}”` : `exchange “${l.exchange}”`) + inVhost(l.vhost);
  const subject = subjects[l.cause] ?? "This";
  const all = plural(l.messages, "message");
  if (l.expires)
    return `The ${where} has no consumer, and expires with its ${all} after ${duration(l.expires)} unused.`;
  if (l.unknown) return `${subject} may delete messages of ${where}. The broker can't tell how many.`;
  if (l.cause === "deleted") return `The ${where} is deleted with its ${all}.`;
  if (l.cause === "purged") return `The ${where} loses its ${all}.`;
  const verb = (l.dead_letters ? "dead-letters" : "deletes") + (l.estimated ? " about" : "");
  const later = l.later > 0 ? `, ${count(l.later)} of them later` : "";
  return `${subject} ${verb} ${count(l.discarded + l.later)} of the ${all} of ${where}${later}.`;
}

const valuesText = (values: Values) =>
  Object.entries(values ?? {})
    .map(([name, v]) => `${name} “${v}”`)
    .join(", ");

function rightText({ kind, user, vhost, exchange, before, after }: Right): string {
  if (kind === "password") return `The password of “${user}” is replaced.`;
  const who = `“${user}”${exchange ? ` at exchange “${exchange}”` : ""}${inVhost(vhost)}`;
  if (!after) return `User ${who} may use any routing key, instead of ${valuesText(before)}.`;
  return `User ${who} gets ${valuesText(after)}${before ? `, instead of ${valuesText(before)}` : ""}.`;
}

/** describe lists the consequences in the dry run of a path. An exchange that the path itself deletes is none. */
export function describe(path: string, found: DryRun): Consequence[] {
  const losses = found.losses.filter((l) => l.cause !== "deleted" || l.discarded > 0 || l.unknown);
  const others = found.exchanges_deleted
    .filter((x) => path !== at`exchanges/${x.vhost}/${x.name}` && path !== at`vhosts/${x.vhost}`)
    .map((x) => `The auto-delete exchange “${x.name}” loses its last binding, and is deleted.`)
    .concat(found.rights.map(rightText));
  return [
    ...others.map((text) => ({ text, messages: 0 })),
    ...losses.map((l) => ({ text: lossText(l), messages: l.discarded + l.later, deadLetters: l.dead_letters })),
  ];
}

export const untold = (e: Error): Consequence[] => [
  { text: `The broker can't tell what this would remove: ${e.message}`, messages: 0 },
];

/** consequencesOf asks the broker about each change, and puts the largest loss first. It throws if one is refused. */
export async function consequencesOf(changes: Change[]): Promise<Consequence[]> {
  const all: Consequence[][] = [];
  for (const [method, path, body] of changes) {
    try {
      all.push(describe(path, await call<DryRun>(method, `dry-run/${path}`, body)));
    } catch (e) {
      if (!(e instanceof Failure)) throw e;
      // The object is gone, or a queue's leader is too old for a dry run. The change itself reports that better.
      if (e.status === 404 || e.status === 405) continue;
      if (e.status >= 400 && e.status < 500) throw e;
      all.push(untold(e));
      break;
    }
  }
  return all.flat().sort((a, b) => b.messages - a.messages);
}

export const total = (all: Consequence[]): number => all.reduce((sum, c) => sum + c.messages, 0);

/** covers reports whether a consent to the shown consequences holds for the present ones. Counts may grow by a factor. */
export function covers(shown: Consequence[], now: Consequence[], growth: number): boolean {
  const texts = new Set(shown.map((c) => c.text));
  const deleted = (all: Consequence[]) => total(all.filter((c) => !c.deadLetters));
  const isSimilar = total(now) <= total(shown) * growth && deleted(now) <= deleted(shown) * growth;
  return isSimilar && now.every((c) => c.messages > 0 || texts.has(c.text));
}
