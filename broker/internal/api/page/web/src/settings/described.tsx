import { value } from "../format";
import type { Queue, Table } from "../types";
import { policyKeys, type Setting, useCatalogue } from "./catalogue";
import { entriesOf, entryOf, settingOf, textOf } from "./entry";
import { overruled } from "./overruled";

/** valueText writes a setting's value with its unit. */
export function valueText(name: string, v: unknown, known: Setting[]): string {
  const e = entryOf(name, v);
  const s = settingOf(e, known);
  const exact = value(v);
  if (s?.kind === "count" && /^\d+$/.test(exact)) return BigInt(exact).toLocaleString();
  return (s && textOf(e, s)) || exact;
}

/** Described shows arguments, or a policy's definition, in words and with units. Each real name stands beside. */
export function Described({ table = {}, policy, queue }: { table?: Table; policy?: boolean; queue?: Queue }) {
  const catalogue = useCatalogue();
  const known = policy ? policyKeys(catalogue) : catalogue.filter((a) => a.name);
  const entries = entriesOf(table);
  if (entries.length === 0) return <span class="muted">none</span>;
  return (
    <ul class="arguments described">
      {entries.map((e) => {
        const s = settingOf(e, known);
        const exact = value(table[e.name]);
        const text = valueText(e.name, table[e.name], known);
        const listed = known.find((s) => s.name === e.name);
        const loses = queue && overruled(queue, e.name);
        const overridden = queue?.overrides?.[e.name.replace(/^x-/, "")] !== undefined;
        const winner = overridden ? "an override" : policy ? "the argument" : "a policy";
        return (
          <li key={e.name} title={`${e.name}: ${exact}${s ? `\n${s.help}` : ""}`}>
            {s?.title ?? e.name} {loses ? <s>{text}</s> : <strong>{text}</strong>}{" "}
            {s && <code class="muted">{e.name}</code>} {loses && <span class="badge warn">overruled by {winner}</span>}
            {listed?.ignored && <span class="badge">no effect</span>}
            {!listed && known.length > 0 && <span class="badge warn">unknown</span>}
          </li>
        );
      })}
    </ul>
  );
}
