import { useState } from "preact/hooks";
import { call } from "../api";
import { useApp } from "../app";
import { LiveCharts } from "../chart";
import { Button } from "../controls";
import { Choice, Dialog, Field, Form } from "../form";
import { count, duration, moment, plural, size } from "../format";
import { usePoll } from "../poll";
import { link } from "../route";
import { type Column, Table } from "../table";
import type { Broker, Cluster as ClusterInfo, Group, Health, Listener, Node, Overview, Promotion } from "../types";
import { Badge, Crumb, Empty, Gone, List, Loaded, Section, type Tone } from "../ui";
import { Standbys } from "./standbys";

/** advice says whose publishers a broker's alarm blocks, and how to clear it. */
export function advice({ alarm, health }: Broker): string {
  const wait = `${health?.sits_out ? "Only its own publishers" : "Publishers"} wait until`;
  if (alarm?.includes("disk")) {
    return `${wait} its disk has free space: consume or purge queues, shorten the retention of streams, remove other files, or lower --disk-free-limit.`;
  }
  if (alarm?.includes("memory")) {
    return `${wait} memory is free: give the broker more memory, raise --memory-high-watermark, or have clients do less at a time.`;
  }
  return `${wait} the alarm ends.`;
}

const causes = {
  disk: "A sync of its disk took",
  network: "A round trip over its network and processor took",
  lag: "It lacked a change of the topology for",
};

/** figure formats milliseconds. A well broker's figures are often below 1 ms. */
const figure = (ms: number) => (ms < 10 ? `${+ms.toFixed(2)} ms` : duration(ms));

/** symptom names the cause of a broker's state, with its figure beside the others'. */
export function symptom(h: Health): string {
  const others = h.others_ms ? `, against ${figure(h.others_ms)} at the other brokers` : "";
  const recovers = h.state === "recovering" ? " It is recovering." : "";
  const sitsOut = h.sits_out ? " It sits out, and stores no new messages." : "";
  return `${causes[h.cause]} ${figure(h.own_ms)}${others}.${recovers}${sitsOut}`;
}

/** stateOf returns a broker's state with an explanation. */
export function stateOf(b: Broker): [text: string, tone: Tone, why: string] {
  if (b.other_cluster) {
    return ["in another cluster", "bad", "There are two clusters. Keep one, and empty the other's data directories."];
  }
  if (b.data_lost) {
    return [
      "has lost its data",
      "bad",
      `It is kept out. To refill it from the other brokers, run: mirrormq replace ${b.name}`,
    ];
  }
  if (b.dead_link)
    return [
      "can't be reached",
      "bad",
      `It is running, but its ${b.dead_link} connection stays closed: look at the network between the brokers.`,
    ];
  if (!b.running) return ["down", "bad", "Start it again. The others go on as long as they are a majority."];
  if (b.state === "standby") return ["standby", "good", "It has a replica of every group, and serves no clients."];
  if (b.alarm) return [b.alarm, "bad", advice(b)];
  if (b.health?.state === "stalled") return ["stalled", "bad", "It is not ready for clients."];
  if (b.state === "joining") return ["joining", "warn", "It gets its replicas of the queues, and then takes part."];
  if (b.state === "draining") {
    if (!b.leaves && b.may_stop && b.copies > 0 && b.copies === b.copies_ahead) {
      const kept = plural(b.copies, "queue group");
      return [
        "drained",
        "good",
        `It may be stopped. It keeps its replicas of ${kept}: there is no other broker for them.`,
      ];
    }
    if (!b.leaves && b.may_stop && b.copies === 0)
      return ["drained", "good", "No other broker depends on it. It may be stopped."];
    if (!b.leaves && !b.may_stop && b.leads === 0 && b.copies <= b.copies_ahead)
      return ["draining", "warn", "Don't stop it yet: too many of the others are drained, down or behind."];
    const left = plural(Math.max(b.copies - b.copies_ahead, 0), "replica", "replicas");
    const next = b.leaves
      ? "It will then be removed from the cluster."
      : b.may_stop
        ? "It may be stopped."
        : "Don't stop it yet.";
    return [
      b.leaves ? "leaving" : "draining",
      "warn",
      `${left} and ${plural(b.leads, "leader")} are still to move. ${next}`,
    ];
  }
  if (b.detour)
    return [
      "reached by a detour",
      "warn",
      `The direct connection is cut, and ${b.detour} relays messages: look at the network.`,
    ];
  return b.health ? [b.health.state, "warn", ""] : ["running", "good", ""];
}

