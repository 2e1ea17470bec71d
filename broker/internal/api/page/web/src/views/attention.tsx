import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Button } from "../controls";
import { count, duration, exchangeName, plural } from "../format";
import { usePoll } from "../poll";
import { link } from "../route";
import type { Attention, Case, Cluster, Finding, Queue } from "../types";
import { Badge, Section, type Tone } from "../ui";
import { ConnectionLink } from "./client";
import { symptom } from "./cluster";
import { NearLimit } from "./devices/limits";
import { FailingShovel, LinksDown, useFailingShovels, useLinksDown } from "./links";
import { explain } from "./removed";

const reasons: Record<Attention, [text: string, tone: Tone, why: string]> = {
  other_cluster: ["second cluster", "bad", "A listed broker belongs to another cluster"],
  stalled: ["stalled", "bad", "A broker can't keep up"],
  sick: ["sick", "warn", "A broker is very slow"],
  damaged: ["damaged", "bad", "A disk has damaged messages, and no replica could supply them"],
  unavailable: ["unavailable", "bad", "It has no reachable leader"],
  waits_for_room: ["waits for room", "bad", "Its dead letters, or its move to another group, wait for room"],
  discarding: ["discards", "bad", "It has discarded messages in the last 15 minutes"],
  reader_behind: ["reader behind", "bad", "Retention is about to overtake a reader, or has done so"],
  broken_dead_letter_exchange: ["broken dead-lettering", "bad", "Its dead letters can reach no queue"],
  not_mirrored: ["not mirrored", "bad", "It has yet to move out of one broker's memory"],
  paused: ["paused", "warn", "An operator has paused its deliveries"],
  near_limit: ["near its limit", "bad", "At least 90 % of its maximum length, or of its bytes, are used"],
  unroutable: ["unroutable", "bad", "Published messages reach no queue"],
  stuck_consumers: ["stuck consumer", "bad", "A consumer holds messages, and acknowledges none"],
  redelivery_loop: ["redelivery loop", "warn", "A message is returned to the queue again and again"],
  growing: ["growing", "warn", "Its minimum length has risen for two minutes in a row"],
  no_consumers: ["no consumer", "warn", "It has messages, but no consumer"],
  old_messages: ["old messages", "warn", "The oldest message has waited for more than an hour"],
  mqtt_limit: ["MQTT limit", "bad", "MQTT's sessions or retained messages use at least 90 % of their limit"],
  standby_lags: ["standby lags", "warn", "A promotion would lose more than a minute of messages"],
  wrong_clock: ["wrong clock", "warn", "A broker's clock differs from the others'"],
  level_held: ["upgrade held", "warn", "All brokers are upgraded, but the format level is held"],
  zone_risk: ["depends on a zone", "warn", "The loss of one zone would stop a group"],
};

function Reason({ reason }: { reason: Attention }) {
  const [text, tone, why] = reasons[reason] ?? [reason, "warn", ""]; // A newer broker may know more reasons.
  return (
    <Badge tone={tone} title={why}>
      {text}
    </Badge>
  );
}

/** Reasons shows a badge for each reason why a queue needs attention. */
export const Reasons = ({ queue }: { queue: Queue }) => (
  <>
    {queue.attention?.map((a) => (
      <Reason key={a} reason={a} />
    ))}
  </>
);

/** Client names a case's connection, and its consumer if it has one. */
function Client({ of: { channel_details: channel, consumer_tag: tag } }: { of: Case }) {
  if (!channel) return <>A client</>;
  return (
    <>
      <ConnectionLink of={channel} />
      {tag && <span class="muted"> (consumer {tag})</span>}
    </>
  );
}

/** Subject names a case's queue or exchange. */
const Subject = ({ of: { vhost, queue, exchange } }: { of: Case }) => (
  <>
    <a href={link(queue ? ["queues", vhost, queue] : ["exchanges", vhost, exchange || "amq.default"])}>
      {queue ?? exchangeName(exchange ?? "")}
    </a>
    {vhost !== "/" && <span class="muted"> in {vhost}</span>}
  </>
);

/** namedQueues is the number of queues that a finding without stories names. */
const namedQueues = 5;

