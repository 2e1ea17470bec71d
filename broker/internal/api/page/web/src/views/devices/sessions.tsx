import { useState } from "preact/hooks";
import { at } from "../../api";
import { useApp } from "../../app";
import { Button } from "../../controls";
import { age, count, duration, plural } from "../../format";
import { usePoll } from "../../poll";
import { amend, link } from "../../route";
import { type Column, Table } from "../../table";
import { Badge, Empty, List, Loaded, Section } from "../../ui";
import { withBlanks } from "../../visible";
import { NameFilter, Paged, usePages } from "../paged";
import { Deletion } from "./deletion";
import { type Message, WholeMessage } from "./message";

interface Listed {
  vhost: string;
  client_id: string;
  user: string;
  address: string;
  node: string | null;
  away_seconds: number | null;
  left_because?: string;
  expiry_seconds: number | null;
  subscriptions: number;
  has_will: boolean;
  messages: number;
  incomplete?: boolean;
}

interface Details extends Listed {
  connection?: string;
  filters: { filter: string; qos: number }[];
  will?: Message;
  will_delay_seconds: number;
  queues: Record<string, number>;
}

interface Origin {
  name: string;
  sessions: number;
  away: number;
}

/** origins has the parameters that select the sessions of one origin, with their titles. */
const origins = [
  ["user", "User"],
  ["address", "Address"],
  ["stem", "Client id stem"],
] as const;

const absences = [
  ["", "Connected or away"],
  ["0", "Away"],
  ["3600", "Away for an hour"],
  ["43200", "Away for 12 hours"],
] as const;

const stateOf = (s: Listed) =>
  s.away_seconds === null ? `connected to ${s.node}` : `away for ${age(1000 * s.away_seconds)}`;

function expiryOf({ expiry_seconds: expiry, away_seconds: away }: Listed): string {
  if (expiry === null) return "never";
  if (away !== null) return `in ${age(1000 * (expiry - away))}`;
  return expiry === 0 ? "with its connection (clean)" : `${duration(1000 * expiry)} after its connection`;
}

const backlogOf = (s: Listed) => (
  <>
    {count(s.messages)}{" "}
    {s.incomplete && (
      <Badge tone="warn" title="A broker has not answered">
        incomplete
      </Badge>
    )}
  </>
);

const columns: Column<Listed>[] = [
  {
    title: "Client id",
    sort: "client_id",
    ascending: true,
    cell: (s) => (
      <>
        <a href={link(["devices", "sessions", s.vhost, s.client_id])}>{s.client_id}</a>
        {s.vhost !== "/" && <span class="muted"> in {s.vhost}</span>} {s.has_will && <Badge>will</Badge>}
      </>
    ),
  },
  { title: "User", cell: (s) => s.user },
  { title: "Address", medium: true, cell: (s) => s.address },
  { title: "State", sort: "away_seconds", cell: stateOf },
  { title: "Expires", medium: true, cell: expiryOf },
  { title: "Subscriptions", number: true, medium: true, cell: (s) => count(s.subscriptions) },
  { title: "Waiting", number: true, sort: "messages", cell: backlogOf },
];

/** Origins shows where most sessions come from. A click on a name selects its sessions. */
function Origins({ of }: { of: Record<string, Origin[]> }) {
  const nameOf = (parameter: string, { name }: Origin) =>
    name ? (
      <Button class="link" onClick={() => amend({ [parameter]: name, page: "" }, true)}>
        {name}
      </Button>
    ) : (
      <span class="muted">{parameter === "stem" ? "none" : "unknown"}</span>
    );
  return (
    <div class="origins">
      {origins.map(([parameter, title]) => (
        <Table
          key={parameter}
          label={`Most sessions by ${title.toLowerCase()}`}
          rows={of[parameter] ?? []}
          rowKey={(o) => o.name}
          columns={[
            { title: `Most by ${title.toLowerCase()}`, cell: (o) => nameOf(parameter, o) },
            { title: "Sessions", number: true, cell: (o) => count(o.sessions) },
            { title: "Away", number: true, cell: (o) => count(o.away) },
          ]}
        />
      ))}
    </div>
  );
}

