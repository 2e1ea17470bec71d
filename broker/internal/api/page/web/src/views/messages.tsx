import { useEffect, useRef, useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Button, Search } from "../controls";
import { Dialog, Failed, Form, useAction } from "../form";
import { age, count, exchangeName, moment, plural, size, until } from "../format";
import { indent } from "../json";
import { refresh, useActions } from "../poll";
import type { Browsed, Message, Queue, Table } from "../types";
import { Arguments, Badge, Empty, List, Section } from "../ui";
import { MoveDialog } from "./move";

interface MessagesProps {
  queue: Queue;
  eager: boolean;
  /** retry opens the dialog for a retry at once. */
  retry: boolean;
  /** delayed shows the messages that wait for their time or for a retry, instead of the others. */
  delayed?: boolean;
}

/** searchRounds bounds the requests of one search, because the queue's leader reads each message. */
const searchRounds = 10;

/** browse returns the next messages. The broker reads only a part of a queue at once, so a search may have to go on. */
async function browse(path: string, query: URLSearchParams): Promise<Browsed> {
  let looked = 0;
  let tag: string | undefined;
  for (let round = 1; ; round++) {
    const page = await call<Browsed>("GET", `${path}?${query}`);
    looked += page.looked_at;
    if (round === 1) tag = page.queue_tag;
    const ends = page.messages.length > 0 || round === searchRounds;
    if (ends || !page.next) return { ...page, looked_at: looked, queue_tag: tag };
    query.set("after", page.next);
  }
}

