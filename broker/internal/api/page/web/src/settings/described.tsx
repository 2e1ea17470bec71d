import { value } from "../format";
import type { Queue, Table } from "../types";
import { policyKeys, useCatalogue } from "./catalogue";
import { entriesOf, settingOf, textOf } from "./entry";
import { overruled } from "./overruled";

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
        const text = s?.kind === "count" && /^\d+$/.test(exact) ? BigInt(exact).toLocaleString() : s && textOf(e, s);
        const listed = known.find((s) => s.name === e.name);
        const loses = queue && overruled(queue, e.name);
        return (
          <li key={e.name} title={`${e.name}: ${exact}${s ? `\n${s.help}` : ""}`}>
            {s?.title ?? e.name} {loses ? <s>{text || exact}</s> : <strong>{text || exact}</strong>}{" "}
            {s && <code class="muted">{e.name}</code>}{" "}
            {loses && <span class="badge warn">overruled by {policy ? "the argument" : "a policy"}</span>}
            {listed?.ignored && <span class="badge">no effect</span>}
            {!listed && known.length > 0 && <span class="badge warn">unknown</span>}
          </li>
        );
      })}
    </ul>
  );
}
