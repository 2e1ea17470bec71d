import { useState } from "preact/hooks";
import { at } from "../api";
import { useApp } from "../app";
import { count, quoted } from "../format";
import { usePoll } from "../poll";
import { link } from "../route";
import { Described } from "../settings/described";
import type { Column } from "../table";
import type { Policy, Vhost } from "../types";
import { Empty } from "../ui";
import { Buttons, Listed, type Removal, Remove, type Scope, within } from "./listed";
import { type Edited, EditPolicy } from "./policy";

/** Policies lists all policies, or one. */
export function Policies(scope: Scope) {
  const { rights } = useApp();
  const policies = usePoll<Policy[]>("policies", 15_000);
  const operators = usePoll<Policy[]>(rights.administrates ? "operator-policies" : undefined, 15_000);
  const vhosts = usePoll<Vhost[]>("vhosts?columns=name", 60_000).data ?? [];
  const [edited, edit] = useState<Edited>();
  const [removal, remove] = useState<Removal>();
  const columns = (kind: Edited["kind"]): Column<Policy>[] => [
    {
      title: "Policy",
      cell: (p) => (kind === "policies" ? <a href={link(["policies", p.vhost, p.name])}>{p.name}</a> : p.name),
    },
    { title: "Virtual host", wide: true, cell: (p) => p.vhost },
    {
      title: "For",
      cell: (p) => (
        <>
          {p["apply-to"].replace("_", " ")} like <code>{p.pattern}</code>
        </>
      ),
    },
    { title: "Priority", number: true, wide: true, cell: (p) => count(p.priority) },
    { title: "Settings", cell: (p) => <Described table={p.definition} policy /> },
    {
      title: "Actions",
      number: true,
      cell: (p) =>
        rights.makesPolicies && (
          <Buttons
            name={p.name}
            edit={() => edit({ policy: p, kind })}
            remove={() =>
              remove({
                title: `Delete policy ${quoted(p)}?`,
                text: "Its settings stop applying to queues and exchanges immediately. Another policy may then apply.",
                path: `${kind}/${at`${p.vhost}/${p.name}`}`,
                dryRun: true,
              })
            }
          />
        ),
    },
  ];
  return (
    <div class="stacked">
      <Listed
        poll={policies}
        title="Policies"
        columns={columns("policies")}
        rowKey={(p) => `${p.vhost}\n${p.name}`}
        add="New policy"
        only={(p) => within(scope, p)}
        create={rights.makesPolicies && !scope.name ? () => edit({ policy: {}, kind: "policies" }) : undefined}
        empty={
          scope.name ? undefined : (
            <Empty title="There are no policies.">
              A policy gives arguments to all queues and exchanges with certain names, such as a maximum length.
            </Empty>
          )
        }
      />
      {rights.administrates && !scope.name && (
        <Listed
          poll={operators}
          title="Operator policies"
          columns={columns("operator-policies")}
          rowKey={(p) => `${p.vhost}\n${p.name}`}
          add="New operator policy"
          create={() => edit({ policy: {}, kind: "operator-policies" })}
          empty={<Empty title="There are none.">They set limits that no policy and no client can exceed.</Empty>}
        />
      )}
      {edited && (
        <EditPolicy
          {...edited}
          all={(edited.kind === "policies" ? policies : operators).data ?? []}
          vhosts={vhosts.map((v) => v.name)}
          close={() => edit(undefined)}
        />
      )}
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </div>
  );
}
