// The list of traces, and the form that starts one.

import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Button } from "../controls";
import { Check, Choice, Dialog, Field, Form, NameField, useVhost } from "../form";
import { duration, moment, size } from "../format";
import { usePoll } from "../poll";
import { link, type Route } from "../route";
import { type Column, Table } from "../table";
import { Badge, Empty, Loaded } from "../ui";
import { type Removal, Remove } from "./listed";
import { Request } from "./moves";

export interface Trace {
  vhost: string;
  name: string;
  user: string;
  message_id?: string;
  header?: string;
  value?: string;
  routing_key?: string;
  bodies: boolean;
  spans?: boolean;
  keep_seconds: number;
  max_bytes: number;
  running: boolean;
  paused?: boolean;
  started: string;
  ends: string;
}

export const tracePath = (t: { vhost: string; name: string }): string => at`message-traces/${t.vhost}/${t.name}`;

/** recorded says which messages a trace records. */
export function recorded(t: Trace): string {
  const conditions = [
    t.message_id && `the id “${t.message_id}”`,
    t.header && `the header “${t.header}${t.value ? `=${t.value}` : ""}”`,
    t.routing_key && `a routing key like “${t.routing_key}”`,
  ].filter(Boolean);
  const which = conditions.length > 0 ? `Messages with ${conditions.join(" and ")}` : "All messages";
  return `${which}, ${t.bodies ? "with" : "without"} bodies${t.spans ? ", also as spans" : ""}`;
}

export const TraceState = ({ trace: t }: { trace: Trace }) => (
  <span>
    <Badge tone={t.running ? "good" : "plain"}>{t.running ? "recording" : "ended"}</Badge> from {moment(t.started)}{" "}
    until {moment(t.ends)} {t.paused && <Badge tone="warn">paused for disk space</Badge>}
  </span>
);

export const StopTrace = ({ trace }: { trace: Trace }) => (
  <Request
    text="Stop"
    label={`Stop the trace ${trace.name}`}
    send={() => call("POST", `${tracePath(trace)}/stop`)}
    said="The trace has stopped. You can still search it."
  />
);

/** Typed holds the input of a form, by the API's names. Its header has the form NAME=VALUE. */
export type Typed = Record<string, string>;

export function withHeaderSplit(typed: Typed): Typed {
  const [header = "", value = ""] = (typed.header ?? "").split(/=(.*)/s);
  return { ...typed, header, value };
}

export function FilterFields({ typed, set }: { typed: Typed; set: (typed: Typed) => void }) {
  const field = (key: string, label: string, placeholder: string) => (
    <Field
      label={label}
      placeholder={placeholder}
      trims
      value={typed[key] ?? ""}
      set={(v) => set({ ...typed, [key]: v })}
    />
  );
  return (
    <>
      {field("message_id", "Any id", "message, correlation or trace id; MQTT client id or topic")}
      {field("header", "Header", "name=value")}
      {field("routing_key", "Routing key", "order.#")}
    </>
  );
}

const days = (n: number): string => String(n * 86_400);
const times: [string, string][] = [
  ["600", "10 minutes"],
  ["3600", "1 hour"],
  [days(1), "1 day"],
  ...[2, 7, 30, 365].map((n): [string, string] => [days(n), `${n} days`]),
];
const sizes = [2 ** 26, 2 ** 30, 2 ** 32].map((n): [string, string] => [String(n), size(n)]);

// A live trace outlasts a minute, because a browser runs the timers of a hidden tab only that often.
const liveBounds = { for_seconds: 120, keep_seconds: 600, max_bytes: 2 ** 26 };