/** replicas says which queue groups a broker has. The API counts only the replicas of the active site. */
export function replicas(b: Broker): string {
  if (b.state === "standby") return "all queue groups";
  const now = plural(b.copies, "queue group");
  return b.copies_ahead === b.copies ? now : `${now}, ${count(b.copies_ahead)} in the end`;
}

/** hasMajority reports whether most brokers of the active site run. */
export function hasMajority(brokers: Broker[]): boolean {
  const active = brokers.filter((b) => b.state !== "standby");
  return 2 * active.filter((b) => b.running).length > active.length;
}

/** upgrade returns a notice if the brokers run different versions, else "". */
export function upgrade(nodes: Node[]): string {
  const versions = new Map<string, string[]>();
  for (const { name, version } of nodes) {
    if (version) versions.set(version, [...(versions.get(version) ?? []), name]);
  }
  if (versions.size < 2) return "";
  const each = [...versions].map(([version, names]) => `${names.join(", ")} with ${version}`);
  return `An upgrade is under way: ${each.join("; ")}. Upgrade the next broker once all are running.`;
}

/** placement returns a notice if the queues should be placed anew, or that is under way, else "". */
export function placement(c: ClusterInfo): string {
  if (c.spreading) {
    const waits = c.brokers.some((b) => !b.running) ? " Queues move only while all brokers are up." : "";
    return `The queues are being placed anew.${waits}`;
  }
  if (!c.queues_to_spread || c.moves_left > 0) return "";
  const queues = plural(c.queues_to_spread, "queue");
  return `Queues cost less in the group of their vhost. To move ${queues} there, run: mirrormq move queues`;
}

/** formatLevel returns a notice if the format level is held or can't rise, else "". */
export function formatLevel({ upgrade: u, format_level: level }: ClusterInfo): string {
  const purpose = u?.features ? "so that you can go back" : "for the next upgrade";
  const sentences = [
    u?.held && `The format level is held at ${level}, ${purpose}. To end that, run: mirrormq upgrade finish.`,
    u?.brokers && `The format level can't rise until this release runs on ${u.brokers.join(", ")}.`,
    u?.features && `These wait for the next level: ${u.features.join("; ")}.`,
  ];
  return sentences.filter(Boolean).join(" ");
}

