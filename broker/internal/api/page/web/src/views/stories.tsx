// One trace: the search, and the stories of its messages.

import { useEffect, useState } from "preact/hooks";
import { call, Failure, look } from "../api";
import { useApp } from "../app";
import { Button } from "../controls";
import { Check, Choice, Failed, Field } from "../form";
import { count, moment, plural, size } from "../format";
import { usePoll } from "../poll";
import { amend, link, type Route } from "../route";
import { Arguments, Badge, Empty, Loaded, type Tone } from "../ui";
import {
  FilterFields,
  recorded,
  StopTrace,
  type Trace,
  TraceState,
  type Typed,
  tracePath,
  withHeaderSplit,
} from "./traces";

interface Step {
  position: number;
  time: string;
  broker: string;
  kind: string;
  reason?: string;
  queue?: string;
  text: string;
}

type Gap = { time?: string; text: string };

interface Story {
  correlation_id?: string;
  trace_id?: string;
  gaps?: Gap[];
  exchange: string;
  message_id: string;
  routing_key: string;
  size: number;
  headers?: Record<string, string>;
  payload?: string;
  payload_encoding?: string;
  steps: Step[];
  notes?: string[];
}

interface Found {
  stories: Story[];
  before: number | null;
  running: boolean;
  steps: number;
  bytes: number;
  removed: number;
  gaps: Gap[];
}

const kinds: Record<string, [string, Tone]> = {
  published: ["Published", "plain"],
  unroutable: ["Matched no binding", "bad"],
  refused: ["Refused", "bad"],
  delivered: ["Delivered", "plain"],
  acked: ["Acked", "good"],
  requeued: ["Requeued", "warn"],
  rejected: ["Rejected", "warn"],
  dead_lettered: ["Dead-lettered", "warn"],
  withheld: ["Withheld", "warn"],
  moved: ["Moved", "plain"],
  discarded: ["Discarded", "bad"],
};

const exact = new Intl.DateTimeFormat(undefined, {
  month: "short",
  day: "numeric",
  hour: "numeric",
  minute: "2-digit",
  second: "2-digit",
  fractionalSecondDigits: 3,
});

/** Cause links to the view that explains why a message has ended in this step. */
function Cause({ vhost, exchange, step }: { vhost: string; exchange: string; step: Step }) {
  if (step.kind === "unroutable" && exchange)
    return <a href={link(["exchanges", vhost, exchange])}>See the bindings</a>;
  const event = { purged: "purged", queue_deleted: "queue.deleted" }[step.reason ?? ""];
  return event ? <a href={link(["events"], { vhost, name: step.queue, search: event })}>See who did that</a> : null;
}

const Gaps = ({ gaps = [] }: { gaps?: Gap[] | undefined }) => (
  <>
    {gaps.map((gap) => (
      <p key={gap.time + gap.text} class="notice">
        <b>Gap{gap.time && ` before ${moment(gap.time)}`}:</b> {gap.text}
      </p>
    ))}
  </>
);

const Told = ({ vhost, story: s }: { vhost: string; story: Story }) => (
  <article class="card story">
    <header>
      <h2>{s.message_id || "A message without an id"}</h2>
      <span class="muted">
        {s.routing_key && (
          <>
            <code>{s.routing_key}</code> ·{" "}
          </>
        )}
        {size(s.size)}
        {s.correlation_id && ` · correlation id ${s.correlation_id}`}
        {s.trace_id && ` · trace id ${s.trace_id}`}
      </span>
    </header>
    <ol>
      {s.steps.map((step) => (
        <li key={step.position}>
          <span class="when muted">
            {exact.format(new Date(step.time))} {step.broker}
          </span>
          <span class="kind">
            <Badge tone={kinds[step.kind]?.[1]}>{kinds[step.kind]?.[0] ?? step.kind}</Badge>
          </span>
          <span class="sentence">
            {step.text} <Cause vhost={vhost} exchange={s.exchange} step={step} />
          </span>
        </li>
      ))}
    </ol>
    <Gaps gaps={s.gaps} />
    {s.notes && <p>{s.notes.join(" ")}</p>}
    {(s.headers || s.payload) && (
      <details class="body">
        <summary>
          {s.payload ? "Headers and body" : "Headers"}
          {s.payload_encoding === "base64" && " (in base64)"}
        </summary>
        <Arguments table={s.headers} none="no headers" />
        {s.payload && <pre>{s.payload}</pre>}
      </details>
    )}
  </article>
);

/** useSearch searches once for each round, because that may read the whole trace. It repeats only to follow. */
function useSearch(path: string, follows: boolean, round: number) {
  const [state, set] = useState<{ found?: Found; failure?: string }>({});
  useEffect(() => {
    const ending = new AbortController();
    let timer = 0;
    const ask = async () => {
      let goesOn = follows;
      try {
        if (!follows || !document.hidden) {
          const found = (await look<Found>(path, ending.signal)).data;
          goesOn &&= found.running;
          if (!ending.signal.aborted) set({ found });
        }
      } catch (e) {
        if (e instanceof Failure && e.status === 404) goesOn = false;
        if (!ending.signal.aborted) set((before) => ({ ...before, failure: (e as Error).message }));
      }
      if (goesOn && !ending.signal.aborted) timer = window.setTimeout(ask, 1500);
    };
    set({});
    ask();
    return () => {
      ending.abort();
      clearTimeout(timer);
    };
  }, [path, follows, round]);
  return state;
}

