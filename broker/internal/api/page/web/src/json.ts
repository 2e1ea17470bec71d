/** indent pretty-prints JSON. It keeps numbers as written, because a parser would round them. */
export function indent(text: string): string | undefined {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  const lines = (depth: number) => `\n${"  ".repeat(depth)}`;
  let depth = 0;
  let out = "";
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[[\]{}:,]|[^\s[\]{}:,"]+/g)) {
    if (token === "}" || token === "]") {
      depth--;
      out = /[[{]$/.test(out.trimEnd()) ? out.trimEnd() + token : out + lines(depth) + token;
    } else if (token === "{" || token === "[") {
      depth++;
      out += token + lines(depth);
    } else if (token === ",") out += token + lines(depth);
    else out += token === ":" ? ": " : token;
  }
  return out;
}

/** Exact is a number, kept as text because a JavaScript number would round it. AMQP's integers have 64 bits. */
export class Exact {
  constructor(readonly text: string) {}

  toString(): string {
    return this.text;
  }
}

/** numberOf returns the number that a JSON literal stands for. */
export const numberOf = (text: string): number | Exact => (String(+text) === text ? +text : new Exact(text));

/** isTable reports whether a value is a JSON object. */
export const isTable = (v: unknown): v is Record<string, unknown> =>
  typeof v === "object" && v !== null && !Array.isArray(v) && !(v instanceof Exact);

/** tables lists the fields of the API that hold AMQP tables. */
const tables = ["arguments", "definition", "effective_policy_definition", "headers", "properties"];
tables.push("overrides", "settings_in_force");
for (const end of ["src-queue", "src-consumer", "dest-queue"]) tables.push(`${end}-args`);

/** parse is JSON.parse, except that numbers in AMQP tables become Exact if they are large, or written like 1.50. */
export function parse(text: string): unknown {
  const rounded = JSON.parse(text);
  if (!/[:,[]\s*-?(\d{16}|\d+\.\d*0\b)/.test(text)) return rounded;
  // A second parse reads every number as text. Not all browsers give a reviver the source text.
  const quote = (token: string) => (token[0] === '"' ? token : `"${token}"`);
  const written = JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, quote));
  const mend = (v: unknown, source: unknown, inTable: boolean): unknown => {
    if (typeof v === "number") return inTable ? numberOf(source as string) : v;
    if (Array.isArray(v)) return v.map((item, i) => mend(item, (source as unknown[])[i], inTable));
    if (!isTable(v) || !isTable(source)) return v;
    return Object.fromEntries(Object.keys(v).map((k) => [k, mend(v[k], source[k], inTable || tables.includes(k))]));
  };
  return mend(rounded, written, false);
}

/** stringify is JSON.stringify for plain data that may contain Exact numbers. */
export function stringify(v: unknown): string {
  if (v instanceof Exact) return v.text;
  if (Array.isArray(v)) return `[${v.map(stringify)}]`;
  if (!isTable(v)) return JSON.stringify(v) ?? "null";
  const fields = Object.entries(v).filter(([, field]) => field !== undefined);
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${stringify(field)}`)}}`;
}