/** Sessions lists the sessions of a vhost, or of all if that is "". */
export function Sessions({ vhost, query }: { vhost: string; query: URLSearchParams }) {
  const { rights, tell } = useApp();
  const [deleting, setDeleting] = useState(false);
  const selecting = ["name", "away_seconds", "user", "address", "stem"];
  const selected = Object.fromEntries([...query].filter(([name]) => selecting.includes(name)));
  selected.use_regex = String(query.get("regex") === "true");
  const pages = usePages<Listed>(at`mqtt/sessions/${vhost}`, query, selected);
  const top = usePoll<Record<string, Origin[]>>(`${at`mqtt/origins/${vhost}`}?${new URLSearchParams(selected)}`);
  return (
    <>
      <div class="bar">
        <NameFilter query={query} />
        <select
          aria-label="State"
          value={selected.away_seconds ?? ""}
          onChange={(e) => amend({ away_seconds: e.currentTarget.value, page: "" }, true)}
        >
          {absences.map(([seconds, text]) => (
            <option key={seconds} value={seconds}>
              {text}
            </option>
          ))}
        </select>
        {origins
          .filter(([parameter]) => selected[parameter])
          .map(([parameter, title]) => (
            <Button
              key={parameter}
              title="Remove this filter"
              onClick={() => amend({ [parameter]: "", page: "" }, true)}
            >
              {title}: {selected[parameter]} ✕
            </Button>
          ))}
        <span class="space" />
        {rights.administrates && !!pages.data?.filtered_count && (
          <Button onClick={() => (vhost ? setDeleting(true) : tell("Choose one virtual host first."))}>
            Delete these…
          </Button>
        )}
      </div>
      {!!top.data?.user?.length && <Origins of={top.data} />}
      <Paged
        pages={pages}
        title="Sessions"
        columns={columns}
        rowKey={(s) => `${s.vhost}\n${s.client_id}`}
        empty={(page) => <Empty title={page.total_count > 0 ? "No session matches." : "There are no MQTT sessions."} />}
      />
      {deleting && <Deletion kind="sessions" vhost={vhost} selected={selected} close={() => setDeleting(false)} />}
    </>
  );
}

export function Session({ vhost, client }: { vhost: string; client: string }) {
  const { rights } = useApp();
  const [deleting, setDeleting] = useState(false);
  const poll = usePoll<Details>(at`mqtt/sessions/${vhost}/${client}`);
  return (
    <div class="devices">
      <p class="crumbs">
        <a href={link(["devices", "sessions", vhost])}>Sessions</a>
      </p>
      <div class="bar">
        <h1>
          {withBlanks(client)} {vhost !== "/" && <small class="muted">in {vhost}</small>}
        </h1>
        <span class="space" />
        {rights.administrates && poll.data?.node && (
          <span class="muted">A session can be deleted only while its client is away. Close its connection first.</span>
        )}
        {rights.administrates && poll.data?.node === null && <Button onClick={() => setDeleting(true)}>Delete…</Button>}
      </div>
      <Loaded poll={poll}>{(s) => <SessionParts of={s} />}</Loaded>
      {deleting && (
        <Deletion kind="sessions" vhost={vhost} selected={{ client_id: client }} close={() => setDeleting(false)} />
      )}
    </div>
  );
}

function SessionParts({ of: s }: { of: Details }) {
  const hidden = s.subscriptions - s.filters.length;
  const connection = s.connection && <a href={link(["connections", s.connection])}>{s.connection}</a>;
  const queues = Object.entries(s.queues).map(([name, messages]) => (
    <div key={name}>
      <a href={link(["queues", s.vhost, name])}>{name}</a> ({count(messages)})
    </div>
  ));
  return (
    <div class="columns">
      <Section title="Session">
        <List
          items={[
            ["State", s.left_because ? `${stateOf(s)}, because ${s.left_because}` : stateOf(s)],
            ["Connection", connection],
            ["User", s.user],
            ["Address", s.address],
            ["Expires", expiryOf(s)],
            ["Waiting messages", backlogOf(s)],
            ["Queues", queues.length > 0 && queues],
          ]}
        />
      </Section>
      <Section title="Subscriptions">
        <ul class="arguments">
          {s.filters.map((f) => (
            <li key={f.filter}>
              <code>{f.filter}</code> <span class="muted">QoS {f.qos}</span>
            </li>
          ))}
        </ul>
        {hidden > 0 && <p class="muted">You may not read {plural(hidden, "subscription")}.</p>}
        {s.subscriptions === 0 && <p class="muted">{s.incomplete ? "Unknown." : "None."}</p>}
      </Section>
      <Section title="Will">
        {s.will ? (
          <WholeMessage of={s.will} />
        ) : (
          <p class="muted">{s.has_will ? "You may not read its topic." : "None."}</p>
        )}
        {s.has_will && s.will_delay_seconds > 0 && <p>It has a delay of {duration(1000 * s.will_delay_seconds)}.</p>}
      </Section>
    </div>
  );
}
