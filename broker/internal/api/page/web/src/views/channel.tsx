import { at } from "../api";
import { LiveCharts } from "../chart";
import { count, rate } from "../format";
import { usePoll } from "../poll";
import { link, type Route } from "../route";
import { Table } from "../table";
import type { Channel as ChannelInfo } from "../types";
import { Crumb, Empty, List, Loaded, Section } from "../ui";
import { prefetch } from "./client";
import { consumerColumns, modeOf } from "./connections";

export function Channel({ route: { path } }: { route: Route }) {
  const channel = usePoll<ChannelInfo>(at`channels/${path[1] ?? ""}`);
  return (
    <>
      <Crumb to="channels" title="Channels" />
      <Loaded poll={channel}>
        {({ connection_details: connection, consumer_details: consumers = [], message_stats: stats, ...c }) => (
          <>
            <div class="bar">
              <h1>Channel {c.number}</h1>
              <span class="muted">of</span>
              <a href={link(["connections", connection.name])}>{connection.user_provided_name || connection.name}</a>
            </div>
            <LiveCharts
              at={channel.at}
              charts={[
                [
                  "Rates",
                  rate,
                  {
                    Published: stats.publish_details?.rate,
                    Delivered: stats.deliver_get_details?.rate,
                    Acknowledged: stats.ack_details?.rate,
                  },
                ],
                ["Messages", count, { Unacked: c.messages_unacknowledged, Unconfirmed: c.messages_unconfirmed }],
              ]}
            />
            <Section title={`Consumers (${count(consumers.length)})`}>
              {consumers.length > 0 ? (
                <Table
                  label="Consumers"
                  columns={consumerColumns}
                  rows={consumers}
                  rowKey={(one) => one.consumer_tag}
                />
              ) : (
                <Empty title="It has no consumers." />
              )}
            </Section>
            <Section title="About">
              <List
                items={[
                  ["User", `${c.user}, in ${c.vhost}`],
                  ["Broker", c.node],
                  ["Mode", modeOf(c)],
                  ["Prefetch", prefetch(c)],
                  ["Shared prefetch", c.global_prefetch_count > 0 && count(c.global_prefetch_count)],
                  ["Uncommitted messages", c.transactional && count(c.messages_uncommitted)],
                  ["Uncommitted acks", c.transactional && count(c.acks_uncommitted)],
                ]}
              />
            </Section>
          </>
        )}
      </Loaded>
    </>
  );
}
