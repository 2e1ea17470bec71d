import { useState } from "preact/hooks";
import { at } from "../api";
import { useApp } from "../app";
import { Chart, type Line, usePeriod } from "../chart";
import { Button } from "../controls";
import { age, count, duration, moment, plural, rate, size, until } from "../format";
import { usePoll } from "../poll";
import { link, type Route } from "../route";
import { Described } from "../settings/described";
import { type Column, Table } from "../table";
import type { ChannelDetails, Cluster, Consumer, Details, Holder, Move, Queue as QueueInfo } from "../types";
import { Badge, Crumb, Empty, List, Loaded, Section } from "../ui";
import { withBlanks } from "../visible";
import { QueueAttention, Reasons } from "./attention";
import { Bindings } from "./bind";
import { ChannelLink, ConnectionLink, prefetch } from "./client";
import { CloseConnection } from "./close";
import { Messages } from "./messages";
import { Moves } from "./moves";
import { InForce, Pause } from "./overrides";
import { Publish } from "./publish";
import { RemoveQueues } from "./queues";
import { Readers } from "./readers";
import { Removed } from "./removed";

const lengths = (d: Details | undefined): Line["points"] =>
  (d?.samples ?? []).map((s): [number, number] => [s.timestamp, s.sample]).reverse();

/** rates returns the rates between a counter's samples. The counter restarts when its queue is declared again. */
export function rates(d: Details | undefined): Line["points"] {
  const points = lengths(d);
  return points.slice(1).map(([time, n], i) => {
    const [before, last] = points[i] ?? [time, n];
    return [time, time > before ? Math.max(n - last, 0) / ((time - before) / 1000) : 0];
  });
}

