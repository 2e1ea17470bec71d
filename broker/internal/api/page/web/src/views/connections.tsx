import { useState } from "preact/hooks";
import { at } from "../api";
import { useApp } from "../app";
import { LiveCharts } from "../chart";
import { Button, Search } from "../controls";
import { count, duration, moment, rate, size } from "../format";
import { usePoll } from "../poll";
import { amend, link, type Route } from "../route";
import { type Column, Table } from "../table";
import type { Channel, Connection as ConnectionInfo, Consumer, Overview } from "../types";
import { Arguments, Badge, Crumb, Empty, List, Loaded, Section } from "../ui";
import { ChannelLink, ConnectionLink, prefetch } from "./client";
import { CloseConnection } from "./close";
import { NameFilter, Paged, usePages } from "./paged";

const given = (c: ConnectionInfo) => c.user_provided_name || c.container_id || "";
// The connections of links have no socket.
const peer = (c: ConnectionInfo) => (c.peer_port ? `${c.peer_host}:${c.peer_port}` : "inside the broker");
const client = (c: ConnectionInfo) =>
  [c.client_properties.product, c.client_properties.version].filter((v) => typeof v === "string").join(" ");

const columns: Column<ConnectionInfo>[] = [
  {
    title: "Connection",
    sort: "name",
    ascending: true,
    cell: (c) => (
      <span class="name">
        <a href={link(["connections", c.name])}>{given(c) || c.name}</a>
        {given(c) && <small class="muted">{peer(c)}</small>}
      </span>
    ),
  },
  { title: "User", sort: "user", ascending: true, cell: (c) => c.user },
  { title: "Protocol", sort: "protocol", ascending: true, cell: (c) => <span class="unbroken">{c.protocol}</span> },
  { title: "TLS", sort: "ssl", medium: true, cell: (c) => (c.ssl ? "yes" : "no") },
  { title: "Virtual host", sort: "vhost", ascending: true, wide: true, cell: (c) => c.vhost },
  {
    title: "State",
    sort: "state",
    cell: (c) => <Badge tone={c.state === "running" ? "good" : "warn"}>{c.state}</Badge>,
  },
  { title: "Channels", sort: "channels", number: true, medium: true, cell: (c) => count(c.channels) },
  {
    title: "From client",
    sort: "recv_oct_details.rate",
    number: true,
    wide: true,
    cell: (c) => `${size(c.recv_oct_details.rate)}/s`,
  },
  {
    title: "To client",
    sort: "send_oct_details.rate",
    number: true,
    wide: true,
    cell: (c) => `${size(c.send_oct_details.rate)}/s`,
  },
  {
    title: "For",
    sort: "connected_at",
    ascending: true,
    number: true,
    wide: true,
    cell: (c) => duration(Date.now() - c.connected_at),
  },
  { title: "Client", wide: true, cell: client },
  { title: "Broker", sort: "node", wide: true, cell: (c) => c.node },
];

export const modeOf = (c: Pick<Channel, "confirm" | "transactional">): string =>
  c.confirm ? "confirms" : c.transactional ? "transactions" : "–";

const channelColumns: Column<Channel>[] = [
  {
    title: "Channel",
    sort: "name",
    ascending: true,
    cell: (c) => (
      <span class="name">
        <a href={link(["connections", c.connection_details.name])}>
          {c.connection_details.user_provided_name || c.connection_details.name}
        </a>
        <ChannelLink of={c} />
      </span>
    ),
  },
  { title: "User", sort: "user", ascending: true, wide: true, cell: (c) => c.user },
  { title: "Mode", wide: true, cell: modeOf },
  {
    title: "Prefetch",
    sort: "prefetch_count",
    number: true,
    cell: prefetch,
  },
  { title: "Consumers", sort: "consumer_count", number: true, medium: true, cell: (c) => count(c.consumer_count) },
  { title: "Unacked", sort: "messages_unacknowledged", number: true, cell: (c) => count(c.messages_unacknowledged) },
  {
    title: "Unconfirmed",
    sort: "messages_unconfirmed",
    number: true,
    wide: true,
    cell: (c) => count(c.messages_unconfirmed),
  },
  {
    title: "Published",
    sort: "message_stats.publish_details.rate",
    number: true,
    wide: true,
    cell: (c) => rate(c.message_stats.publish_details?.rate),
  },
  {
    title: "Delivered",
    sort: "message_stats.deliver_get_details.rate",
    number: true,
    wide: true,
    cell: (c) => rate(c.message_stats.deliver_get_details?.rate),
  },
];

