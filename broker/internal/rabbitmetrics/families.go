package rabbitmetrics

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/figures"
)

type (
	totals     = figures.Totals
	queue      = admin.Queue
	channel    = admin.Channel
	connection = admin.Connection
	group      = admin.Group
	exchange   = admin.Exchange
)

// families lists RabbitMQ's metric families, without the metrics about Erlang or its disk format.
var families = []family{
	{"connection_churn_metrics", []metric{
		total(counter, "connections_opened_total", "Connections opened.", func(t *totals) uint64 { return t.ConnectionsOpened }),
		total(counter, "connections_closed_total", "Connections closed.", func(t *totals) uint64 { return t.ConnectionsClosed }),
		total(counter, "channels_opened_total", "Channels opened.", func(t *totals) uint64 { return t.ChannelsOpened }),
		total(counter, "channels_closed_total", "Channels closed.", func(t *totals) uint64 { return t.ChannelsClosed }),
		total(counter, "queues_declared_total", "Queue declarations, including redeclarations.", func(t *totals) uint64 { return t.QueuesDeclared }),
		total(counter, "queues_created_total", "Queues made.", func(t *totals) uint64 { return t.QueuesCreated }),
		total(counter, "queues_deleted_total", "Queues deleted.", func(t *totals) uint64 { return t.QueuesDeleted }),
	}},
	{"node_coarse_metrics", []metric{
		one(gauge, "process_open_fds", "Open files and sockets.", func(s *snapshot) int { return s.node().FilesOpen }),
		one(gauge, "process_open_tcp_sockets", "Connections of clients.", func(s *snapshot) int { return s.totals().Connections }),
		one(gauge, "process_resident_memory_bytes", "Memory used.", func(s *snapshot) int64 { return s.node().MemoryUsed }),
		one(gauge, "disk_space_available_bytes", "Space left on the disk.", func(s *snapshot) int64 { return s.node().DiskFree }),
	}},
	{"node_metrics", []metric{
		one(gauge, "process_max_fds", "Files and sockets that can be open.", func(s *snapshot) int { return s.node().FilesMax }),
		one(gauge, "process_max_tcp_sockets", "Connections that clients can have.", func(s *snapshot) int { return s.node().SocketsMax }),
		one(gauge, "resident_memory_limit_bytes", "Memory use at which publishers are blocked.", func(s *snapshot) int64 { return s.node().MemoryLimit }),
		one(gauge, "disk_space_available_limit_bytes", "Space left below which publishers are blocked.", func(s *snapshot) int64 { return s.node().DiskFreeLimit }),
		one(gauge, "erlang_uptime_seconds", "Time since the broker's start.", func(s *snapshot) float64 { return time.Since(s.node().Started).Seconds() }),
	}},
	{"ra_metrics", []metric{
		each(groups, gauge, "raft_term_total", "Term of a replicated group.", func(g *group) uint64 { return g.Term }),
		each(groups, gauge, "raft_term", "Term of a replicated group.", func(g *group) uint64 { return g.Term }),
		each(groups, gauge, "raft_log_snapshot_index", "Index up to which entries are no longer kept.", func(g *group) uint64 { return g.Floor }),
		each(groups, gauge, "raft_log_last_applied_index", "Index of the last applied entry.", func(g *group) uint64 { return g.Applied }),
		each(groups, gauge, "raft_log_commit_index", "Index of the last committed entry.", func(g *group) uint64 { return g.Commit }),
		each(groups, gauge, "raft_log_last_written_index", "Index of the last entry in the log.", func(g *group) uint64 { return g.Last }),
		largest(each(groups, gauge, "raft_entry_commit_latency_seconds", "Recent latency of entries written by this leader.", latency)),
		largest(each(groups, gauge, "raft_commit_latency_seconds", "Recent latency of entries written by this leader.", latency)),
	}},
	{"queue_coarse_metrics", []metric{
		each(queues, gauge, "queue_messages_ready", "Messages that wait for a consumer.", func(q *queue) uint64 { return q.Ready }),
		each(queues, gauge, "queue_messages_unacked", "Messages delivered and not yet acknowledged.", func(q *queue) uint64 { return q.Unacked }),
		each(queues, gauge, "queue_messages", "Ready and unacknowledged messages.", func(q *queue) uint64 { return q.Ready + q.Unacked }),
	}},
	{"queue_consumer_count", []metric{queueConsumers}},
	{"queue_metrics", []metric{
		queueConsumers,
		each(queues, gauge, "queue_messages_bytes", "Bytes of all messages.", func(q *queue) uint64 { return q.ReadyBytes + q.UnackedBytes }),
		each(queues, gauge, "queue_messages_ready_bytes", "Bytes of the messages that wait.", func(q *queue) uint64 { return q.ReadyBytes }),
		each(queues, gauge, "queue_messages_unacked_bytes", "Bytes of the messages delivered and not yet acknowledged.", func(q *queue) uint64 { return q.UnackedBytes }),
	}},
	{"channel_metrics", []metric{
		each(channels, gauge, "channel_consumers", "Consumers of a channel.", func(c *channel) int { return c.Consumers }),
		each(channels, gauge, "channel_messages_unacked", "Messages delivered and not yet acknowledged.", func(c *channel) uint64 { return c.Unacked }),
		each(channels, gauge, "channel_messages_unconfirmed", "Messages published and not yet confirmed.", func(c *channel) uint64 { return c.Unconfirmed }),
		each(channels, gauge, "consumer_prefetch", "Limit on unacknowledged messages for each new consumer.", func(c *channel) uint32 { return c.Prefetch }),
		each(channels, gauge, "channel_prefetch", "Limit on unacknowledged messages for a whole channel.", func(c *channel) uint32 { return c.GlobalPrefetch }),
	}},
	{"channel_exchange_metrics", []metric{
		counted(each(channels, counter, "channel_messages_published_total", "Messages published.", func(c *channel) uint64 { return c.Publish }), func(t *totals) uint64 { return t.Publish }),
		counted(each(channels, counter, "channel_messages_confirmed_total", "Messages confirmed.", func(c *channel) uint64 { return c.Counters.Confirm }), func(t *totals) uint64 { return t.Confirm }),
		counted(each(channels, counter, "channel_messages_unroutable_returned_total", "Unroutable messages returned.", func(c *channel) uint64 { return c.ReturnUnroutable }), func(t *totals) uint64 { return t.ReturnUnroutable }),
		counted(each(channels, counter, "channel_messages_unroutable_dropped_total", "Unroutable messages dropped.", func(c *channel) uint64 { return c.DropUnroutable }), func(t *totals) uint64 { return t.DropUnroutable }),
	}},
	{"channel_queue_metrics", []metric{
		counted(each(channels, counter, "channel_get_ack_total", "Messages fetched by basic.get, to be acknowledged.", func(c *channel) uint64 { return c.Get }), func(t *totals) uint64 { return t.Get }),
		counted(each(channels, counter, "channel_get_total", "Messages fetched by basic.get without acknowledgement.", func(c *channel) uint64 { return c.GetNoAck }), func(t *totals) uint64 { return t.GetNoAck }),
		counted(each(channels, counter, "channel_messages_delivered_ack_total", "Messages delivered, to be acknowledged.", func(c *channel) uint64 { return c.Deliver }), func(t *totals) uint64 { return t.Deliver }),
		counted(each(channels, counter, "channel_messages_delivered_total", "Messages delivered without acknowledgement.", func(c *channel) uint64 { return c.DeliverNoAck }), func(t *totals) uint64 { return t.DeliverNoAck }),
		counted(each(channels, counter, "channel_messages_redelivered_total", "Messages delivered again.", func(c *channel) uint64 { return c.Redeliver }), func(t *totals) uint64 { return t.Redeliver }),
		counted(each(channels, counter, "channel_messages_acked_total", "Messages acknowledged.", func(c *channel) uint64 { return c.Ack }), func(t *totals) uint64 { return t.Ack }),
		counted(each(channels, counter, "channel_get_empty_total", "Gets that found nothing.", func(c *channel) uint64 { return c.GetEmpty }), func(t *totals) uint64 { return t.GetEmpty }),
	}},
	{"connection_coarse_metrics", []metric{
		counted(each(connections, counter, "connection_incoming_bytes_total", "Bytes received.", func(c *connection) uint64 { return c.BytesIn }), func(t *totals) uint64 { return t.BytesIn }),
		counted(each(connections, counter, "connection_outgoing_bytes_total", "Bytes sent.", func(c *connection) uint64 { return c.BytesOut }), func(t *totals) uint64 { return t.BytesOut }),
	}},
	{"connection_metrics", []metric{
		each(connections, gauge, "connection_channels", "Channels of a connection.", func(c *connection) int { return c.Channels }),
	}},
	{"channel_queue_exchange_metrics", []metric{
		counted(queueCounter("queue_messages_published_total", "Messages published into a queue.", func(q *queue) uint64 { return q.Publish }), func(t *totals) uint64 { return t.Routed }),
	}},
	{"exchange_metrics", []metric{
		counted(each(exchanges, counter, "exchange_messages_published_total", "Messages published to an exchange.", func(x *exchange) uint64 { return x.PublishIn }), func(t *totals) uint64 { return t.Publish }),
	}},
	{"queue_delivery_metrics", []metric{
		counted(queueCounter("queue_get_ack_total", "Messages fetched by basic.get, to be acknowledged.", func(q *queue) uint64 { return q.Get }), func(t *totals) uint64 { return t.Get }),
		counted(queueCounter("queue_get_total", "Messages fetched by basic.get without acknowledgement.", func(q *queue) uint64 { return q.GetNoAck }), func(t *totals) uint64 { return t.GetNoAck }),
		counted(queueCounter("queue_messages_delivered_ack_total", "Messages delivered, to be acknowledged.", func(q *queue) uint64 { return q.Deliver }), func(t *totals) uint64 { return t.Deliver }),
		counted(queueCounter("queue_messages_delivered_total", "Messages delivered without acknowledgement.", func(q *queue) uint64 { return q.DeliverNoAck }), func(t *totals) uint64 { return t.DeliverNoAck }),
		counted(queueCounter("queue_messages_redelivered_total", "Messages delivered again.", func(q *queue) uint64 { return q.Redeliver }), func(t *totals) uint64 { return t.Redeliver }),
		counted(queueCounter("queue_messages_acked_total", "Messages acknowledged.", func(q *queue) uint64 { return q.Ack }), func(t *totals) uint64 { return t.Ack }),
	}},
}

var queueConsumers = each(queues, gauge, "queue_consumers", "Consumers of a queue.", func(q *queue) int { return q.Consumers })

func latency(g *group) float64 { return g.Latency.Seconds() }