/** Cluster shows all brokers, or the one with the given name. */
export function Cluster({ name }: { name?: string }) {
  const { rights } = useApp();
  const cluster = usePoll<ClusterInfo>("cluster?mirrors=true");
  const nodes = usePoll<Node[]>("nodes");
  const listeners = usePoll<Overview>("overview?columns=listeners", 60_000).data?.listeners ?? [];
  const [change, open] = useState<{ action: "drain" | "undrain" | "remove"; broker: Broker }>();
  const [transferring, transfer] = useState<Group>();
  const one = name ? named(cluster.data?.brokers ?? [], name) : undefined;
  const nodeOf = (b: Broker) => nodes.data?.find((n) => n.name === b.name);
  if (name && cluster.data && !one) {
    return (
      <Gone>
        <a href={link(["cluster"])}>See all brokers</a>
      </Gone>
    );
  }
  return (
    <Loaded poll={cluster}>
      {(c) => (
        <>
          {one && <Crumb to="cluster" title="Cluster" />}
          <div class="bar">
            <h1>{one ? `Broker ${one.name}` : "Cluster"}</h1>
            <span class="muted" hidden={!!one}>
              {plural(c.brokers.length, "broker")}, a publish is confirmed by {quorum(c.ack_quorum)}
            </span>
          </div>
          {(c.moves_left > 0 || c.queues_moving > 0) && (
            <p class="notice" role="status">
              {c.moves_left > 0 && `${plural(c.moves_left, "move")} of queue groups until every broker has its share. `}
              {c.queues_moving > 0 && `${plural(c.queues_moving, "queue")} on the way to another group.`}
            </p>
          )}
          {[placement(c), upgrade(nodes.data ?? []), formatLevel(c)].filter(Boolean).map((text) => (
            <p key={text} class="notice" role="status">
              {text}
            </p>
          ))}
          <Standbys of={c} />
          {one?.running && <BrokerCharts at={nodes.at} node={nodeOf(one)} />}
          <div class="brokers">
            {(one ? [one] : c.brokers).map((b) => (
              <BrokerCard
                key={b.name}
                broker={b}
                node={nodeOf(b)}
                listeners={listeners.filter((l) => l.node === b.name)}
              >
                {rights.administrates && c.brokers.length > 1 && (
                  <footer>
                    {b.state === "draining" && !b.leaves ? (
                      <Button onClick={() => open({ action: "undrain", broker: b })}>Undrain</Button>
                    ) : (
                      b.state === "active" && (
                        <Button onClick={() => open({ action: "drain", broker: b })}>Drain</Button>
                      )
                    )}
                    {b.state && !b.leaves && (
                      <Button class="danger" onClick={() => open({ action: "remove", broker: b })}>
                        Remove
                      </Button>
                    )}
                  </footer>
                )}
              </BrokerCard>
            ))}
          </div>
          <Section title="Groups and their leaders">
            <Groups
              groups={c.groups.filter((g) => !one || g.members.includes(one.name))}
              transfer={rights.administrates && c.brokers.length > 1 ? transfer : undefined}
            />
          </Section>
          {c.queues_moved && !one && (
            <Section title="Queues that the cluster has moved">
              {c.queues_moved.map((m) => (
                <p key={m.time + m.vhost}>
                  {moment(m.time)}: <b>{m.queues}</b> in {m.vhost}, {m.details}.
                </p>
              ))}
            </Section>
          )}
          <Section title="Changes of leaders">
            <Promotions list={c.promotions.filter((p) => !one || [p.from, p.to].includes(one.name))} />
          </Section>
          {change && <Change {...change} close={() => open(undefined)} />}
          {transferring && <Transfer group={transferring} brokers={c.brokers} close={() => transfer(undefined)} />}
        </>
      )}
    </Loaded>
  );
}

/** named also finds a broker under rabbit@NAME, as the API does. */
const named = (brokers: Broker[], name: string) =>
  brokers.find((b) => b.name === name) ?? brokers.find((b) => `rabbit@${b.name}` === name);

const BrokerCharts = ({ at, node: n }: { at?: number; node?: Node }) => (
  <LiveCharts
    at={at}
    charts={[
      ["Memory", size, { Used: n?.mem_used }],
      ["Disk", size, { Free: n?.disk_free, Log: n?.log?.disk_bytes }],
      ["Descriptors", count, { Files: n?.fd_used, Sockets: n?.sockets_used }],
    ]}
  />
);

const addressOf = ({ ip_address: host, port }: Listener) => `${host.includes(":") ? `[${host}]` : host}:${port}`;

function quorum(q: string): string {
  if (q === "majority") return "a majority of its replicas";
  if (q === "all") return "all of its replicas";
  return q === "leader" || q === "1" ? "its leader alone" : `${q} of its replicas`;
}

