import { count, plural } from "../format";
import { type Named, useNames } from "../settings/names";
import type { Policy } from "../types";

const shown = 8;
const fetched = 500;

/** Preview is a policy that is not saved yet. */
interface Preview {
  policy: Pick<Policy, "vhost" | "name" | "pattern" | "priority">;
  types?: string[]; // the policy applies only to queues of these types
  operator: boolean;
  rivals: Policy[]; // the other policies of the same kind in its virtual host
}

/** selection tells which queues or exchanges a policy applies to. */
function selection({ policy: p, types, operator, rivals }: Preview) {
  return {
    filter: `(?-i)${p.pattern}`, // The broker's filter for lists ignores case unless told otherwise.
    matches: (x: Named) => x.name !== "" && (!types || types.includes(x.type)),
    rivalOf: (x: Named) => rivals.find((r) => r.name === (operator ? x.operator_policy : x.policy)),
    beats: (r: Policy) => r.priority > p.priority || (r.priority === p.priority && r.name < p.name),
  };
}

/** Matches shows the queues or exchanges that a policy would apply to, and the policies that it competes with. */
export function Matches({ kind, ...preview }: Preview & { kind: "queues" | "exchanges" }) {
  const { types, rivals } = preview;
  const { filter, matches: test, rivalOf, beats } = selection(preview);
  const found = useNames(kind, preview.policy.vhost, filter, true, fetched);
  if (found.failure) {
    const why = found.failure.message.replace(/^name is/, "The pattern is").replace(/\(\?i\)\(\?-i\)/, "");
    return <p class="failure">{why}</p>;
  }
  if (!found.current && found.items.length === 0) return <p>Looking for {kind}…</p>;
  const matches = found.items.filter(test);
  const met = rivals.filter((r) => matches.some((x) => rivalOf(x) === r));
  const exact = found.complete || !types;
  const total = exact && !found.complete ? found.total : matches.length;
  const noun = `${types ? `${types.join(" or ")} ` : ""}${kind.slice(0, -1)}`.trim();
  return (
    <>
      <p>
        {total === 0 && exact
          ? `It matches no ${noun} now.`
          : `It matches ${exact ? "" : "at least "}${plural(total, noun)}: `}
        {matches.slice(0, shown).map((x, i) => (
          <span key={x.name}>
            {i > 0 && ", "}
            <code>{x.name}</code>
          </span>
        ))}
        {total > shown && ` and ${count(total - shown)} more`}
      </p>
      {met.map((r) => (
        <p key={r.name} class="caution">
          Only one policy applies to each. For {count(matches.filter((x) => rivalOf(x) === r).length)} of them,{" "}
          {beats(r) ? `“${r.name}” wins over this one` : `this one replaces “${r.name}”`} (its priority is {r.priority}
          ).
        </p>
      ))}
    </>
  );
}
