// The readers of a stream, and how far behind each one is.
import { useState } from "preact/hooks";
import { at } from "../api";
import { Field } from "../form";
import { age, count } from "../format";
import { usePoll } from "../poll";
import { type Column, Pager, Table } from "../table";
import type { ChannelDetails, Page, Queue } from "../types";
import { Badge, Empty, Loaded, Section, type Tone } from "../ui";
import { ConnectionLink } from "./client";
import { useOffsetChanges } from "./offsets";
import { useLastPage } from "./paged";

interface Reader {
  name: string;
  state: "active" | "waiting" | "absent";
  offset: number | null;
  stored_offset: number | null;
  lag: number | null;
  lag_age: number | null;
  missed: number;
  retention_used: number | null;
  protocol?: string;
  consumer_tag?: string;
  channel_details?: ChannelDetails;
}

const none = <span class="muted">–</span>;

const states: Record<Reader["state"], { tone: Tone; title: string }> = {
  active: { tone: "good", title: "It may get messages" },
  waiting: { tone: "plain", title: "Another single active consumer has the turn" },
  absent: { tone: "warn", title: "An offset is stored under this name, but no active reader has the name" },
};

/** risky is the part of the retention from which the broker asks for attention. */
const risky = 0.8;

function retentionOf({ missed, retention_used: used }: Reader) {
  if (missed > 0) return <Badge tone="bad">missed {count(missed)}</Badge>;
  if (used === null) return none;
  return (
    <Badge tone={used >= risky ? "bad" : "plain"} title="At 100 %, retention removes the reader's next message">
      {Math.floor(used * 100)} %
    </Badge>
  );
}

function lagOf(r: Reader) {
  if (r.lag !== null) return count(r.lag);
  return r.state === "absent" ? <Badge tone="bad">beyond the end</Badge> : none;
}

const columns: Column<Reader>[] = [
  { title: "Reader", long: true, cell: (r) => r.name || r.consumer_tag || none },
  { title: "State", cell: (r) => <Badge {...states[r.state]}>{r.state}</Badge> },
  {
    title: "Connection",
    medium: true,
    cell: (r) => (r.channel_details ? <ConnectionLink of={r.channel_details} /> : none),
  },
  { title: "Protocol", wide: true, cell: (r) => (r.protocol ? <span class="unbroken">{r.protocol}</span> : none) },
  { title: "Offset", number: true, medium: true, cell: (r) => r.offset?.toString() ?? none },
  { title: "Stored", number: true, wide: true, cell: (r) => r.stored_offset?.toString() ?? none },
  { title: "Messages behind", number: true, cell: lagOf },
  {
    title: "Time behind",
    number: true,
    medium: true,
    cell: (r) => (r.lag && r.lag_age !== null ? age(r.lag_age) : none),
  },
  { title: "Retention used", number: true, cell: retentionOf },
];

const offsetsOf = ({ messages, first_offset: first = 0, next_offset: next = 0 }: Queue) =>
  messages > 0 ? `First offset ${first}, last offset ${next - 1}` : "The stream is empty";

export function Readers({ queue: q }: { queue: Queue }) {
  const [search, setSearch] = useState("");
  const [page, go] = useState(1);
  const readers = usePoll<Page<Reader>>(
    `${at`stream-readers/${q.vhost}/${q.name}?name=${search}`}&page=${page}&page_size=10`,
  );
  useLastPage(readers, go);
  const { actionsOf, cutButton, dialogs } = useOffsetChanges(q.vhost, q.name);
  const actions: Column<Reader> = { title: "Actions", number: true, cell: (r) => actionsOf(r.name) };
  return (
    <Section
      title="Readers"
      actions={
        <>
          <span class="muted">{offsetsOf(q)}</span>
          {cutButton}
        </>
      }
    >
      {(search || (readers.data?.page_count ?? 0) > 1) && (
        <Field label="Find a name" value={search} set={setSearch} trims />
      )}
      <Loaded poll={readers}>
        {({ items, page_count: pages }) =>
          items.length > 0 ? (
            <>
              <Table
                label="Readers"
                columns={[...columns, actions]}
                rows={items}
                rowKey={(r) => String(items.indexOf(r))}
              />
              <Pager page={page} pages={pages} go={go} />
            </>
          ) : (
            <Empty title={search ? "No reader has such a name." : "Nobody reads this stream."} />
          )
        }
      </Loaded>
      {dialogs}
    </Section>
  );
}