function BrokerCard({
  broker: b,
  node: n,
  listeners,
  children,
}: {
  broker: Broker;
  node?: Node;
  listeners: Listener[];
  children: preact.ComponentChildren;
}) {
  const [text, tone, why] = stateOf(b);
  return (
    <section class="card" aria-label={`Broker ${b.name}`}>
      <header>
        <h2>
          <a href={link(["cluster", b.name])}>{b.name}</a>
        </h2>
        <Badge tone={tone}>{text}</Badge>
      </header>
      {why && <p class={tone === "bad" ? "failure" : "muted"}>{why}</p>}
      {b.health && <p class="failure">{symptom(b.health)}</p>}
      <List
        items={[
          [
            b.running ? "Up for" : "Down for",
            duration(n?.running && n.uptime ? n.uptime : Date.now() - Date.parse(b.since)),
          ],
          ["Leads", plural(b.leads, "group")],
          ["Has replicas of", replicas(b)],
          ["Memory", n?.mem_used !== undefined && <Meter used={n.mem_used} of={n.mem_limit} />],
          ["Disk free", n?.disk_free !== undefined && `${size(n.disk_free)} (alarm below ${size(n.disk_free_limit)})`],
          ["Log", n?.log && `${size(n.log.disk_bytes)}, ${size(n.log.live_bytes)} of it needed`],
          ["Streams", !!n?.log?.stream_bytes && size(n.log.stream_bytes)],
          [
            "Copying",
            n?.log?.stream_copying?.map((c) => (
              <div key={c.group}>
                the streams of group {c.group}: {size(c.copied_bytes)} of {size(c.total_bytes)}
              </div>
            )),
          ],
          ["Sockets", n?.sockets_total && `${count(n.sockets_used ?? 0)} of ${count(n.sockets_total)}`],
          ["Version", n?.version],
          ["Address", b.address],
          [
            "Listeners",
            listeners.length > 0 &&
              listeners.map((l) => (
                <div key={addressOf(l)}>
                  {l.protocol} <code>{addressOf(l)}</code>
                </div>
              )),
          ],
        ]}
      />
      {children}
    </section>
  );
}

function Meter({ used, of }: { used: number; of: number }) {
  if (of <= 0) return <>{size(used)}</>;
  return (
    <span class="meter">
      <meter min={0} max={of} high={of * 0.8} value={used} aria-label="Memory" />
      {size(used)} of {size(of)}
    </span>
  );
}

const groupName = (id: number) => (id === 0 ? "Metadata (topology)" : `Queues ${id}`);

function Groups({ groups, transfer }: { groups: Group[]; transfer?: (g: Group) => void }) {
  const columns: Column<Group>[] = [
    { title: "Group", cell: (g) => groupName(g.id) },
    {
      title: "Leader",
      cell: (g) => (
        <>
          {g.leader || <Badge tone="bad">none</Badge>}
          {g.leader && g.leader !== g.preferred_leader && <span class="muted"> (usually {g.preferred_leader})</span>}
        </>
      ),
    },
    { title: "Mirrors", cell: (g) => <Mirrors group={g} /> },
    {
      title: "Moves",
      wide: true,
      cell: (g) =>
        g.moves ? `${g.moves.from.join(", ") || "–"} → ${g.moves.to.join(", ") || "–"}` : <span class="muted">–</span>,
    },
  ];
  if (transfer) {
    columns.push({
      title: "Actions",
      number: true,
      cell: (g) =>
        g.members.length > 1 && (
          <Button class="link" onClick={() => transfer(g)}>
            Another leader…
          </Button>
        ),
    });
  }
  return <Table label="Groups" columns={columns} rows={groups} rowKey={(g) => String(g.id)} />;
}

function Mirrors({ group: g }: { group: Group }) {
  const names = g.members.filter((name) => name !== g.leader);
  if (names.length === 0) return <span class="muted">none</span>;
  return (
    <span class="badges">
      {names.map((name) => {
        const m = g.mirrors.find((one) => one.name === name);
        if (!m) return <Badge key={name}>{name}</Badge>;
        if (!m.heard) {
          return (
            <Badge key={name} tone="bad">
              {name} is silent
            </Badge>
          );
        }
        return (
          <Badge key={name} tone={m.behind ? "warn" : "good"}>
            {name} {m.lag > 0 ? `${count(m.lag)} behind` : "✓"}
          </Badge>
        );
      })}
    </span>
  );
}

