// The state of a form for an AMQP table, and its conversion from and to values.
import { type Exact, isTable, numberOf } from "../json";
import type { Table } from "../types";
import type { Setting } from "./catalogue";
import { ageOf, amountOf, amountText, isMeasure } from "./units";

export type Type = "text" | "number" | "boolean" | "list" | "table" | "void";

/** Entry is one field of a table, or one item of a list. */
export interface Entry {
  name: string; // in a list, it only tells the items apart
  type: Type;
  text: string; // the input of a text, a number or a boolean
  items: Entry[]; // the content of a list or a table
  stored?: boolean; // text comes from the broker and was not edited, so it is sent back unchecked
}

/** typeFor returns the type of a setting's values. */
export const typeFor = (s?: Setting): Type =>
  s && isMeasure(s.kind) ? "number" : s?.kind === "boolean" ? "boolean" : "text";

export const blank = (name: string, s?: Setting): Entry => ({ name, type: typeFor(s), text: "", items: [] });

export function entryOf(name: string, v: unknown): Entry {
  const entry = { ...blank(name), stored: true };
  if (Array.isArray(v)) return { ...entry, type: "list", items: v.map((item, i) => entryOf(`${i}`, item)) };
  if (isTable(v)) return { ...entry, type: "table", items: entriesOf(v) };
  if (v === null) return { ...entry, type: "void" };
  const type = typeof v === "string" ? "text" : typeof v === "boolean" ? "boolean" : "number";
  return { ...entry, type, text: String(v) };
}

export const entriesOf = (table: Table): Entry[] => Object.entries(table).map(([name, v]) => entryOf(name, v));

/** settingOf returns the setting that describes an entry. A value of another type is edited as a free entry. */
export const settingOf = (e: Entry, known: Setting[]): Setting | undefined =>
  known.find((s) => s.name === e.name && typeFor(s) === e.type);

/** defaultExchange stands for the exchange "", because an empty field means that the setting is not set. */
export const defaultExchange = "amq.default";

/** textOf returns the text that shows an entry's value. */
export function textOf(e: Entry, s?: Setting): string {
  if (!e.stored || !s) return e.text;
  if (isMeasure(s.kind) && /^-?\d+$/.test(e.text)) return amountText(BigInt(e.text), s.kind);
  return s.kind === "exchange" ? e.text || defaultExchange : e.text;
}

function checkWidth(n: bigint): void {
  if (BigInt.asIntN(64, n) !== n) throw new Error("This number does not fit into 64 bits.");
}

function knownValue(text: string, s: Setting): unknown {
  if (s.name.endsWith("max-age")) return ageOf(text);
  if (isMeasure(s.kind)) {
    const n = amountOf(text, s.kind);
    const least = BigInt(s.min ?? 0);
    if (n < least) throw new Error(`The minimum is ${amountText(least, s.kind)}.`);
    if (s.max && n > s.max) throw new Error(`The maximum is ${amountText(BigInt(s.max), s.kind)}.`);
    checkWidth(n);
    return numberOf(`${n}`);
  }
  if (s.kind === "choice" && !s.choices?.includes(text)) throw new Error("Choose a value from the list.");
  if (new TextEncoder().encode(text).length > 255) throw new Error("The maximum is 255 bytes.");
  if (s.kind === "boolean") return text === "true";
  return s.kind === "exchange" && text === defaultExchange ? "" : text;
}

function freeNumber(text: string): number | Exact {
  if (!/^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i.test(text) || !Number.isFinite(+text)) {
    throw new Error("Enter a number, such as 42 or -1.5.");
  }
  if (!/[.e]/i.test(text)) checkWidth(BigInt(text));
  return numberOf(text);
}

/** read returns an entry's value, or undefined for a known setting that is left empty. It throws if the input is bad. */
export function read(e: Entry, s?: Setting): unknown {
  if (s && !e.stored) return e.text.trim() === "" ? undefined : knownValue(e.text, s);
  switch (e.type) {
    case "list":
      return e.items.map((item) => read(item));
    case "table":
      return tableOf(e.items, []);
    case "number":
      return e.stored ? numberOf(e.text) : freeNumber(e.text.trim());
    case "boolean":
      return e.text === "true";
    case "void":
      return null;
    default:
      return e.text;
  }
}

/** tableOf returns the table that the entries describe. It throws if an input is bad. */
export const tableOf = (entries: Entry[], known: Setting[]): Table =>
  Object.fromEntries(entries.map((e) => [e.name, read(e, settingOf(e, known))]).filter(([, v]) => v !== undefined));