/** ownColumns defines the table of one connection's channels. */
const ownColumns: Column<Channel>[] = [
  { title: "Channel", cell: (c) => <ChannelLink of={c} /> },
  {
    title: "Consumes from",
    cell: (c) =>
      c.consumer_details?.length ? (
        c.consumer_details.map((one) => (
          <a key={one.consumer_tag} class="target" href={link(["queues", one.queue.vhost, one.queue.name])}>
            {one.queue.name}
          </a>
        ))
      ) : (
        <span class="muted">–</span>
      ),
  },
  ...channelColumns.slice(2),
];

export const consumerColumns: Column<Consumer>[] = [
  { title: "Consumer", cell: (c) => c.consumer_tag },
  {
    title: "Queue",
    sort: "queue.name",
    ascending: true,
    cell: (c) => <a href={link(["queues", c.queue.vhost, c.queue.name])}>{c.queue.name}</a>,
  },
  {
    title: "Connection",
    wide: true,
    cell: (c) => <ConnectionLink of={c.channel_details} />,
  },
  {
    title: "Prefetch",
    sort: "prefetch_count",
    number: true,
    cell: prefetch,
  },
  { title: "Acknowledges", wide: true, cell: (c) => (c.ack_required ? "yes" : "no") },
];

const kinds = { connections: "Connections", channels: "Channels", consumers: "Consumers" } as const;