const reasons: Record<string, string> = {
  started: "first leader",
  silent: "the previous leader was silent",
  gone: "the previous leader was gone",
  "handed over": "its broker was stopped",
  balanced: "returned to the preferred broker",
  ordered: "transferred by an operator or a drain",
  unstuck: "a broker could not reach the previous leader",
  sick: "the previous leader was sick",
  raft: "not known",
};

const promotionColumns: Column<Promotion>[] = [
  { title: "When", cell: (p) => <time dateTime={p.when}>{moment(p.when)}</time> },
  { title: "Group", cell: (p) => groupName(p.group) },
  { title: "Leader", cell: (p) => (p.from ? `${p.from} → ${p.to}` : p.to) },
  { title: "Why", cell: (p) => reasons[p.reason] ?? p.reason },
  {
    title: "Without a leader",
    number: true,
    wide: true,
    cell: (p) => (p.reason === "raft" ? "–" : duration(p.leaderless_ms)),
  },
  {
    title: "Positions compared",
    wide: true,
    cell: (p) => (
      <span class="badges">
        {p.positions.map((c) => (
          <Badge
            key={c.broker}
            tone={c.broker === p.to ? "good" : "plain"}
            title={c.unfit ? "could not lead" : undefined}
          >
            {c.broker} {c.term}/{count(c.index)}
          </Badge>
        ))}
      </span>
    ),
  },
  {
    title: "Lost",
    cell: (p) => (p.clean ? <Badge tone="good">nothing</Badge> : <Badge tone="bad">perhaps confirmed messages</Badge>),
  },
];

function Promotions({ list }: { list: Promotion[] }) {
  if (list.length === 0) return <Empty title="The running brokers remember no change of a leader." />;
  return (
    <Table label="Changes of leaders" columns={promotionColumns} rows={list} rowKey={(p) => `${p.group}/${p.term}`} />
  );
}

const changes = {
  drain: [
    "Drain",
    "Its leaders and replicas move to the others, as far as there is room. This page says when it may be stopped.",
  ],
  undrain: ["Undrain", "It gets its share again: leaders and replicas move to it again."],
  remove: ["Remove", "It is drained and then permanently removed from the cluster. It can't come back with its data."],
} as const;

function Change({ action, broker, close }: { action: keyof typeof changes; broker: Broker; close: () => void }) {
  const [name, setName] = useState("");
  const [title, text] = changes[action];
  return (
    <Dialog title={`${title} ${broker.name}?`} close={close}>
      <Form
        submit={`${title} ${broker.name}`}
        danger={action === "remove"}
        close={close}
        done={`${title} ${broker.name}: started. This page shows the progress.`}
        action={async () => {
          if (action === "remove" && name !== broker.name) throw new Error("The name does not match.");
          await call("POST", `cluster/${action}`, { broker: broker.name });
        }}
      >
        <p>{text}</p>
        {action === "remove" && <Field label={`Type “${broker.name}” to go on`} value={name} set={setName} />}
      </Form>
    </Dialog>
  );
}

function Transfer({ group: g, brokers, close }: { group: Group; brokers: Broker[]; close: () => void }) {
  const others = g.members.filter((name) => name !== g.leader && named(brokers, name)?.running);
  const [chosen, setTo] = useState("");
  const to = others.includes(chosen) ? chosen : others[0];
  if (!to) {
    return (
      <Dialog title="Another leader" close={close}>
        <p>No other broker of this group can be reached.</p>
      </Dialog>
    );
  }
  return (
    <Dialog title="Another leader" close={close}>
      <Form
        submit={`Have ${to} lead`}
        close={close}
        done={`${to} leads.`}
        action={async () => {
          await call("POST", "cluster/transfer", { group: g.id, to });
        }}
      >
        <p>Clients notice a pause of some milliseconds. The new leader stays until its broker stops.</p>
        <Choice label="Broker" value={to} set={setTo} options={others.map((name) => [name, name])} />
      </Form>
    </Dialog>
  );
}