/** Names lists a finding's longest queues in one line. A queue of dead letters gets a link to its retry. */
const Names = ({ finding: { cases, count: all } }: { finding: Finding }) => (
  <>
    {cases.slice(0, namedQueues).map((c, i) => (
      <span key={`${c.vhost}\n${c.queue}`}>
        {i > 0 && ", "}
        <Subject of={c} />
        {c.dead_letters && (
          <>
            {" ("}
            <a href={link(["queues", c.vhost, c.queue ?? ""], { retry: "true" })}>Retry…</a>
            {")"}
          </>
        )}
      </span>
    ))}
    {all > namedQueues && (
      <>
        {" and "}
        <a href={link(["queues"], { attention: "true" })}>{count(all - namedQueues)} more</a>
      </>
    )}
    {". "}
  </>
);

/** shortages completes the story of a queue that waits for room. */
const shortages: Record<string, string> = {
  memory: "Its dead letters or its move wait, because a broker is low on memory.",
  disk: "Its dead letters or its move wait, because a broker is low on disk.",
  target_full: "Its dead letters wait, because a dead-letter queue is full.",
  no_target: "Its dead letters wait, because no dead-letter exchange leads them to a queue.",
};

/** Symptom shows the figures of a case's broker. Only the cluster's view has them. */
function Symptom({ of }: { of: Case }) {
  const health = usePoll<Cluster>("cluster").data?.brokers.find((b) => b.name === of.broker)?.health;
  return health && symptom(health);
}

const healthStory = (c: Case) => <Symptom of={c} />;

const checkRights = "Check the users and their permissions: a deleted user or a withdrawn right may be back.";

const lostDefinitions: Record<string, string> = {
  change_lost: `A change of the definitions is lost. ${checkRights}`,
  change_in_doubt: `The last changes of the definitions may be lost. ${checkRights}`,
  queue_declared: "has lost its declaration, but not its messages. Check its arguments and bindings.",
};

/** stories describes the cases of those reasons that need more than a queue's name. */
const stories: Partial<Record<Attention, (c: Case) => ComponentChildren>> = {
  waits_for_room: (c) => shortages[c.cause ?? ""] ?? "Its messages wait for room.",
  discarding: (c) => `${plural(c.messages ?? 0, "message")} discarded, because ${explain(c.cause)}.`,
  damaged: (c) => (
    <>
      {c.queue ? (
        <>
          <Subject of={c} />{" "}
          {lostDefinitions[c.cause ?? ""] ??
            `has lost ${c.at_least ? "at least " : ""}${plural(c.messages ?? 0, "message")}.`}
        </>
      ) : (
        (lostDefinitions[c.cause ?? ""] ?? "A part of the log was unreadable, and its messages can't be counted.")
      )}
      {c.file && (
        <>
          {" The bytes are in "}
          <code>{c.file}</code>.
        </>
      )}
    </>
  ),
  reader_behind: (c) => (
    <>
      {c.reader ? (
        <>
          The reader <code>{c.reader}</code>
        </>
      ) : (
        <Client of={c} />
      )}{" "}
      is {plural(c.messages ?? 0, "message")} behind
      {c.missed ? `, and has missed ${count(c.missed)} more.` : ", and retention is about to overtake it."}
    </>
  ),
  broken_dead_letter_exchange: (c) => (
    <>
      The exchange <code>{exchangeName(c.exchange ?? "")}</code>{" "}
      {c.cause === "no_such_exchange" ? "does not exist" : "routes to no queue"}
      {c.cause !== "no_such_exchange" && c.routing_key && (
        <>
          {" with the key "}
          <code>{c.routing_key}</code>
        </>
      )}
      .
    </>
  ),
  other_cluster: () => "This broker belongs to another cluster.",
  stalled: healthStory,
  sick: healthStory,
  standby_lags: () => "This standby is more than a minute behind, or has never been complete.",
  wrong_clock: ({ clock_ahead = 0 }) =>
    `Its clock is ${duration(Math.abs(clock_ahead))} ${clock_ahead > 0 ? "ahead of" : "behind"} the others'.`,
  zone_risk: ({ groups = [] }) => {
    const names = groups.map((g) => (g === 0 ? "0 (the topology)" : g));
    return `Losing this zone would stop ${names.length === 1 ? "group" : "groups"} ${names.join(", ")}.`;
  },
  stuck_consumers: (c) => (
    <>
      <Client of={c} /> holds {plural(c.messages ?? 0, "message")}, and has acknowledged none for {duration(c.age ?? 0)}
      .
    </>
  ),
  redelivery_loop: (c) => (
    <>
      <Client of={c} /> got a message that was returned {count(c.returns ?? 0)} times
      {c.returns === 65_535 && " or more"}.
    </>
  ),
  unroutable: (c) => (
    <>
      {plural(c.messages ?? 0, "message")} reached no queue. <Client of={c} /> sent one with{" "}
      {c.routing_key ? (
        <>
          the routing key <code>{c.routing_key}</code>
        </>
      ) : (
        "an empty routing key"
      )}
      .
    </>
  ),
};