export function Connections({ route }: { route: Route }) {
  const kind = (route.path[0] ?? "connections") as keyof typeof kinds;
  const { rights } = useApp();
  const filtersUsers = kind === "connections" && rights.monitors; // Other users see only their own connections.
  const user = filtersUsers ? (route.query.get("user") ?? "") : "";
  return (
    <>
      <div class="bar">
        <h1>{kinds[kind]}</h1>
        <nav class="segments" aria-label="Lists">
          {Object.entries(kinds).map(([path, title]) => (
            <a key={path} href={link([path])} aria-current={path === kind ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        {kind !== "consumers" && <NameFilter query={route.query} />}
        {filtersUsers && (
          <Search
            placeholder="Filter by user"
            aria-label="Filter by user"
            value={user}
            set={(text) => amend({ user: text, page: "" })}
          />
        )}
      </div>
      {kind === "connections" && (
        <Listing key={kind} route={route} kind={kind} user={user} columns={columns} rowKey={(c) => c.name} />
      )}
      {kind === "channels" && (
        <Listing key={kind} route={route} kind={kind} columns={channelColumns} rowKey={(c) => c.name} />
      )}
      {kind === "consumers" && (
        <Listing
          key={kind}
          route={route}
          kind={kind}
          columns={consumerColumns}
          rowKey={(c) => c.channel_details.name + c.consumer_tag}
        />
      )}
    </>
  );
}

function Listing<T>({
  route: { query },
  kind,
  user,
  columns,
  rowKey,
}: {
  route: Route;
  kind: keyof typeof kinds;
  user?: string;
  columns: Column<T>[];
  rowKey: (row: T) => string;
}) {
  const { rights } = useApp();
  return (
    <Paged
      pages={usePages<T>(user ? at`connections/username/${user}` : kind, query, { client_names: "true" })}
      title={kinds[kind]}
      columns={columns}
      rowKey={rowKey}
      empty={(page) =>
        page.total_count > 0 ? (
          <Empty title="No name matches the filter." />
        ) : user ? (
          <Empty title={`“${user}” has no connections.`}>The filter needs the user's whole name.</Empty>
        ) : !rights.monitors ? (
          <Empty title={`You have no ${kind}.`}>You need the tag monitoring to see other users' clients.</Empty>
        ) : (
          <Empty title={`There are no ${kind}.`}>
            Clients connect with AMQP 0-9-1, MQTT or STOMP, as to RabbitMQ. <Address />
          </Empty>
        )
      }
    />
  );
}

/** Address shows this broker's AMQP address, if the user may see it. */
function Address() {
  const { data } = usePoll<Overview>("overview?columns=node,listeners", 60_000);
  const listener = data?.listeners?.find((l) => l.node === data.node && l.protocol === "amqp");
  return listener ? (
    <code>
      amqp://{location.hostname}:{listener.port}
    </code>
  ) : null;
}

export function Connection({ route: { path } }: { route: Route }) {
  const name = path[1] ?? "";
  const { rights } = useApp();
  const connection = usePoll<ConnectionInfo>(at`connections/${name}`);
  const channels = usePoll<Channel[]>(at`connections/${name}/channels`);
  const [closing, close] = useState(false);
  return (
    <>
      <Crumb to="connections" title="Connections" />
      <Loaded poll={connection}>
        {(c) => (
          <>
            <div class="bar">
              <h1>{given(c) || c.name}</h1>
              <Badge tone={c.state === "running" ? "good" : "warn"}>{c.state}</Badge>
              <span class="space" />
              {(rights.administrates || c.user === rights.user.name) && (
                <Button class="danger" onClick={() => close(true)}>
                  Close the connection
                </Button>
              )}
            </div>
            <LiveCharts
              at={connection.at}
              charts={[
                [
                  "Traffic",
                  (n) => `${size(n)}/s`,
                  { "From the client": c.recv_oct_details.rate, "To the client": c.send_oct_details.rate },
                ],
              ]}
            />
            <div class="columns">
              <Section title="About">
                <List
                  items={[
                    ["Client", peer(c)],
                    ["User", `${c.user}, in ${c.vhost}`],
                    ["Since", `${moment(c.connected_at)} (${duration(Date.now() - c.connected_at)})`],
                    ["Broker", c.node],
                    ["Protocol", `${c.protocol}${c.ssl ? ` with ${c.ssl_protocol}` : ", without TLS"}`],
                    ["Cipher", c.ssl_cipher],
                    ["Certificate", c.peer_cert_subject],
                    ["Login", c.auth_mechanism],
                    ["Container id", c.container_id],
                    ["Heartbeat", c.timeout ? `${c.timeout} s` : "none"],
                    ["Largest frame", size(c.frame_max)],
                    ["From the client", `${size(c.recv_oct)}, ${size(c.recv_oct_details.rate)}/s`],
                    ["To the client", `${size(c.send_oct)}, ${size(c.send_oct_details.rate)}/s`],
                  ]}
                />
              </Section>
              <Section title="Client properties">
                <Arguments table={c.client_properties} none="nothing" />
              </Section>
            </div>
            <Section title={`Channels (${count(c.channels)})`}>
              <Loaded poll={channels}>
                {(list) =>
                  list.length > 0 ? (
                    <Table label="Channels" columns={ownColumns} rows={list} rowKey={(ch) => ch.name} />
                  ) : (
                    <Empty title="It has no channels." />
                  )
                }
              </Loaded>
            </Section>
            {closing && (
              <CloseConnection
                name={name}
                shown={given(c) || c.name}
                close={() => close(false)}
                done={() => {
                  location.hash = link(["connections"]);
                }}
              />
            )}
          </>
        )}
      </Loaded>
    </>
  );
}