function NewTrace({ live, close }: { live: boolean; close: () => void }) {
  const vhosts = useApp().rights.permissions.map((p) => p.vhost);
  const [vhost, setVhost] = useVhost(vhosts);
  const [name, setName] = useState(live ? `live-${Math.random().toString(16).slice(2, 10)}` : "");
  const [typed, type] = useState<Typed>({});
  const [bodies, setBodies] = useState(false);
  const [spans, setSpans] = useState(false);
  const [bounds, setBounds] = useState(
    live ? liveBounds : { for_seconds: 3600, keep_seconds: Number(days(2)), max_bytes: 2 ** 30 },
  );
  const bound = (key: keyof typeof bounds, label: string, options: [string, string][]) => (
    <Choice
      label={label}
      options={options}
      value={String(bounds[key])}
      set={(v) => setBounds({ ...bounds, [key]: Number(v) })}
    />
  );
  const start = async () => {
    await call("PUT", tracePath({ vhost, name }), {
      ...withHeaderSplit(typed),
      any_id: true,
      ...bounds,
      bodies,
      spans,
    });
    location.hash = link(["traces", vhost, name], { live: live ? "true" : "" });
  };
  return (
    <Dialog title={live ? "Follow live" : "Keep a trace"} close={close}>
      <Form submit="Start the trace" action={start} close={close}>
        {!live && <NameField value={name} set={setName} />}
        {vhosts.length > 1 && (
          <Choice label="Virtual host" value={vhost} options={vhosts.map((v) => [v, v])} set={setVhost} />
        )}
        <FilterFields typed={typed} set={type} />
        <p class="muted">Without a condition, the trace records all messages. That slows a busy broker.</p>
        {!live && (
          <div class="pair">
            {bound("for_seconds", "Record for", times)}
            {bound("keep_seconds", "Keep steps for", times)}
            {bound("max_bytes", "Disk space", sizes)}
          </div>
        )}
        <p>
          <Check label="Record bodies too" value={bodies} set={setBodies} />
        </p>
        {!live && (
          <p>
            <Check label="Send the steps to OpenTelemetry" value={spans} set={setSpans} />
          </p>
        )}
      </Form>
    </Dialog>
  );
}

const columnsFor = (queue: string): Column<Trace>[] => [
  {
    title: "Trace",
    long: true,
    cell: (t) => (
      <>
        <a href={link(["traces", t.vhost, t.name], { queue })}>{t.name}</a>
        {t.vhost !== "/" && <span class="muted"> in {t.vhost}</span>}
      </>
    ),
  },
  { title: "Records", long: true, cell: recorded },
  { title: "State", long: true, cell: (t) => <TraceState trace={t} /> },
  { title: "Keeps", medium: true, cell: (t) => `${duration(t.keep_seconds * 1000)}, up to ${size(t.max_bytes)}` },
  { title: "User", wide: true, cell: (t) => t.user },
];

export function Traces({ route: { query } }: { route: Route }) {
  const [vhost, queue] = [query.get("vhost"), query.get("queue") ?? ""];
  const poll = usePoll<Trace[]>(vhost ? at`message-traces/${vhost}` : "message-traces");
  const columns = columnsFor(queue);
  const { makesPolicies } = useApp().rights;
  const [begun, begin] = useState<"live" | "kept">();
  const [removal, remove] = useState<Removal>();
  const ask = (t: Trace) =>
    remove({ title: `Delete the trace ${t.name}?`, text: "All its steps are deleted.", path: tracePath(t) });
  const actions: Column<Trace> = {
    title: "Actions",
    number: true,
    cell: (t) => (
      <span class="actions">
        {t.running && <StopTrace trace={t} />}
        <Button class="link" aria-label={`Delete ${t.name}`} onClick={() => ask(t)}>
          Delete
        </Button>
      </span>
    ),
  };
  const list = (rows: Trace[]) =>
    rows.length === 0 ? (
      <Empty title="There are no traces.">
        A trace sees only what happens after a policymaker or an administrator has started it.
      </Empty>
    ) : (
      <div class="stacked">
        <Table
          label="Traces"
          columns={makesPolicies ? [...columns, actions] : columns}
          rows={rows}
          rowKey={tracePath}
        />
      </div>
    );
  return (
    <>
      <div class="bar">
        <h1>Traces</h1>
        <span class="muted">
          Where did a message go? Open a trace to search it{queue && ` for the queue “${queue}”`}.
        </span>
        {makesPolicies && (
          <div class="tools">
            <Button onClick={() => begin("live")}>Follow live</Button>
            <Button onClick={() => begin("kept")}>Keep a trace</Button>
          </div>
        )}
      </div>
      <Loaded poll={poll}>{list}</Loaded>
      {begun && <NewTrace live={begun === "live"} close={() => begin(undefined)} />}
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </>
  );
}