/** Messages shows a queue's messages without consuming them. If eager, it loads them at once and opens the first. */
export function Messages({ queue, eager, retry, delayed }: MessagesProps) {
  const { rights } = useApp();
  const [match, setMatch] = useState("");
  const stream = queue.type === "stream";
  const [offset, setOffset] = useState("");
  const [since, setSince] = useState("");
  const [found, set] = useState<{
    messages: Message[];
    looked: number;
    next: string | null;
    match: string;
    tag?: string;
    actions: number; // at the time of the first request
  }>();
  const actions = useActions();
  const [selected, select] = useState<Set<string>>(new Set());
  const [moving, move] = useState(retry && !stream && rights.may("write", queue.vhost, "amq.default"));
  const [deleting, remove] = useState(false);
  const [ending, end] = useState<Ending>();
  const { busy, failure, run } = useAction();
  const path = at`queues/${queue.vhost}/${queue.name}/${delayed ? "delayed" : "messages"}`;

  const load = (anew: boolean, text = found?.match ?? match) =>
    run(async () => {
      const before = anew ? undefined : found;
      const query = new URLSearchParams({ count: "50", truncate: "20000", match: text, after: before?.next ?? "" });
      if (!before && offset) query.set("offset", offset);
      if (!before && since) query.set("since", String(Math.max(new Date(since).getTime(), 0)));
      const page = await browse(path, query);
      set({
        messages: [...(before?.messages ?? []), ...page.messages],
        looked: (before?.looked ?? 0) + page.looked_at,
        next: page.next,
        match: text,
        tag: before ? before.tag : page.queue_tag, // Ids from before a change of the tag must stay refused.
        actions: before?.actions ?? actions,
      });
      if (anew) select(new Set());
    });
  // Loading clears the selection, so it waits while a dialog is about to act on that.
  const isOutdated = !!found && found.actions !== actions && !moving && !deleting && !ending;
  useEffect(() => {
    if (isOutdated) load(true);
  }, [isOutdated, actions]);
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    if (eager) form.current?.requestSubmit();
  }, [eager]);
  const arrived = eager && found !== undefined;
  useEffect(() => {
    if (arrived) form.current?.closest("section")?.scrollIntoView({ block: "nearest" });
  }, [arrived]);

  if (delayed && !found && !ending && !queue.messages_delayed) return null;
  return (
    <Section
      title={delayed ? "Delayed messages" : "Messages"}
      actions={
        <form
          ref={form}
          class="bar"
          onSubmit={(e) => {
            e.preventDefault();
            load(true, match);
          }}
        >
          <Search
            placeholder="Search messages"
            aria-label={delayed ? "Text in delayed messages" : "Text in messages"}
            value={match}
            set={setMatch}
          />
          {stream && (
            <>
              <input
                type="number"
                min={0}
                placeholder="From offset"
                aria-label="From offset"
                value={offset}
                onInput={(e) => setOffset(e.currentTarget.value)}
              />
              <input
                type="datetime-local"
                step={1}
                title="From time"
                aria-label="From time"
                value={since}
                onInput={(e) => setSince(e.currentTarget.value)}
              />
            </>
          )}
          <button type="submit" disabled={busy}>
            {found ? "Look again" : delayed ? "Look at delayed messages" : "Look at messages"}
          </button>
          {delayed &&
            (["Release", "Cancel"] as const).map((verb) => (
              <Button key={verb} onClick={() => end(verb)}>
                {verb}…
              </Button>
            ))}
          {!delayed && !stream && rights.may("write", queue.vhost, "amq.default") && queue.messages_ready > 0 && (
            <Button onClick={() => move(true)}>Retry or move…</Button>
          )}
          {!delayed && !stream && found?.tag && (
            <Button class="danger" disabled={selected.size === 0} onClick={() => remove(true)}>
              Delete selected…
            </Button>
          )}
        </form>
      }
    >
      <Failed why={failure} />
      {delayed && queue.next_delayed_at && (
        <p class="muted">
          {plural(queue.messages_delayed, "delayed message")}; the next is due {until(queue.next_delayed_at)}.
        </p>
      )}
      {!delayed && !found && !failure && (
        <Empty
          title={queue.messages !== 0 ? `${plural(queue.messages, "message")} in this queue.` : "This queue is empty."}
        >
          {queue.messages > 0 && "Looking at them delivers none: they stay as they are, and in their order."}
        </Empty>
      )}
      {found && (
        <>
          <ol class="messages">
            {found.messages.map((m, i) => (
              <Row
                place={i + 1}
                opened={eager && i === 0}
                key={m.id}
                message={withText(m)}
                whole={async () => {
                  // Fetch this message as the first one after the previous id.
                  const query = new URLSearchParams({
                    count: "1",
                    truncate: String(2 ** 21),
                    after: m.id.replace(/\d+$/, (n) => String(BigInt(n) - 1n)),
                  });
                  const [all] = (await call<Browsed>("GET", `${path}?${query}`)).messages;
                  if (all?.id !== m.id) throw new Error("The message is not in the queue any more.");
                  set((now) => now && { ...now, messages: now.messages.map((one) => (one.id === m.id ? all : one)) });
                }}
                selected={selected.has(m.id)}
                select={(on) => {
                  const next = new Set(selected);
                  on ? next.add(m.id) : next.delete(m.id);
                  select(next);
                }}
              />
            ))}
          </ol>
          {found.messages.length === 0 && (
            <Empty
              title={
                found.match
                  ? `None of ${found.next ? "the first " : ""}${plural(found.looked, "message")} has “${found.match}”.`
                  : delayed
                    ? "No message is delayed."
                    : queue.messages_delayed > 0
                      ? "No message is due yet."
                      : stream && queue.messages > 0
                        ? "The stream has no message from there on."
                        : queue.messages > 0
                          ? "The queue was empty when you looked. Look again."
                          : "This queue is empty."
              }
            />
          )}
          <div class="bar">
            <span class="muted">
              {plural(found.messages.length, "message")}
              {found.match && ` of ${count(found.looked)} that were searched`}
            </span>
            {found.next && (
              <Button disabled={busy} onClick={() => load(false)}>
                {found.match ? "Search on" : "Show more"}
              </Button>
            )}
          </div>
        </>
      )}
      {ending && (
        <EndDelays
          verb={ending}
          queue={queue}
          path={path}
          ids={[...selected]}
          match={match}
          close={() => end(undefined)}
        />
      )}
      {deleting && <DeleteMessages path={path} ids={[...selected]} tag={found?.tag} close={() => remove(false)} />}
      {moving && (
        <MoveDialog
          queue={queue}
          selection={{ ids: [...selected], tag: found?.tag }}
          dead={
            !found || found.messages.length === 0 || found.messages.some((m) => deathOf(m.properties.headers) !== "")
          }
          match={match}
          close={() => {
            move(false);
            refresh();
          }}
        />
      )}
    </Section>
  );
}

function DeleteMessages(props: { path: string; ids: string[]; tag?: string; close: () => void }) {
  const { path, ids, tag, close } = props;
  const { tell } = useApp();
  const action = async () => {
    const { messages: n } = await call<{ messages: number }>("POST", `${path}/delete`, { ids, queue_tag: tag });
    const rest = n < ids.length ? ` of ${count(ids.length)}. The rest is with consumers, or has left the queue` : "";
    tell(`Deleted ${plural(n, "message")}${rest}.`, !!rest);
  };
  return (
    <Dialog title={`Delete ${plural(ids.length, "message")}?`} close={close}>
      <Form submit="Delete" danger action={action} close={close}>
        <p>Deleted messages are gone for good, and are not dead-lettered.</p>
      </Form>
    </Dialog>
  );
}