/** midnight returns the start of a local day, as the value of a field. */
function midnight(daysAgo: number): string {
  const now = new Date();
  return new Date(Date.UTC(now.getFullYear(), now.getMonth(), now.getDate() - daysAgo)).toISOString().slice(0, 16);
}

function Conditions({ given, search }: { given: Typed; search: (typed: Typed) => void }) {
  const [typed, type] = useState(given);
  const stored = JSON.stringify(given);
  useEffect(() => type(JSON.parse(stored)), [stored]); // The Back button changes the conditions too.
  const bound = (key: string) => ({ value: typed[key] ?? "", set: (v: string) => type({ ...typed, [key]: v }) });
  const options = Object.entries(kinds).map(([kind, [text]]): [string, string] => [kind, text]);
  return (
    <form
      class="bar end conditions"
      onSubmit={(e) => {
        e.preventDefault();
        search(typed);
      }}
    >
      <FilterFields typed={typed} set={type} />
      <Choice label="What happened" options={[["", "Anything"], ...options]} {...bound("step")} />
      <Field label="Queue" trims {...bound("queue")} />
      <Field label="From" type="datetime-local" {...bound("since")} />
      <Field label="Until" type="datetime-local" {...bound("until")} />
      <Button onClick={() => search({ ...typed, since: midnight(1), until: midnight(0) })}>Yesterday</Button>
      <button type="submit" class="main">
        Search
      </button>
    </form>
  );
}

const Results = ({
  vhost,
  found,
  follows,
  byQueue,
}: {
  vhost: string;
  found: Found;
  follows: boolean;
  byQueue: boolean;
}) => (
  <>
    {found.stories.map((story) => (
      <Told key={story.steps[0]?.position} vhost={vhost} story={story} />
    ))}
    {found.stories.length === 0 && found.before === null && (
      <Empty title={follows && found.running ? "Waiting for messages…" : "No message matches."}>
        You see only the steps in queues that you may read.
        {byQueue && " A trace records only 100 queues of a route. If the message went to more, search without a queue."}
      </Empty>
    )}
    {found.gaps.length > 0 && (
      <details open={found.stories.length === 0}>
        <summary>The trace has {plural(found.gaps.length, "gap")}, so it may lack whole messages.</summary>
        <Gaps gaps={found.gaps} />
      </details>
    )}
    <div class="bar">
      <span class="muted">
        The trace holds {plural(found.steps, "step")} in {size(found.bytes)}.
        {found.removed > 0 && ` Its limits have removed ${count(found.removed)} older ones.`}
      </span>
      {found.before !== null && (
        <Button onClick={() => amend({ before: String(found.before), follow: "false" }, true)}>Older messages</Button>
      )}
    </div>
  </>
);

const conditions = ["message_id", "header", "routing_key", "step", "queue", "since", "until"];
const milliseconds = (time?: string): string => (time ? String(new Date(time).getTime()) : "");

export function Stories({ route: { path: parts, query } }: { route: Route }) {
  const [, vhost = "", name = ""] = parts;
  const path = tracePath({ vhost, name });
  const poll = usePoll<Trace>(path);
  const { makesPolicies } = useApp().rights;
  const extending = query.has("live") && makesPolicies && poll.data?.running;
  useEffect(() => {
    if (!extending) return;
    const extend = () => call("POST", `${path}/extend`).catch(() => {}); // The view shows if the trace ends.
    extend();
    const timer = setInterval(extend, 20_000);
    return () => clearInterval(timer);
  }, [path, extending]);
  const given = Object.fromEntries(conditions.map((key) => [key, query.get(key) ?? ""]));
  const follows = (query.get("follow") ?? query.get("live")) === "true";
  const wanted = new URLSearchParams({
    ...withHeaderSplit(given),
    since: milliseconds(given.since),
    until: milliseconds(given.until),
    before: query.get("before") ?? "",
    any_id: "true",
    recent: String(follows),
  });
  const [round, setRound] = useState(0);
  const { found, failure } = useSearch(`${path}/stories?${wanted}`, follows, round);
  const search = (typed: Typed) => {
    const shown = location.hash;
    amend({ ...typed, before: "", follow: "false" }, true);
    if (location.hash === shown) setRound(round + 1);
  };
  return (
    <Loaded poll={poll}>
      {(trace) => (
        <>
          <div class="bar">
            <h1>
              <a href={link(["traces"])}>Traces</a> / {name}
            </h1>
            <span class="muted">{recorded(trace)}</span>
            {extending ? <Badge tone="good">recording while this view is open</Badge> : <TraceState trace={trace} />}
            {trace.running && (
              <div class="tools">
                <Check label="Follow" value={follows} set={(on) => amend({ follow: String(on), before: "" })} />
                {makesPolicies && <StopTrace trace={trace} />}
              </div>
            )}
          </div>
          <Conditions given={given} search={search} />
          <Failed why={failure ?? ""} />
          {found ? (
            <Results vhost={vhost} found={found} follows={follows} byQueue={!!query.get("queue")} />
          ) : (
            !failure && <p class="muted">Searching…</p>
          )}
        </>
      )}
    </Loaded>
  );
}
