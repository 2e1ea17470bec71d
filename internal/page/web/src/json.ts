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
