import { at, call } from "../api";
import { useApp } from "../app";
import { Button } from "../controls";
import { moment, plural } from "../format";
import { type Poll, refresh } from "../poll";
import { link } from "../route";
import { type Column, Table } from "../table";
import type { Move } from "../types";
import { Badge, Section, type Tone } from "../ui";

export const movePath = (m: { vhost: string; name: string }): string => at`moves/${m.vhost}/${m.name}`;

/** leftBehind describes the messages that a move did not move or count. Each sentence starts with a blank. */
export const leftBehind = (m: Move): string =>
  (m.without_queue > 0 ? ` ${plural(m.without_queue, "message")} had no queue to go to and stayed.` : "") +
  (m.refused > 0 ? ` ${plural(m.refused, "message")} did not fit and stayed.` : "") +
  (m.full ?? []).map((full) => ` The queue ${full.queue} has no room (${full.limit}).`).join("") +
  (m.interrupted ? " The move was interrupted on the way, so it may have moved more." : "");

/** Request is a button that sends one request, and reports the outcome in a notification. */
export function Request({
  text,
  label,
  send,
  said,
}: {
  text: string;
  label: string;
  send: () => Promise<unknown>;
  said: string; // the notification shown on success
}) {
  const { tell } = useApp();
  const click = () =>
    send()
      .then(
        () => tell(said),
        (e: Error) => tell(`${label}: ${e.message}`, true),
      )
      .finally(refresh);
  return (
    <Button class="link" aria-label={label} onClick={click}>
      {text}
    </Button>
  );
}

export const StopMove = ({ move }: { move: Pick<Move, "vhost" | "name" | "queue"> }) => (
  <Request
    text="Stop"
    label={`Stop the move from ${move.queue}`}
    send={() => call("DELETE", movePath(move))}
    said="The move stops. The remaining messages stay in their queue."
  />
);

const tones: Record<Move["state"], Tone> = {
  running: "good",
  stopping: "warn",
  finished: "plain",
  stopped: "plain",
  failed: "bad",
};

const columns: Column<Move>[] = [
  {
    title: "Move",
    cell: (m) => (
      <span class="stack">
        <span>
          <a href={link(["queues", m.vhost, m.queue])}>{m.queue}</a> →{" "}
          {m.to ? <a href={link(["queues", m.vhost, m.to])}>{m.to}</a> : "the original queues"}
          {m.vhost !== "/" && <span class="muted"> in {m.vhost}</span>}
        </span>
        {m.match && <span class="muted">only messages with “{m.match}”</span>}
      </span>
    ),
  },
  {
    title: "State",
    cell: (m) => (
      <span class="stack">
        <Badge tone={m.waiting || m.refused > 0 ? "warn" : tones[m.state]}>{m.waiting ? "waiting" : m.state}</Badge>
        <span>
          {plural(m.moved, "message")} moved.{leftBehind(m)}
          {m.stopped_by && ` Stopped by ${m.stopped_by}.`}
        </span>
        {(m.error || m.waiting) && <span class="failure">{m.error || m.waiting}</span>}
      </span>
    ),
  },
  { title: "User", wide: true, cell: (m) => m.owner },
  { title: "Started", wide: true, cell: (m) => moment(m.started) },
];

/** Moves lists running and recent moves, the running ones first. It shows nothing if there are none. */
export function Moves({
  poll,
  title = "Moves",
  only = () => true,
}: {
  poll: Poll<Move[]>;
  title?: string;
  only?: (m: Move) => boolean;
}) {
  const rows = (poll.data ?? [])
    .filter(only)
    .reverse()
    .sort((a, b) => Number(!!a.ended) - Number(!!b.ended));
  if (rows.length === 0) return null;
  const actions: Column<Move> = {
    title: "Actions",
    number: true,
    cell: (m) => m.state === "running" && <StopMove move={m} />,
  };
  return (
    <Section title={title}>
      <Table
        label={title}
        columns={rows.some((m) => !m.ended) ? [...columns, actions] : columns}
        rows={rows}
        rowKey={movePath}
      />
    </Section>
  );
}
