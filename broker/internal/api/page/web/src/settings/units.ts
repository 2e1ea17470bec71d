// Times and sizes with units. Unlike format.ts, this file never rounds, because its texts are edited and saved.

export type Measure = "milliseconds" | "bytes" | "count";

/** units lists the units of each measure, largest first: the symbol, the factor, and the accepted spellings. */
const units: Record<Measure, [symbol: string, factor: number, spelling: RegExp][]> = {
  milliseconds: [
    ["d", 86_400_000, /^d(ays?)?$/],
    ["h", 3_600_000, /^h(ours?)?$/],
    ["min", 60_000, /^m(in(ute)?s?)?$/],
    ["s", 1000, /^s(ec(ond)?s?)?$/],
    ["ms", 1, /^(ms)?$/],
  ],
  // As on the command line, MB is a power of 1000, while MiB and M are powers of 1024.
  bytes: [
    ["TiB", 2 ** 40, /^t(ib)?$/],
    ["TB", 1e12, /^tb$/],
    ["GiB", 2 ** 30, /^g(ib)?$/],
    ["GB", 1e9, /^gb$/],
    ["MiB", 2 ** 20, /^m(ib)?$/],
    ["MB", 1e6, /^mb$/],
    ["KiB", 1024, /^k(ib)?$/],
    ["kB", 1000, /^kb$/],
    ["B", 1, /^(b|bytes?)?$/],
  ],
  count: [["", 1, /^$/]],
};

const advice: Record<Measure, string> = {
  milliseconds: "Enter a time, such as 500ms, 30s, 5m, 1h30m or 7d.",
  bytes: "Enter a size, such as 4096, 64 KiB or 10 MB.",
  count: "Enter a whole number, such as 1000.",
};

export const isMeasure = (kind: string): kind is Measure => kind in units;

/** amountOf returns the milliseconds, bytes or count that a text stands for. It throws advice if there is none. */
export function amountOf(text: string, measure: Measure): bigint {
  const plain = text.trim().toLowerCase();
  const parts = [...plain.matchAll(/(\d+)(?:\.(\d+))?\s*([a-z]*)\s*/g)];
  const negative = plain[0] === "-";
  const complete = parts.length > 0 && parts.map(([part]) => part).join("") === plain.slice(+negative);
  // Only times have several parts. Each needs its unit, since "1h30" would mean 30 ms.
  const clear = parts.length === 1 || (measure === "milliseconds" && parts.every((part) => part[3]));
  if (!complete || !clear) throw new Error(advice[measure]);
  let sum = 0n;
  for (const [, whole, fraction = "", symbol = ""] of parts) {
    const unit = units[measure].find(([, , spelling]) => spelling.test(symbol));
    if (!unit || (fraction && unit[1] === 1)) throw new Error(advice[measure]);
    sum += (BigInt(whole + fraction) * BigInt(unit[1])) / 10n ** BigInt(fraction.length);
  }
  return negative ? -sum : sum;
}

/** amountText writes an amount in the largest unit that divides it, so that amountOf returns the same amount. */
export function amountText(n: bigint, measure: Measure): string {
  const unit = units[measure].find(([, factor]) => n % BigInt(factor) === 0n && (n !== 0n || factor === 1));
  return unit ? `${n / BigInt(unit[1])} ${unit[0]}`.trim() : "";
}

/** ageOf returns a stream's maximum age as the broker spells it, such as 7D. It takes any time of whole seconds. */
export function ageOf(text: string): string {
  if (/^[1-9]\d*[YMDhms]$/.test(text.trim())) return text.trim();
  if (/\d\s*M\b/.test(text)) throw new Error("Write months as 1M, and minutes as 1m.");
  const n = amountOf(text, "milliseconds");
  if (n <= 0n || n % 1000n !== 0n) throw new Error("Enter whole seconds or more, such as 30s, 12h or 7d.");
  return amountText(n, "milliseconds").replace(" d", "D").replace(" min", "m").replace(" ", "");
}