export function Queue({ route: { path, query } }: { route: Route }) {
  const [, vhost = "/", name = ""] = path;
  const { rights } = useApp();
  const [dialog, open] = useState<"publish" | "purge" | "delete">();
  const { span, step, control } = usePeriod();
  const wanted = `lengths_age=${span}&lengths_incr=${step}&msg_rates_age=${span}&msg_rates_incr=${step}`;
  const queue = usePoll<QueueInfo>(`${at`queues/${vhost}/${name}`}?${wanted}`);
  const may = (action: "read" | "write" | "configure") => rights.may(action, vhost, name);
  const moves = usePoll<Move[]>(`${at`moves/${vhost}`}?${new URLSearchParams({ queue: name })}`);
  return (
    <>
      <Crumb to="queues" title="Queues" />
      <Loaded poll={queue} gone={<a href={link(["events"], { vhost, name })}>See who deleted it</a>}>
        {(q) => (
          <>
            <div class="bar">
              <h1>
                {withBlanks(q.name)} {q.vhost !== "/" && <small class="muted">in {q.vhost}</small>}
              </h1>
              {q.type === "stream" && <Badge>stream</Badge>}
              <Reasons queue={q} />
              <a href={link(["traces"], { vhost, queue: name })}>Its traces</a>
              <a href={link(["events"], { vhost, search: name })}>Its history</a>
              <div class="tools">
                {rights.may("write", vhost, "amq.default") && <Button onClick={() => open("publish")}>Publish</Button>}
                {(rights.administrates || may("configure")) && q.type !== "stream" && <Pause queue={q} />}
                {may("read") && q.type !== "stream" && <Button onClick={() => open("purge")}>Purge</Button>}
                {may("configure") && (
                  <Button class="danger" onClick={() => open("delete")}>
                    Delete
                  </Button>
                )}
              </div>
            </div>
            <QueueAttention queue={q} />
            {q.type === "stream" && <Readers queue={q} />}
            {control}
            <div class="charts">
              <Chart
                title="Messages"
                show={count}
                lines={[
                  {
                    name: q.type === "stream" ? "Retained" : "Ready",
                    points: lengths(q.messages_ready_details),
                    now: q.messages_ready,
                  },
                  ...(q.type === "stream"
                    ? []
                    : [
                        {
                          name: "Unacked",
                          points: lengths(q.messages_unacknowledged_details),
                          now: q.messages_unacknowledged,
                        },
                      ]),
                  ...[{ name: "Delayed", points: lengths(q.messages_delayed_details), now: q.messages_delayed }].filter(
                    (line) => line.now > 0 || line.points.some(([, n]) => n > 0),
                  ),
                ]}
              />
              <Chart
                title="Rates"
                show={rate}
                lines={[
                  { name: "Published", points: rates(q.message_stats.publish_details) },
                  { name: "Delivered", points: rates(q.message_stats.deliver_get_details) },
                  { name: "Acknowledged", points: rates(q.message_stats.ack_details) },
                ]}
              />
            </div>
            <Moves poll={moves} />
            {may("read") ? (
              <>
                <Messages queue={q} eager={query.has("look")} retry={query.has("retry")} />
                <Messages queue={q} eager={false} retry={false} delayed />
              </>
            ) : (
              <Section title="Messages">
                <Empty title="You may not read from this queue." />
              </Section>
            )}
            <Removed queue={q} />
            {q.type !== "stream" && <Consumers queue={q} />}
            <Bindings queue={q} />
            <InForce queue={q} />
            <div class="columns">
              <Section title="About">
                <List
                  items={[
                    ["Type", q.type],
                    ["Durability", lasts(q)],
                    ["Size", size(q.message_bytes)],
                    ["First offset", q.messages > 0 && q.first_offset?.toString()],
                    ["Next offset", q.next_offset?.toString()],
                    ["Segments", q.segments !== undefined && count(q.segments)],
                    ["Retention", q.type === "stream" && retention(q)],
                    ["Oldest message", q.messages > 0 && q.oldest_message_age > 0 && age(q.oldest_message_age)],
                    ["Delayed messages", q.messages_delayed > 0 && count(q.messages_delayed)],
                    ["Next due", !!q.next_delayed_at && `${until(q.next_delayed_at)} (${moment(q.next_delayed_at)})`],
                    ["Delayed retries", q.messages_retried > 0 && count(q.messages_retried)],
                    ["Consumer timeouts", q.consumer_timeouts > 0 && count(q.consumer_timeouts)],
                    ["Ack quorum", [q.ack_quorum, q.ack_quorum_note, q.ack_quorum_shortage].filter(Boolean).join("; ")],
                    ["Arguments", <Described key="a" table={q.arguments} queue={q} />],
                    ["Policy", q.policy && <a href={link(["policies", vhost, q.policy])}>{q.policy}</a>],
                    ["Operator policy", q.operator_policy],
                    [
                      "Set by policies",
                      (q.policy || q.operator_policy) && (
                        <Described policy table={q.effective_policy_definition} queue={q} />
                      ),
                    ],
                  ]}
                />
              </Section>
              <Section title="Location">
                <Places queue={q} />
              </Section>
            </div>
            {(dialog === "purge" || dialog === "delete") && (
              <RemoveQueues
                queues={[q]}
                purge={dialog === "purge"}
                close={() => open(undefined)}
                done={() => {
                  if (dialog === "delete") location.hash = link(["queues"]);
                }}
              />
            )}
            {dialog === "publish" && (
              <Publish vhost={vhost} exchange="" routingKey={name} close={() => open(undefined)} />
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function lasts(q: QueueInfo): string {
  if (q.exclusive) return `exclusive: as long as the connection ${q.owner_pid_details?.name ?? ""}`;
  if (q.auto_delete) return "auto-delete: until its last consumer leaves";
  if (q.durable) return "durable: on disk, on all its brokers";
  return q.in_memory ? "transient: until its broker stops" : "mirrored: on disk, on all its brokers";
}

/** retention describes a stream's limits. */
function retention(q: QueueInfo): string {
  const setting = (key: string) => q.settings_in_force?.[key]?.value;
  const [maxAge, bytes] = [setting("max-age"), setting("max-length-bytes")];
  const limits = [maxAge && `an age of ${maxAge}`, typeof bytes === "number" && `a size of ${size(bytes)}`];
  return limits.some(Boolean)
    ? `up to ${limits.filter(Boolean).join(" and ")}`
    : "no limit: it grows until the disk is full";
}

function Places({ queue: q }: { queue: QueueInfo }) {
  const { rights } = useApp();
  const { data } = usePoll<Cluster>(rights.monitors ? "cluster?mirrors=true" : undefined);
  const group = data?.groups.find((g) => g.id === q.group);
  const members = q.members ?? [q.node];
  return (
    <ul class="places">
      {members.map((name) => {
        const mirror = group?.mirrors.find((m) => m.name === name);
        return (
          <li key={name}>
            <span>{name}</span>
            {name === q.node ? (
              <Badge tone={q.state === "running" ? "good" : "bad"}>{q.state === "running" ? "leads" : q.state}</Badge>
            ) : !mirror ? (
              <Badge>mirror</Badge>
            ) : !mirror.heard ? (
              <Badge tone="bad">not heard of</Badge>
            ) : mirror.lag > 0 ? (
              <Badge tone={mirror.behind ? "warn" : "plain"}>{plural(mirror.lag, "entry", "entries")} behind</Badge>
            ) : (
              <Badge tone="good">has everything</Badge>
            )}
          </li>
        );
      })}
    </ul>
  );
}

const consumerColumns: Column<Consumer>[] = [
  {
    title: "Consumer",
    cell: (c) => (
      <>
        {c.consumer_tag} {c.activity_status === "waiting" && <Badge>waiting</Badge>}
      </>
    ),
  },
  { title: "Connection", cell: (c) => <ConnectionLink of={c.channel_details} /> },
  { title: "Channel", cell: (c) => <ChannelLink of={c.channel_details} />, wide: true },
  { title: "User", cell: (c) => c.channel_details.user, wide: true },
  { title: "Broker", cell: (c) => c.channel_details.node, wide: true },
  { title: "Prefetch", number: true, medium: true, cell: prefetch },
  { title: "Acknowledges", wide: true, cell: (c) => (c.ack_required ? "yes" : "no") },
];

const holderColumns: Column<Holder>[] = [
  { title: "Connection", cell: (h) => <ConnectionLink of={h.channel_details} /> },
  { title: "User", cell: (h) => h.channel_details.user, wide: true },
  { title: "Messages", number: true, cell: (h) => count(h.messages) },
  { title: "For", number: true, cell: (h) => duration(h.age) },
];

function Consumers({ queue: q }: { queue: QueueInfo }) {
  const { rights } = useApp();
  const [closing, close] = useState<ChannelDetails>();
  const actions: Column<Consumer> = {
    title: "Actions",
    number: true,
    cell: ({ channel_details: c }) =>
      (rights.administrates || c.user === rights.user.name) && (
        <Button class="link" onClick={() => close(c)}>
          Close the connection
        </Button>
      ),
  };
  const held = q.unacknowledged_details.reduce((n, h) => n + h.messages, 0);
  return (
    <>
      <Section title={`Consumers (${count(q.consumer_details.length)})`}>
        {q.consumer_details.length > 0 ? (
          <Table
            label="Consumers"
            columns={[...consumerColumns, actions]}
            rows={q.consumer_details}
            rowKey={(c) => c.channel_details.name + c.consumer_tag}
          />
        ) : (
          <Empty title="Nobody consumes from this queue." />
        )}
      </Section>
      {closing && (
        <CloseConnection
          name={closing.connection_name}
          shown={closing.user_provided_name || closing.connection_name}
          close={() => close(undefined)}
        />
      )}
      {q.unacknowledged_details.length > 0 && (
        <Section title="Channels with unacknowledged messages">
          <Table
            label="Unacknowledged messages"
            columns={holderColumns}
            rows={q.unacknowledged_details}
            rowKey={(h) => h.channel_details.name}
          />
          {held < q.messages_unacknowledged && (
            <p class="muted">{plural(q.messages_unacknowledged - held, "more message")} on the way to consumers.</p>
          )}
        </Section>
      )}
    </>
  );
}
