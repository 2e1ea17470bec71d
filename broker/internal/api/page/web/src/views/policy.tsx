import { useState } from "preact/hooks";
import { at, call, mustBeNew } from "../api";
import { useConsent } from "../consent";
import { Choice, Dialog, Field, Form, useVhost } from "../form";
import { type Argument, policyKeys, useCatalogue } from "../settings/catalogue";
import { Settings, useDraft } from "../settings/settings";
import type { Policy } from "../types";
import { update } from "../update";
import { Matches } from "./matches";

export type Edited = { policy: Partial<Policy>; kind: "policies" | "operator-policies" };

const queueTypes = ["classic", "quorum", "stream"];

/** targetOf returns the value of apply-to for one type of queue. */
const targetOf = (type: string) => (type === "stream" ? "streams" : `${type}_queues`);

/** useKeys returns the settings that such a policy can have. */
function useKeys(operator: boolean, to: string): Argument[] {
  const of = to === "exchanges" ? "exchange" : "queue";
  const cautionFor = (a: Argument) => {
    if (to !== "all" && !a.of.includes(of)) return `This has no effect on ${of}s.`;
    if (a.policy_types.length === 1 && !a.ignored && to !== targetOf(`${a.policy_types}`)) {
      return `With this setting, the whole policy applies only to ${a.policy_types} queues.`;
    }
    return undefined;
  };
  return policyKeys(useCatalogue())
    .filter((a) => !operator || a.operator_policy)
    .map((a) => ({ ...a, caution: cautionFor(a) }));
}

/** nameFor proposes a policy's name: the words in its pattern. */
const nameFor = (pattern: string) =>
  pattern.includes("(?!") ? "" : (pattern.replace(/\\.|\[.*?\]|\{.*?\}/g, " ").match(/[\p{L}\d]+/gu) ?? []).join("-");

/** EditPolicy creates or changes a policy. REQUIRES: all holds the existing policies of the same kind. */
export function EditPolicy({
  policy: p,
  kind,
  vhosts,
  all,
  close,
}: Edited & { vhosts: string[]; all: Policy[]; close: () => void }) {
  const operator = kind !== "policies";
  const [typedName, setName] = useState(p.name ?? "");
  const [vhost, setVhost] = useVhost(vhosts, p.vhost);
  const [pattern, setPattern] = useState(p.pattern ?? "");
  const [to, setTo] = useState(p["apply-to"] ?? "queues");
  const [priority, setPriority] = useState(String(p.priority ?? 0));
  const keys = useKeys(operator, to);
  const draft = useDraft(keys, p.definition);
  const [consent, question] = useConsent();
  const name = typedName || nameFor(pattern);
  const targets = ["queues", ...queueTypes.map(targetOf), ...(operator ? [] : ["exchanges", "all"])];
  const used = keys.filter((a) => draft.entries.some((e) => e.name === a.name && (e.stored || e.text)));
  const types = queueTypes.filter(
    (t) => ["all", "queues", targetOf(t)].includes(to) && used.every((a) => a.policy_types.includes(t)),
  );
  const preview = {
    policy: { vhost, name, pattern, priority: +priority },
    operator,
    rivals: all.filter((other) => other.vhost === vhost && other.name !== p.name),
  };
  const ofQueues = { ...preview, types: types.length < queueTypes.length ? types : undefined };
  const badPriority = /^\s*(-?\d+)?\s*$/.test(priority) ? "" : "Enter a whole number.";
  const save = async () => {
    const definition = draft.table();
    if (Object.keys(definition).length === 0) throw new Error("A policy needs at least one setting.");
    const path = `${kind}/${at`${vhost}/${name}`}`;
    const body = { pattern, "apply-to": to, priority: +priority, definition };
    if (p.name) return update({ path, was: p, mine: body, consent });
    await mustBeNew(path, `a policy “${name}”`);
    await consent("PUT", path, body);
    await call("PUT", path, body);
  };
  const what = operator ? "operator policy" : "policy";
  return (
    <Dialog title={p.name ? `Change ${what} “${p.name}”` : `New ${what}`} close={close}>
      <Form
        submit={p.name ? "Change the policy" : "Create the policy"}
        close={close}
        done={`Policy “${name}” is in force.`}
        action={save}
      >
        <div class="pair">
          <Field
            label="Name pattern"
            value={pattern}
            set={setPattern}
            required={p.pattern !== ""}
            placeholder="^orders\."
            hint="A regular expression"
          />
          <Choice
            label="For"
            value={to}
            set={setTo}
            options={[...new Set([...targets, p["apply-to"] ?? to])].map((t) => [t, t.replace("_", " ")])}
          />
        </div>
        {!p.name && vhosts.length > 1 && (
          <Choice label="Virtual host" value={vhost} set={setVhost} options={vhosts.map((v) => [v, v])} />
        )}
        <div class="matches" role="status">
          {pattern === "" && !p.name ? (
            <p>The names that match the pattern will appear here.</p>
          ) : (
            <>
              {to !== "exchanges" && <Matches kind="queues" {...ofQueues} />}
              {(to === "exchanges" || to === "all") && <Matches kind="exchanges" {...preview} />}
            </>
          )}
        </div>
        <Settings
          title="Settings"
          draft={draft}
          pinned={to === "exchanges" ? ["alternate-exchange"] : ["max-length", "message-ttl", "dead-letter-exchange"]}
          add="Add a setting"
          unknown={`No ${what} has this setting, so the broker will refuse it.`}
          vhost={vhost}
        />
        <div class="pair">
          {!p.name && (
            <Field
              label="Name"
              value={typedName}
              set={setName}
              trims
              placeholder={name}
              required={!name}
              maxLength={255}
              hint="By default, the words in the pattern."
            />
          )}
          <Field
            label="Priority"
            value={priority}
            set={setPriority}
            problem={badPriority}
            hint="If several policies match, the highest wins."
          />
        </div>
      </Form>
      {question}
    </Dialog>
  );
}
