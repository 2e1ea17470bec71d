import { useEffect, useRef, useState } from "preact/hooks";
import { at, call, Failure } from "../api";
import { useApp } from "../app";
import { age, count, exchangeName, moment, plural, size } from "../format";
import { indent } from "../json";
import type { Browsed, Message, Moved, Queue, Table } from "../types";
import { Arguments, Badge, Choice, Dialog, Empty, Failed, Field, List, Section, useAction } from "../ui";

/** Messages shows a queue's messages without consuming them. */
export function Messages({ queue }: { queue: Queue }) {
  const { rights } = useApp();
  const [match, setMatch] = useState("");
  const [found, set] = useState<{ messages: Message[]; looked: number; next: string | null; match: string }>();
  const [selected, select] = useState<Set<string>>(new Set());
  const [moving, move] = useState(false);
  const { busy, failure, run } = useAction();
  const path = at`queues/${queue.vhost}/${queue.name}/messages`;

  const load = (anew: boolean) =>
    run(async () => {
      const before = anew ? undefined : found;
      const text = before?.match ?? match;
      const query = new URLSearchParams({ count: "50", truncate: "20000", match: text, after: before?.next ?? "" });
      const page = await call<Browsed>("GET", `${path}?${query}`);
      set({
        messages: [...(before?.messages ?? []), ...page.messages],
        looked: (before?.looked ?? 0) + page.looked_at,
        next: page.next,
        match: text,
      });
      if (anew) select(new Set());
    });

  return (
    <Section
      title="Messages"
      actions={
        <form
          class="bar"
          onSubmit={(e) => {
            e.preventDefault();
            load(true);
          }}
        >
          <input
            type="search"
            placeholder="Search messages"
            aria-label="Text in messages"
            value={match}
            onInput={(e) => setMatch(e.currentTarget.value)}
          />
          <button type="submit" disabled={busy}>
            {found ? "Look again" : "Look at messages"}
          </button>
          {rights.may("write", queue.vhost, "amq.default") && queue.messages_ready > 0 && (
            <button type="button" onClick={() => move(true)}>
              Retry or move…
            </button>
          )}
        </form>
      }
    >
      <Failed why={failure} />
      {!found && !failure && (
        <Empty
          title={queue.messages > 0 ? `${plural(queue.messages, "message")} in this queue.` : "This queue is empty."}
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
                key={m.id}
                message={m}
                whole={async () => {
                  // Fetch this message as the first one after the previous id.
                  const query = new URLSearchParams({
                    count: "1",
                    truncate: String(2 ** 21),
                    after: String(BigInt(m.id) - 1n),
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
                  ? `None of ${plural(found.looked, "message")} has “${found.match}”.`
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
              <button type="button" disabled={busy} onClick={() => load(false)}>
                {found.match ? "Search on" : "Show more"}
              </button>
            )}
          </div>
        </>
      )}
      {moving && (
        <Move
          queue={queue}
          ids={[...selected]}
          dead={
            !found || found.messages.length === 0 || found.messages.some((m) => deathOf(m.properties.headers) !== "")
          }
          match={match}
          close={() => {
            move(false);
            if (found) load(true);
          }}
        />
      )}
    </Section>
  );
}

function Row({
  place,
  message: m,
  selected,
  select,
  whole,
}: {
  place: number;
  message: Message;
  selected: boolean;
  select: (on: boolean) => void;
  whole: () => Promise<void>; // loads the complete body
}) {
  const [open, set] = useState(false);
  const { headers = {}, ...properties } = m.properties;
  const { "x-death": deaths, ...others } = headers;
  const death = deathOf(headers);
  return (
    <li class={selected ? "selected" : undefined}>
      <div class="line">
        <input
          type="checkbox"
          aria-label={`Select message ${place}`}
          checked={selected}
          disabled={m.state !== "ready"}
          onChange={(e) => select(e.currentTarget.checked)}
        />
        <button type="button" class="message" aria-expanded={open} onClick={() => set(!open)}>
          <span class="key">{m.routing_key || <span class="muted">no key</span>}</span>
          <span class="excerpt">{m.payload_encoding === "string" ? m.payload.slice(0, 200) : "binary"}</span>
          <span class="muted">
            {size(m.payload_bytes)}
            {m.age !== null && ` · ${age(m.age)} old`}
          </span>
          {death && <Badge>{death}</Badge>}
          {m.state !== "ready" && <Badge>with a consumer</Badge>}
          {m.redelivered && <Badge tone="warn">redelivered</Badge>}
        </button>
      </div>
      {open && (
        <div class="detail">
          <Body message={m} whole={whole} />
          <List
            items={[
              ["Exchange", exchangeName(m.exchange)],
              ["Routing key", m.routing_key],
              ["Requeued", m.delivery_count > 0 && plural(m.delivery_count, "time")],
              ["Properties", <Arguments key="p" table={properties} />],
              ["Headers", <Arguments key="h" table={others} />],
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
          <button key={v} type="button" aria-pressed={v === view} onClick={() => look(v)}>
            {v}
          </button>
        ))}
      </fieldset>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users need the focus to scroll. */}
      <pre tabIndex={0}>{text || <span class="muted">empty</span>}</pre>
      {failure && <small class="failure">{failure}</small>}
      {shown < m.payload_bytes && (
        <small class="muted">
          The first {size(shown)} of {size(m.payload_bytes)}{" "}
          {shown < 2 ** 20 && (
            <button type="button" class="link" disabled={busy} onClick={() => run(whole)}>
              Show {m.payload_bytes <= 2 ** 21 ? "all" : "more"}
            </button>
          )}
        </small>
      )}
    </div>
  );
}

/** Move moves messages to other queues in batches, until all are moved or the user stops it. */
function Move({
  queue,
  ids,
  match,
  dead,
  close,
}: {
  queue: Queue;
  ids: string[];
  match: string;
  dead: boolean; // the queue is known to hold dead letters
  close: () => void;
}) {
  const [which, setWhich] = useState(ids.length > 0 ? "selected" : match ? "match" : "all");
  const [where, setWhere] = useState(dead ? "back" : "queue");
  const [to, setTo] = useState("");
  const [done, setDone] = useState<{ moved: number; stay: number; full: number; ended: boolean }>();
  const [waiting, wait] = useState("");
  const { busy, failure, run } = useAction();
  const stopped = useRef(false);
  useEffect(() => {
    stopped.current = false;
    return () => {
      stopped.current = true;
    };
  }, []);
  const path = `${at`queues/${queue.vhost}/${queue.name}/messages`}/${where === "back" ? "retry" : "move"}`;
  /** patiently retries while the queue has no leader or the broker does not respond. */
  const patiently = async (ask: () => Promise<Moved>): Promise<Moved> => {
    for (let tries = 0; ; tries++) {
      try {
        return await ask();
      } catch (e) {
        const mayPass = e instanceof Failure && (e.status === 0 || e.status === 503);
        if (!mayPass || tries === 30 || stopped.current) throw e;
        wait(e.message);
        await new Promise((next) => setTimeout(next, 1000));
      } finally {
        if (tries > 0) wait("");
      }
    }
  };
  const go = () =>
    run(async () => {
      stopped.current = false;
      const sum = { moved: 0, stay: 0, full: 0, ended: false };
      const request: Record<string, unknown> = { to: where === "back" ? "" : to };
      if (which === "selected") request.ids = ids;
      if (which === "match") request.match = match;
      for (let next: string | null = "0"; next !== null && !stopped.current; ) {
        const after: string = next;
        const part: Moved = await patiently(() => call<Moved>("POST", path, { ...request, after }));
        sum.moved += part.moved;
        sum.stay += part.without_queue;
        sum.full += part.refused;
        request.until = part.until;
        next = part.next;
        setDone({ ...sum, ended: next === null });
      }
    });
  return (
    <Dialog title="Move messages to another queue" close={close} busy={busy}>
      <form
        onSubmit={(e) => {
          e.preventDefault();
          go();
        }}
      >
        <Choice
          label="Messages to move"
          value={which}
          set={setWhich}
          options={[
            ...(ids.length > 0
              ? [["selected", `The selected ${plural(ids.length, "message")}`] as [string, string]]
              : []),
            ...(match ? [["match", `Those with “${match}”`] as [string, string]] : []),
            ["all", `All that are ready (${count(queue.messages_ready)})`],
          ]}
        />
        <Choice
          label="Target"
          value={where}
          set={setWhere}
          options={[
            ["back", "Back to the queue that last dead-lettered each message"],
            ["queue", "To one queue"],
          ]}
        />
        {where === "queue" && <Field label="Queue" value={to} set={setTo} required />}
        <p class="muted">
          No message is lost or duplicated, even after a failure. Messages without a target queue stay here.
        </p>
        {done && (
          <p role="status">
            <b>
              {which === "selected" && done.ended && done.moved < ids.length
                ? `${count(done.moved)} of ${plural(ids.length, "message")}`
                : plural(done.moved, "message")}{" "}
              moved{where === "queue" && ` to ${to}`}.
            </b>
            {done.stay > 0 && ` ${plural(done.stay, "message")} had no queue to go to and stayed.`}
            {done.full > 0 && ` ${plural(done.full, "message")} did not fit into a full queue.`}
            {done.ended && " That was all."}
            {!done.ended && !busy && " Stopped: the remaining messages were not moved."}
          </p>
        )}
        {waiting && busy && <p role="status">Waiting: {waiting}</p>}
        <Failed why={failure} />
        <footer>
          <button type="button" disabled={busy} onClick={close}>
            {done ? "Close" : "Cancel"}
          </button>
          {busy ? (
            <button
              type="button"
              class="danger"
              onClick={() => {
                stopped.current = true;
              }}
            >
              Stop
            </button>
          ) : (
            <button type="submit" class="main">
              {where === "back" ? "Retry" : "Move"}
            </button>
          )}
        </footer>
      </form>
    </Dialog>
  );
}