/** openCases is the number of cases that a finding shows without a click. */
const openCases = 2;

/** Row shows a finding. In the view of one queue, it doesn't repeat the queue's name. */
function Row({ finding, ofQueue }: { finding: Finding; ofQueue?: boolean }) {
  const { reason, advice, count: all, cases } = finding;
  const story = stories[reason];
  const lines = (story ? cases : []).map((c) => (
    <div
      key={[c.vhost, c.queue, c.exchange, c.channel_details?.name, c.consumer_tag, c.reader, c.zone, c.broker].join(
        "\n",
      )}
    >
      {!ofQueue && (c.zone || c.broker ? <code>{c.zone ?? c.broker}</code> : <Subject of={c} />)}
      {!ofQueue && ": "}
      {story?.(c)}
    </div>
  ));
  return (
    <li>
      <Reason reason={reason} />
      <div>
        {lines.slice(0, openCases)}
        {lines.length > openCases && (
          <details>
            <summary>{count(all - openCases)} more</summary>
            {lines.slice(openCases)}
            {all > lines.length && <div class="muted">The {count(all - lines.length)} smallest are not listed.</div>}
          </details>
        )}
        {cases.map((c) => c.mqtt_limit && <NearLimit key={c.mqtt_limit.name} of={c.mqtt_limit} />)}
        {!story &&
          reason !== "mqtt_limit" &&
          (ofQueue || cases.length === 0 ? `${reasons[reason]?.[2] ?? reason}. ` : <Names finding={finding} />)}
        <span class="muted advice">{advice}</span>
      </div>
    </li>
  );
}

/** advisedRows is the most rows that show their advice without a click. */
const advisedRows = 3;

/** Findings frames the rows. It shows every row, but keeps many of them brief, to leave the queues in sight. */
function Findings({ rows = 0, children }: { rows?: number; children: ComponentChildren }) {
  const [advised, advise] = useState(false);
  const many = rows > advisedRows;
  const toggle = (
    <Button class="link" aria-expanded={advised} onClick={() => advise(!advised)}>
      {advised ? "Hide" : "Show"} what to do
    </Button>
  );
  return (
    <div class={many && !advised ? "attention brief" : "attention"}>
      <Section title="Needs attention" actions={many && toggle}>
        <ul>{children}</ul>
      </Section>
    </div>
  );
}

/** NeedsAttention sums up what needs an operator, and says what to do. It shows nothing if all is well. */
export function NeedsAttention() {
  const findings = usePoll<Finding[]>("attention").data ?? [];
  const down = useLinksDown();
  if (findings.length + down.length === 0) return null;
  return (
    <Findings rows={findings.length + Math.min(down.length, 1)}>
      {down.length > 0 && <LinksDown down={down} />}
      {findings.map((f) => (
        <Row key={f.reason} finding={f} />
      ))}
    </Findings>
  );
}

/** QueueAttention explains why one queue needs an operator. */
export function QueueAttention({ queue }: { queue: Queue }) {
  const shovels = useFailingShovels(queue.vhost, queue.name);
  if (!queue.attention_details && shovels.length === 0) return null;
  return (
    <Findings>
      {shovels.map((l) => (
        <FailingShovel key={`${l.vhost}\n${l.name}`} of={l} />
      ))}
      {queue.attention_details?.map((f) => (
        <Row key={f.reason} finding={f} ofQueue />
      ))}
    </Findings>
  );
}