type Ending = "Release" | "Cancel";

/** EndDelays releases or cancels the selected delayed messages, or else all that have the text. */
function EndDelays(props: {
  verb: Ending;
  queue: Queue;
  path: string;
  ids: string[];
  match: string;
  close: () => void;
}) {
  const { verb, queue, path, ids, match, close } = props;
  const { tell } = useApp();
  const cancel = verb === "Cancel";
  const delayed = plural(queue.messages_delayed, "delayed message");
  const all = match ? `Of the ${delayed}, all with “${match}”` : `This queue's ${delayed}`;
  const action = async () => {
    if (cancel && ids.length === 0) {
      const now = await call<Queue>("GET", at`queues/${queue.vhost}/${queue.name}`);
      if (now.messages_delayed > queue.messages_delayed * 1.1) {
        throw new Error("Nothing was deleted, because more messages are delayed now. Check them, and confirm again.");
      }
    }
    const selection = ids.length > 0 ? { ids } : match ? { match } : { all: true };
    let total = 0;
    for (let from: object | undefined = {}; from; ) {
      const part: { messages: number; next: string | null; until: string; full?: string } = await call(
        "POST",
        `${path}/${verb.toLowerCase()}`,
        { ...selection, ...from },
      );
      total += part.messages;
      if (part.full) {
        throw new Error(`Released ${plural(total, "message")}. The others stay delayed: the queue has ${part.full}.`);
      }
      from = part.next ? { after: part.next, until: part.until } : undefined;
    }
    tell(`${cancel ? "Cancelled" : "Released"} ${plural(total, "message")}.`);
  };
  return (
    <Dialog title={`${cancel ? "Delete" : "Release"} delayed messages?`} close={close}>
      <Form submit={cancel ? "Delete them" : "Release them"} danger={cancel} action={action} close={close}>
        <p>
          {ids.length > 0 ? plural(ids.length, "selected message") : all}{" "}
          {cancel ? "will be deleted permanently." : "will become ready now, if the queue has room."}
        </p>
      </Form>
    </Dialog>
  );
}

function Row({
  place,
  opened,
  message: m,
  selected,
  select,
  whole,
}: {
  place: number;
  opened: boolean; // at first
  message: Message;
  selected: boolean;
  select: (on: boolean) => void;
  whole: () => Promise<void>; // loads the complete body
}) {
  const [open, set] = useState(opened);
  const { headers = {}, ...properties } = m.properties;
  const { "x-death": deaths, ...others } = headers;
  const death = deathOf(headers);
  return (
    <li class={selected ? "selected" : undefined}>
      <div class="line">
        {m.offset === undefined && (
          <input
            type="checkbox"
            aria-label={`Select message ${place}`}
            checked={selected}
            disabled={m.state === "unacknowledged"}
            onChange={(e) => select(e.currentTarget.checked)}
          />
        )}
        <Button class="message" aria-expanded={open} onClick={() => set(!open)}>
          {m.offset !== undefined && <Badge>offset {m.offset}</Badge>}
          <span class="key">{m.routing_key || <span class="muted">no key</span>}</span>
          <span class="excerpt">{m.payload_encoding === "string" ? m.payload.slice(0, 200) : "binary"}</span>
          <span class="muted">
            {size(m.payload_bytes)}
            {m.stored_at ? ` · ${moment(m.stored_at)}` : m.age !== null && ` · ${age(m.age)} old`}
          </span>
          {death && <Badge>{death}</Badge>}
          {m.state === "unacknowledged" && <Badge>with a consumer</Badge>}
          {m.due_at && <Badge>due {until(m.due_at)}</Badge>}
          {m.redelivered && <Badge tone="warn">redelivered</Badge>}
        </Button>
      </div>
      {open && (
        <div class="detail">
          <Body message={m} whole={whole} />
          <List
            items={[
              ["Exchange", exchangeName(m.exchange)],
              ["Routing key", m.routing_key],
              ["Due", !!m.due_at && moment(m.due_at)],
              ["Requeued", m.delivery_count > 0 && plural(m.delivery_count, "time")],
              ["Properties", <Arguments key="p" table={properties} />],
              ["Headers", <Arguments key="h" table={others} types={m.property_types?.headers} />],
              ["Deaths", Array.isArray(deaths) && <Deaths list={deaths} />],
            ]}
          />
        </div>
      )}
    </li>
  );
}

