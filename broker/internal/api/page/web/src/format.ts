// Numbers, sizes and times as people read them.
import { stringify } from "./json";

const whole = new Intl.NumberFormat(undefined, { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat(undefined, { notation: "compact", maximumFractionDigits: 1 });

export function count(n: number): string {
  if (!Number.isFinite(n)) return "?"; // The API leaves out the counts of a queue whose group has no majority.
  return Math.abs(n) < 1e6 ? whole.format(n) : short.format(n);
}

export function rate(perSecond: number | undefined): string {
  if (perSecond === undefined) return "–";
  if (!perSecond) return "0/s";
  const n = Math.abs(perSecond);
  return `${n >= 10_000 ? short.format(perSecond) : n < 10 ? perSecond.toFixed(1) : whole.format(perSecond)}/s`;
}

/** change formats a rate with its sign. */
export const change = (perSecond: number): string => (perSecond > 0 ? "+" : "") + rate(perSecond).replace("-", "−");

export function size(bytes: number): string {
  if (!Number.isFinite(bytes)) return "?";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  let n = bytes;
  for (; n >= 1000 && unit < units.length - 1; unit++) n /= 1024;
  return `${unit === 0 || n >= 100 ? Math.round(n) : n.toFixed(1)} ${units[unit]}`;
}

/** duration formats milliseconds in a single suitable unit. */
export function duration(ms: number): string {
  const steps: [number, string][] = [
    [1000, "ms"],
    [60, "s"],
    [60, "min"],
    [24, "h"],
    [365, "d"],
  ];
  let n = ms;
  for (const [most, unit] of steps) {
    if (n < most || unit === "d")
      return `${n >= 10 || unit === "ms" ? Math.round(n) : Math.round(n * 10) / 10} ${unit}`;
    n /= most;
  }
  return "";
}

/** moment formats a time, with the date unless it is today. */
export function moment(time: number | string): string {
  const at = new Date(time);
  const today = at.toDateString() === new Date().toDateString();
  return at.toLocaleString(undefined, { dateStyle: today ? undefined : "medium", timeStyle: "medium" });
}

export const clock = (time: number): string => new Date(time).toLocaleTimeString(undefined, { timeStyle: "medium" });

/** age formats an age that is accurate only to a second. */
export const age = (ms: number): string => (ms < 1000 ? "< 1 s" : duration(ms));

/** until formats the wait until a time in ms since 1970. */
export const until = (time: number, now = Date.now()): string =>
  time - now < 1000 ? "now" : `in ${duration(time - now)}`;

export const plural = (n: number, one: string, many = `${one}s`): string => `${count(n)} ${n === 1 ? one : many}`;

/** value prints a field of a table of arguments or headers. */
export const value = (v: unknown): string => (typeof v === "string" && v !== "" ? v : stringify(v));

export const exchangeName = (name: string): string => (name === "" ? "(default)" : name);

/** quoted names an object in a sentence, with its virtual host unless that is the default one. */
export const quoted = ({ name, vhost }: { name: string; vhost: string }): string =>
  vhost === "/" ? `“${name}”` : `“${name}” in “${vhost}”`;
