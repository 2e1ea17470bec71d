// The columns of the list of queues, and the user's choice among them.
import { useState } from "preact/hooks";
import { Check } from "../form";
import { age, change, count, moment, rate, size, until, value } from "../format";
import { Menu } from "../menu";
import { link } from "../route";
import { overruled, type Ruled } from "../settings/overruled";
import type { Column } from "../table";
import type { Queue } from "../types";
import { Badge } from "../ui";

export interface QueueColumn extends Column<Queue> {
  fields?: string; // the API fields that the column needs besides the one that it sorts by
  optional?: boolean; // hidden until the user chooses it
}

const none = <span class="muted">–</span>;

/** shortNames gives the badges of common settings, by their names in a policy. */
const shortNames: Record<string, string> = {
  "message-ttl": "TTL",
  "dead-letter-exchange": "dead letters",
  "dead-letter-routing-key": "dead-letter key",
  "max-length": "max length",
  "max-length-bytes": "max bytes",
  "max-priority": "priorities",
  "single-active-consumer": "single consumer",
  "delivery-limit": "delivery limit",
};

/** featuresOf returns a badge and its explanation for each setting of a queue, wherever it comes from. */
export function featuresOf(
  q: Ruled & Pick<Queue, "durable" | "exclusive" | "auto_delete">,
): [text: string, detail: string][] {
  const found = new Map<string, string[]>();
  const add = (key: string, detail: string) => {
    const text = Object.hasOwn(shortNames, key) ? String(shortNames[key]) : key;
    found.set(text, [...(found.get(text) ?? []), detail]);
  };
  const mark = (name: string) => (overruled(q, name) ? ", overruled" : "");
  if (q.durable) add("durable", "It survives a restart");
  else add("transient", "It lasts until its broker stops");
  if (q.exclusive) add("exclusive", "It lasts as long as its connection");
  if (q.auto_delete) add("auto-delete", "It lasts until its last consumer leaves");
  for (const [name, v] of Object.entries(q.arguments ?? {})) {
    if (name !== "x-queue-type" && v !== false) add(name.replace(/^x-/, ""), `${name}: ${value(v)}${mark(name)}`);
  }
  for (const [key, v] of Object.entries(q.effective_policy_definition ?? {})) {
    if (v !== false) add(key, `${key}: ${value(v)} (by policy)${mark(key)}`);
  }
  for (const [key, v] of Object.entries(q.overrides ?? {}))
    add(key, `${key}: ${v === false ? "off" : value(v)} (override)`);
  return [...found].map(([text, details]) => [text, details.join("\n")]);
}

/** delayedColumn is shown only while a listed queue has delayed messages. */
export const delayedColumn: QueueColumn = {
  title: "Delayed",
  sort: "messages_delayed",
  fields: "next_delayed_at",
  number: true,
  medium: true,
  cell: (q) => (
    <>
      {count(q.messages_delayed ?? 0)}
      {q.next_delayed_at && (
        <small class="muted" title={moment(q.next_delayed_at)}>
          {" "}
          next {until(q.next_delayed_at)}
        </small>
      )}
    </>
  ),
};

const columns: QueueColumn[] = [
  { title: "Type", sort: "type", ascending: true, wide: true, cell: (q) => q.type },
  {
    title: "Policy",
    sort: "policy",
    fields: "operator_policy",
    optional: true,
    cell: (q) => {
      const names = [q.policy, q.operator_policy && `${q.operator_policy} (operator)`].filter(Boolean);
      return names.length > 0 ? (
        <a class="extra" href={link(["policies"])}>
          {names.join(", ")}
        </a>
      ) : (
        none
      );
    },
  },
  {
    title: "Features",
    fields: "durable,exclusive,auto_delete,arguments,effective_policy_definition,overflow_by_policy,overrides",
    optional: true,
    cell: (q) =>
      q.durable !== undefined && ( // The fields are missing until the first response after the user's choice.
        <span class="badges extra">
          {featuresOf(q).map(([text, detail]) => (
            <Badge key={text} title={detail}>
              {text}
            </Badge>
          ))}
        </span>
      ),
  },
  { title: "Leader", sort: "node", ascending: true, wide: true, cell: (q) => q.node },
  {
    title: "Ready",
    sort: "messages_ready",
    number: true,
    cell: (q) =>
      q.type === "stream" ? (
        <span class="muted" title="A stream keeps its messages, whether they are read or not">
          {count(q.messages)} retained
        </span>
      ) : q.messages_ready > 0 ? (
        <a href={link(["queues", q.vhost, q.name], { look: "true" })} title="Look at the messages">
          {count(q.messages_ready)}
        </a>
      ) : (
        count(q.messages_ready)
      ),
  },
  { title: "Unacked", sort: "messages_unacknowledged", number: true, cell: (q) => count(q.messages_unacknowledged) },
  delayedColumn,
  {
    title: "Growth",
    sort: "messages_details.rate",
    number: true,
    wide: true,
    cell: (q) => (q.messages_details?.rate ? change(q.messages_details.rate) : none),
  },
  {
    title: "In",
    sort: "message_stats.publish_details.rate",
    number: true,
    wide: true,
    cell: (q) => rate(q.message_stats?.publish_details?.rate),
  },
  {
    title: "Out",
    sort: "message_stats.deliver_get_details.rate",
    number: true,
    wide: true,
    cell: (q) => rate(q.message_stats?.deliver_get_details?.rate),
  },
  { title: "Consumers", sort: "consumers", number: true, medium: true, cell: (q) => count(q.consumers) },
  {
    title: "Oldest",
    sort: "oldest_message_age",
    number: true,
    wide: true,
    cell: (q) => (q.messages > 0 && q.oldest_message_age > 0 ? age(q.oldest_message_age) : none),
  },
  { title: "Size", sort: "message_bytes", number: true, wide: true, cell: (q) => size(q.message_bytes) },
];

/** Choices holds the columns that the user has turned on or off, by title. The others follow their defaults. */
type Choices = Record<string, boolean>;

const storageKey = "queue-columns";

function stored(): Choices {
  try {
    return { ...JSON.parse(localStorage.getItem(storageKey) ?? "{}") };
  } catch {
    return {}; // The stored text is damaged.
  }
}

export interface Chosen {
  columns: QueueColumn[];
  fields: string[]; // the API fields that the columns need
  choose: (title: string, shown: boolean) => void;
}

/** useColumns returns the columns that follow a queue's name. The browser remembers the user's choice. */
export function useColumns(): Chosen {
  const [choices, set] = useState(stored);
  const shown = columns
    .filter((c) => choices[c.title] ?? !c.optional)
    .map((c) => (choices[c.title] ? { ...c, wide: false, medium: false } : c)); // A chosen column shows on any screen.
  return {
    columns: shown,
    fields: shown.flatMap((c) => [c.sort ?? [], c.fields ?? []].flat()),
    choose: (title, on) => {
      const next = { ...choices, [title]: on };
      set(next);
      localStorage.setItem(storageKey, JSON.stringify(next));
    },
  };
}

export const ColumnChooser = ({ chosen }: { chosen: Chosen }) => (
  <Menu title="Columns">
    {columns.map(({ title }) => (
      <Check
        key={title}
        label={title}
        value={chosen.columns.some((c) => c.title === title)}
        set={(on) => chosen.choose(title, on)}
      />
    ))}
  </Menu>
);