interface Death {
  queue?: string;
  reason?: string;
  count?: number;
  time?: number;
  exchange?: string;
  "routing-keys"?: string[];
}

/** Deaths shows the entries of x-death, newest first. */
function Deaths({ list }: { list: Death[] }) {
  return (
    <ul class="arguments">
      {list.map((d) => (
        <li key={`${d.queue} ${d.reason}`}>
          {reasonOf(d)} <b>{d.queue}</b>
          {(d.count ?? 1) > 1 && `, ${count(d.count ?? 1)} times`}
          <span class="muted">
            {d.time ? `, first at ${moment(d.time * 1000)}` : ""}
            {d["routing-keys"] &&
              `, published to ${exchangeName(d.exchange ?? "")} with ${d["routing-keys"].join(", ")}`}
          </span>
        </li>
      ))}
    </ul>
  );
}

const deaths: Record<string, string> = {
  rejected: "rejected in",
  expired: "expired in",
  maxlen: "too many in",
  delivery_limit: "delivered too often in",
};

/** deathOf returns why and from which queue a message was last dead-lettered. */
export function deathOf(headers: Table | undefined): string {
  const [last] = Array.isArray(headers?.["x-death"]) ? headers["x-death"] : [];
  if (typeof last?.queue !== "string") return "";
  return `${reasonOf(last)} ${last.queue}`;
}

const reasonOf = (d: Death) => deaths[d.reason ?? ""] ?? `${d.reason} in`;

const views = ["Text", "JSON", "Hex"] as const;
type View = (typeof views)[number];

/** bytesOf returns the loaded bytes of a body. */
export function bytesOf(m: Pick<Message, "payload" | "payload_encoding">): Uint8Array {
  if (m.payload_encoding === "string") return new TextEncoder().encode(m.payload);
  return Uint8Array.from(atob(m.payload), (c) => c.charCodeAt(0));
}

/** stringStarts says where the text begins in an amqp-value section with a short or a long string. Its length precedes it. */
const stringStarts: Record<string, number> = { "0,83,119,161": 5, "0,83,119,177": 8 };

/** withText unwraps a body of AMQP 1.0 that is one string, as JMS sends its text. The API gives the encoded section. */
function withText(m: Message): Message {
  if (m.properties.type !== "amqp-1.0") return m;
  const bytes = bytesOf(m);
  const start = stringStarts[bytes.subarray(0, 4).join()];
  if (!start) return m;
  const length = bytes.subarray(4, start).reduce((sum, b) => sum * 256 + b, 0);
  const payload = new TextDecoder().decode(bytes.subarray(start, start + length));
  return { ...m, payload, payload_encoding: "string", payload_bytes: length };
}

/** hex prints bytes in lines of sixteen. */
export function hex(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let i = 0; i < bytes.length; i += 16) {
    const part = [...bytes.subarray(i, i + 16)];
    const text = part.map((b) => (b >= 32 && b < 127 ? String.fromCharCode(b) : ".")).join("");
    const digits = part.map((b) => b.toString(16).padStart(2, "0")).join(" ");
    lines.push(`${i.toString(16).padStart(6, "0")}  ${digits.padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

const parsed = (m: Message) => (m.payload_encoding === "string" ? indent(m.payload) : undefined);

function Body({ message: m, whole }: { message: Message; whole: () => Promise<void> }) {
  const { busy, failure, run } = useAction();
  const json = parsed(m);
  const possible = views.filter((v) =>
    v === "Text" ? m.payload_encoding === "string" : v === "Hex" || json !== undefined,
  );
  const [view, look] = useState<View>(json !== undefined ? "JSON" : (possible[0] ?? "Hex"));
  const text = view === "JSON" ? json : view === "Text" ? m.payload : hex(bytesOf(m));
  const shown = bytesOf(m).length;
  return (
    <div class="body">
      <fieldset class="segments" aria-label="Show the body as">
        {possible.map((v) => (
          <Button key={v} aria-pressed={v === view} onClick={() => look(v)}>
            {v}
          </Button>
        ))}
      </fieldset>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users need the focus to scroll. */}
      <pre tabIndex={0}>{text || <span class="muted">empty</span>}</pre>
      {failure && <small class="failure">{failure}</small>}
      {shown < m.payload_bytes && (
        <small class="muted">
          The first {size(shown)} of {size(m.payload_bytes)}{" "}
          {shown < 2 ** 20 && (
            <Button class="link" disabled={busy} onClick={() => run(whole)}>
              Show {m.payload_bytes <= 2 ** 21 ? "all" : "more"}
            </Button>
          )}
        </small>
      )}
    </div>
  );
}
