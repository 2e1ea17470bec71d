package metrics

import (
	"math"
	"runtime"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// table lists all metrics. A row holds the kind, MirrorMQ's name, RabbitMQ's name, the help text and
// the way to read the value. The table omits those metrics of RabbitMQ that describe Erlang or
// RabbitMQ's disk format.
var table = []family{
	{standard, "connection_churn_metrics", []metric{
		{counter, "connections_opened_total", "connections_opened_total", "Client connections opened.", total(func(t totals) uint64 { return t.ConnectionsOpened })},
		{counter, "connections_closed_total", "connections_closed_total", "Client connections closed.", total(func(t totals) uint64 { return t.ConnectionsClosed })},
		{counter, "channels_opened_total", "channels_opened_total", "Channels opened.", total(func(t totals) uint64 { return t.ChannelsOpened })},
		{counter, "channels_closed_total", "channels_closed_total", "Channels closed.", total(func(t totals) uint64 { return t.ChannelsClosed })},
		{counter, "", "queues_declared_total", "Queue declarations, including redeclarations.", total(func(t totals) uint64 { return t.QueuesDeclared })},
		{counter, "", "queues_created_total", "Queues created.", total(func(t totals) uint64 { return t.QueuesCreated })},
		{counter, "", "queues_deleted_total", "Queues deleted.", total(func(t totals) uint64 { return t.QueuesDeleted })},
	}},
	{standard, "node_coarse_metrics", []metric{
		{gauge, "", "process_open_fds", "Open files and sockets.", one(func(s *snapshot) int { return s.node().FilesUsed })},
		{gauge, "", "process_open_tcp_sockets", "Connections of clients.", one(func(s *snapshot) int { return s.totals().Connections })},
		{gauge, "memory_used_bytes", "process_resident_memory_bytes", "Memory that the broker uses.", one(func(s *snapshot) int64 { return s.node().MemoryUsed })},
		{gauge, "disk_free_bytes", "disk_space_available_bytes", "Free space on the data directory's file system.", one(func(s *snapshot) int64 { return s.node().DiskFree })},
	}},
	{standard, "node_metrics", []metric{
		{gauge, "", "process_max_fds", "Limit on open files and sockets.", one(func(s *snapshot) int { return s.node().FilesTotal })},
		{gauge, "", "process_max_tcp_sockets", "Limit on client connections.", one(func(s *snapshot) int { return s.node().SocketsTotal })},
		{gauge, "memory_limit_bytes", "resident_memory_limit_bytes", "Memory use at which publishers are blocked.", one(func(s *snapshot) int64 { return s.node().MemoryLimit })},
		{gauge, "disk_free_limit_bytes", "disk_space_available_limit_bytes", "Free disk space below which publishers are blocked.", one(func(s *snapshot) int64 { return s.node().DiskFreeLimit })},
		{gauge, "", "erlang_uptime_seconds", "Time since the broker's start.", one(func(s *snapshot) float64 { return time.Since(s.node().Started).Seconds() })},
	}},
	{standard, "ra_metrics", []metric{
		{gauge, "group_term", "raft_term_total raft_term", "Term of a replicated group.", each(replicas, func(g *group) uint64 { return g.Term })},
		{gauge, "", "raft_log_snapshot_index", "Index up to which entries are no longer kept.", each(replicas, func(g *group) uint64 { return g.Floor })},
		{gauge, "group_applied_index", "raft_log_last_applied_index", "Index of the last applied entry. It should stay near the commit index.", each(replicas, func(g *group) uint64 { return g.Applied })},
		{gauge, "group_commit_index", "raft_log_commit_index", "Index of the last committed entry.", each(replicas, func(g *group) uint64 { return g.Commit })},
		{gauge, "group_last_index", "raft_log_last_written_index", "Index of the last entry in the log.", each(replicas, func(g *group) uint64 { return g.Last })},
		{gauge, "", "raft_entry_commit_latency_seconds raft_commit_latency_seconds", "Recent latency of entries written by this leader.", each(replicas, func(g *group) float64 { return g.Latency.Seconds() }).aggregatedBy(math.Max)},
	}},
	{standard, "queue_coarse_metrics", []metric{
		{gauge, "queue_messages_ready", "queue_messages_ready", "Messages waiting in the queue.", each(queues, func(q *queue) uint64 { return q.Ready })},
		{gauge, "queue_messages_unacked", "queue_messages_unacked", "Messages of the queue delivered and not yet acknowledged.", each(queues, func(q *queue) uint64 { return q.Unacked })},
		{gauge, "", "queue_messages", "Ready, unacknowledged and delayed messages.", each(queues, func(q *queue) uint64 { return q.Ready + q.Unacked + q.Delayed })},
	}},
	{standard, "queue_consumer_count queue_metrics", []metric{
		{gauge, "queue_consumers", "queue_consumers", "Consumers of the queue.", each(queues, func(q *queue) int { return q.Consumers })},
	}},
	{standard, "queue_metrics", []metric{
		{gauge, "queue_messages_bytes", "queue_messages_bytes", "Bytes of the queue's messages.", each(queues, func(q *queue) uint64 { return q.Bytes })},
		{gauge, "", "queue_messages_ready_bytes", "Bytes of the ready messages.", each(queues, func(q *queue) uint64 { return q.BytesReady })},
		{gauge, "", "queue_messages_unacked_bytes", "Bytes of the messages delivered and not yet acknowledged.", each(queues, func(q *queue) uint64 { return q.BytesUnacked })},
	}},
	{standard, "channel_metrics", []metric{
		{gauge, "", "channel_consumers", "Consumers of a channel.", each(channels, func(c *channel) int { return c.Consumers })},
		{gauge, "", "channel_messages_unacked", "Messages delivered and not yet acknowledged.", each(channels, func(c *channel) uint64 { return c.Unacked })},
		{gauge, "", "channel_messages_unconfirmed", "Messages published and not yet confirmed.", each(channels, func(c *channel) uint64 { return c.Unconfirmed })},
		{gauge, "", "consumer_prefetch", "Limit on unacknowledged messages for each new consumer.", each(channels, func(c *channel) uint32 { return c.Prefetch })},
		{gauge, "", "channel_prefetch", "Limit on unacknowledged messages for a whole channel.", each(channels, func(c *channel) uint32 { return c.GlobalPrefetch })},
	}},
	{standard, "channel_exchange_metrics", []metric{
		{counter, "", "channel_messages_published_total", "Messages published.", channelCounter(func(c *counters) uint64 { return c.Publish })},
		{counter, "", "channel_messages_confirmed_total", "Messages confirmed.", channelCounter(func(c *counters) uint64 { return c.Confirm })},
		{counter, "", "channel_messages_unroutable_returned_total", "Unroutable messages returned.", channelCounter(func(c *counters) uint64 { return c.ReturnUnroutable })},
		{counter, "", "channel_messages_unroutable_dropped_total", "Unroutable messages dropped.", channelCounter(func(c *counters) uint64 { return c.DropUnroutable })},
	}},
	{standard, "channel_queue_metrics", []metric{
		{counter, "", "channel_get_ack_total", "Messages fetched by basic.get, to be acknowledged.", channelCounter(func(c *counters) uint64 { return c.Get })},
		{counter, "", "channel_get_total", "Messages fetched by basic.get without acknowledgement.", channelCounter(func(c *counters) uint64 { return c.GetNoAck })},
		{counter, "", "channel_messages_delivered_ack_total", "Messages delivered, to be acknowledged.", channelCounter(func(c *counters) uint64 { return c.Deliver })},
		{counter, "", "channel_messages_delivered_total", "Messages delivered without acknowledgement.", channelCounter(func(c *counters) uint64 { return c.DeliverNoAck })},
		{counter, "", "channel_messages_redelivered_total", "Messages delivered again.", channelCounter(func(c *counters) uint64 { return c.Redeliver })},
		{counter, "", "channel_messages_acked_total", "Messages acknowledged.", channelCounter(func(c *counters) uint64 { return c.Ack })},
		{counter, "", "channel_get_empty_total", "Calls of basic.get that found nothing.", channelCounter(func(c *counters) uint64 { return c.GetEmpty })},
	}},
	{standard, "connection_coarse_metrics", []metric{
		{counter, "", "connection_incoming_bytes_total", "Bytes received.", each(connections, func(c *connection) uint64 { return c.BytesIn }).withTotal(func(t totals) uint64 { return t.BytesIn })},
		{counter, "", "connection_outgoing_bytes_total", "Bytes sent.", each(connections, func(c *connection) uint64 { return c.BytesOut }).withTotal(func(t totals) uint64 { return t.BytesOut })},
	}},
	{standard, "connection_metrics", []metric{
		{gauge, "", "connection_channels", "Channels of a connection.", each(connections, func(c *connection) int { return c.Channels })},
	}},
	{standard, "channel_queue_exchange_metrics", []metric{
		{counter, "queue_messages_published_total", "queue_messages_published_total", "Messages published into the queue.", queueCounter(func(c *counters) uint64 { return c.Publish }).withTotal(func(t totals) uint64 { return t.Routed })},
	}},
	{standard, "exchange_metrics", []metric{
		{counter, "", "exchange_messages_published_total", "Messages published to an exchange.", each(exchanges, func(x *exchange) uint64 { return x.MessageStats.PublishIn }).withTotal(func(t totals) uint64 { return t.Publish })},
	}},
	{standard, "queue_delivery_metrics", []metric{
		{counter, "", "queue_get_ack_total", "Messages fetched by basic.get, to be acknowledged.", queueCounter(func(c *counters) uint64 { return c.Get })},
		{counter, "", "queue_get_total", "Messages fetched by basic.get without acknowledgement.", queueCounter(func(c *counters) uint64 { return c.GetNoAck })},
		{counter, "", "queue_messages_delivered_ack_total", "Messages delivered, to be acknowledged.", queueCounter(func(c *counters) uint64 { return c.Deliver })},
		{counter, "", "queue_messages_delivered_total", "Messages delivered without acknowledgement.", queueCounter(func(c *counters) uint64 { return c.DeliverNoAck })},
		{counter, "queue_messages_redelivered_total", "queue_messages_redelivered_total", "Messages of the queue redelivered.", queueCounter(func(c *counters) uint64 { return c.Redeliver })},
		{counter, "queue_messages_acked_total", "queue_messages_acked_total", "Messages of the queue acknowledged.", queueCounter(func(c *counters) uint64 { return c.Ack })},
	}},
	{brokerWide, "", []metric{
		{gauge, "connections", "connections", "Open client connections.", total(func(t totals) int { return t.Connections })},
		{gauge, "channels", "channels", "Open channels.", total(func(t totals) int { return t.Channels })},
		{gauge, "consumers", "consumers", "Consumers connected to this broker.", total(func(t totals) int { return t.Consumers })},
		{gauge, "", "queues", "Queues that this broker leads.", one(func(s *snapshot) int { return len(s.queues()) })},
		{gauge, "memory_alarm", "alarms_memory_used_watermark", "1 while publishers are blocked for memory.", one(func(s *snapshot) float64 { return boolean(s.node().MemoryAlarm) })},
		{gauge, "disk_alarm", "alarms_free_disk_space_watermark", "1 while publishers are blocked for disk space.", one(func(s *snapshot) float64 { return boolean(s.node().DiskAlarm) })},
		{gauge, "", "alarms_file_descriptor_limit", "Always 0: connections are refused before file descriptors run out.", one(func(*snapshot) int { return 0 })},
		{gauge, "", "unreachable_cluster_peers_count", "Brokers that this broker can't reach.", count(brokers, func(b *apitypes.Broker) bool { return !b.Running })},
	}},
	{brokerWide, "", []metric{
		{counter, "", "global_messages_dead_lettered_rejected_total", "Messages that died because a consumer rejected them.", deaths(figures.Rejected)},
		{counter, "", "global_messages_dead_lettered_expired_total", "Messages that died because they expired.", deaths(figures.Expired)},
		{counter, "", "global_messages_dead_lettered_maxlen_total", "Messages that died because of a length limit.", deaths(figures.OverLengthLimit)},
		{counter, "", "global_messages_dead_lettered_delivery_limit_total", "Messages that died because of a delivery limit.", deaths(figures.OverDeliveryLimit)},
		{counter, "", "global_messages_dead_lettered_confirmed_total", "Dead letters of at-least-once queues that reached a queue.", labelled(confirmedDeaths, deathLabels...)},
	}},
	{perProtocol, "", []metric{
		{gauge, "", "global_consumers", "Consumers.", total(func(t totals) int { return t.Consumers })},
		{gauge, "", "global_publishers", "Open channels that have published, or publishers of the stream protocol.", one(func(s *snapshot) int { return s.protocol.Publishers })},
		{counter, "messages_published_total", "global_messages_received_total", "Messages published.", total(func(t totals) uint64 { return t.Publish })},
		{counter, "", "global_messages_received_confirm_total", "Messages published on channels with confirms.", total(func(t totals) uint64 { return t.Confirmable })},
		{counter, "messages_confirmed_total", "global_messages_confirmed_total", "Messages confirmed to their publishers.", total(func(t totals) uint64 { return t.Confirm })},
		{counter, "", "global_messages_routed_total", "Messages routed, counted once per queue.", total(func(t totals) uint64 { return t.Routed })},
		{counter, "messages_dropped_total", "global_messages_unroutable_dropped_total", "Messages dropped as unroutable.", total(func(t totals) uint64 { return t.DropUnroutable })},
		{counter, "messages_returned_total", "global_messages_unroutable_returned_total", "Mandatory messages returned as unroutable.", total(func(t totals) uint64 { return t.ReturnUnroutable })},
		{counter, "messages_delivered_total", "global_messages_delivered_total", "Messages delivered or fetched by basic.get, with or without acknowledgement.", total(func(t totals) uint64 { return t.DeliverGet() })},
		{counter, "", "global_messages_delivered_consume_auto_ack_total", "Messages delivered without acknowledgement.", total(func(t totals) uint64 { return t.DeliverNoAck })},
		{counter, "", "global_messages_delivered_consume_manual_ack_total", "Messages delivered, to be acknowledged.", total(func(t totals) uint64 { return t.Deliver })},
		{counter, "", "global_messages_delivered_get_auto_ack_total", "Messages fetched by basic.get without acknowledgement.", total(func(t totals) uint64 { return t.GetNoAck })},
		{counter, "", "global_messages_delivered_get_manual_ack_total", "Messages fetched by basic.get, to be acknowledged.", total(func(t totals) uint64 { return t.Get })},
		{counter, "gets_empty_total", "global_messages_get_empty_total", "Calls of basic.get that found nothing.", total(func(t totals) uint64 { return t.GetEmpty })},
		{counter, "messages_redelivered_total", "global_messages_redelivered_total", "Messages redelivered.", total(func(t totals) uint64 { return t.Redeliver })},
		{counter, "messages_acked_total", "global_messages_acknowledged_total", "Messages acknowledged. Rejects and no-ack deliveries don't count.", total(func(t totals) uint64 { return t.Ack })},
		{counter, "", "message_size_bytes", "Sizes of the bodies of published messages.", reading{histogram: messageSizes}},
	}},
	{clusterWide, "vhost_status", []metric{
		{gauge, "", "vhost_status", "Always 1, which means that the vhost is running.", each(vhosts, func(*exchange) int { return 1 })},
	}},
	{clusterWide, "exchange_bindings", []metric{
		{gauge, "", "exchange_bindings", "Bindings of an exchange.", labelled(bindingCounts, namedExchanges.labels...)},
	}},
	{clusterWide, "exchange_names", []metric{
		{gauge, "", "exchange_name", "Always 1. There is one series for each exchange.", each(namedExchanges, func(*exchange) int { return 1 })},
	}},
	{memory, "", []metric{ // All memory counts as "other", because no breakdown is available.
		{gauge, "", "memory_other_system_bytes", "Memory used.", one(func(s *snapshot) int64 { return s.node().MemoryUsed })},
	}},
	{erlang, "", []metric{
		{gauge, "", "dist_node_state", "3 while this broker can reach the peer, otherwise 1.", labelled(peerStates, "peer")},
	}},
	{identity, "", []metric{
		{gauge, "", "identity_info", "Always 1. The labels name the broker and the cluster.", labelled(func(s *snapshot, add addSeries) {
			c := s.cluster()
			add(1, s.node().Name, label(c.ClusterName), c.PermanentID(), s.endpoint)
		}, "rabbitmq_node", "rabbitmq_cluster", "rabbitmq_cluster_permanent_id", "rabbitmq_endpoint")},
		{gauge, "", "build_info", "Always 1. The labels give versions; rabbitmq_version is the release that this broker is compatible with.", labelled(func(s *snapshot, add addSeries) {
			add(1, apitypes.FollowedRabbitMQ, runtime.Version(), "MirrorMQ", s.version)
		}, "rabbitmq_version", "erlang_version", "product_name", "product_version")},
	}},
	{ownOnly, "", []metric{
		{gauge, "group_leader", "", "1 if this broker leads the group.", each(groups, func(g *group) float64 { return boolean(g.Role == "leader") })},
		{gauge, "group_leader_known", "", "1 if this broker knows the group's leader, which may be itself.", each(groups, func(g *group) float64 { return boolean(g.Leader != "") })},
		{gauge, "group_lag_entries", "", "Entries by which this broker is behind the leader's last reported index.", each(replicas, func(g *group) uint64 { return g.Lag })},
		{gauge, "mirror_match_index", "", "Last log index on the mirror's disk. Reported by the group's leader.", eachMirror(func(m *apitypes.Mirror) uint64 { return m.Match })},
		{gauge, "mirror_lag_entries", "", "Entries by which the mirror is behind. Reported by the group's leader.", eachMirror(func(m *apitypes.Mirror) uint64 { return m.Lag })},
		{gauge, "mirror_heard", "", "1 while the mirror responds. Reported by the group's leader.", eachMirror(func(m *apitypes.Mirror) float64 { return boolean(m.Heard) })},
		{gauge, "start_time_seconds", "", "When the broker started, in seconds since 1970.", one(func(s *snapshot) float64 { return float64(s.node().Started.UnixMilli()) / 1000 })},
		{gauge, "memory_budget_used_bytes", "", "Memory that counts against a budget.", eachBudget(func(b figures.Budget) int64 { return b.Used })},
		{gauge, "memory_budget_limit_bytes", "", "Size of a budget of memory. Beyond it, work waits, goes on in smaller steps, or is refused.", eachBudget(func(b figures.Budget) int64 { return b.Limit })},
		{gauge, "log_disk_bytes", "", "Bytes of the write-ahead log on disk. If they stay above twice the live bytes plus 80 MiB, compaction can't keep up.", one(func(s *snapshot) int64 { return s.log().DiskBytes })},
		{gauge, "log_live_bytes", "", "Bytes of write-ahead log entries that are still needed.", one(func(s *snapshot) int64 { return s.log().LiveBytes })},
		{gauge, "log_segments", "", "Segment files of the write-ahead log.", one(func(s *snapshot) int { return s.log().Segments })},
		{counter, "log_compactions_total", "", "Segments that compaction has dropped.", one(func(s *snapshot) uint64 { return s.log().Compactions })},
		{gauge, "stream_disk_bytes", "", "Bytes of the streams' files on disk.", one(func(s *snapshot) int64 { return s.log().StreamBytes })},
		{counter, "stream_files_damaged_total", "", "Times that a stream's file was found damaged or missing. The count keeps rising while no other replica has the data.", one(func(s *snapshot) uint64 { return s.log().StreamDamage })},
		{counter, "stream_replay_paused_seconds_total", "", "Time for which replays of streams have paused for queues, summed over the readers.", total(func(t totals) float64 { return t.ReplayPauses })},
		{gauge, "stream_missing_messages", "", "Messages of this broker's streams that no running replica has.", one(func(s *snapshot) uint64 { return s.log().StreamMissing })},
		{gauge, "vhosts", "", "Virtual hosts.", total(func(t totals) int { return t.Vhosts })},
		{gauge, "exchanges", "", "Exchanges of all vhosts.", total(func(t totals) int { return t.Exchanges })},
		{gauge, "exchanges_by_type", "", "Exchanges of a type, in all vhosts. Every broker reports the same numbers.", labelled(exchangesByType, "type")},
		{counter, "exchange_type_messages_published_total", "", "Messages published to the exchanges of a type. AMQP's own types have no series.", eachExchangeType(func(t figures.ExchangeTraffic) uint64 { return t.Published })},
		{counter, "exchange_type_messages_unroutable_total", "", "Messages published to the exchanges of a type that reached no queue.", eachExchangeType(func(t figures.ExchangeTraffic) uint64 { return t.Unroutable })},
		{counter, "slow_subscribers_total", "", "Subscribers of STOMP and AMQP 1.0 that this broker has disconnected, because too much waited for them.", total(func(t totals) uint64 { return t.SlowSubscribers })},
		{counter, "slow_subscriber_messages_total", "", "Messages that waited for these subscribers then, and are dropped.", total(func(t totals) uint64 { return t.SlowMessages })},
		{counter, "history_messages_replayed_total", "", "Messages copied from recent-history exchanges to new bindings.", total(func(t totals) uint64 { return t.Replayed })},
		{gauge, "queues", "", "Queues of all vhosts.", one(func(s *snapshot) int { return len(s.source.QueueNames()) })},
		{gauge, "bindings", "", "Bindings of all vhosts.", total(func(t totals) int { return t.Bindings })},
		{gauge, "messages_ready", "", "Messages waiting in all queues, without those of streams.", total(func(t totals) uint64 { return t.MessagesReady })},
		{gauge, "messages_ready_by_priority", "", "Messages waiting at a priority, in all queues that use priorities.", labelled(totalPriorities, "priority")},
		{gauge, "queue_messages_ready_by_priority", "", "Messages waiting at a priority of the queue.", labelled(queuePriorities, "vhost", "queue", "priority")},
		{gauge, "messages_unacked", "", "Messages delivered and not yet acknowledged.", total(func(t totals) uint64 { return t.MessagesUnacked })},
		{gauge, "messages_delayed", "", "Messages that wait for their time or for a retry. They are neither ready nor unacknowledged.", total(func(t totals) uint64 { return t.MessagesDelayed })},
		{gauge, "queue_messages_delayed", "", "Messages of the queue that wait for their time or for a retry.", each(queues, func(q *queue) uint64 { return q.Delayed })},
		{gauge, "queue_next_due_time_seconds", "", "When the queue's first delayed message is due, in seconds since 1970.", each(delayingQueues, func(q *queue) float64 { return float64(q.NextDue) / 1000 })},
		{gauge, "queue_keys_held", "", "Keys that consumers hold, in a queue that is ordered by key. With fewer keys than consumers, some consumers are idle.", each(keyedQueues, func(q *queue) uint64 { return q.HeldKeys })},
		{gauge, "queue_deduplication_keys", "", "Keys that the queue remembers for deduplication. A queue without any has no series.", each(queues.without(func(q *queue) bool { return q.DeduplicationKeys == 0 }), func(q *queue) uint64 { return q.DeduplicationKeys })},
		{counter, "messages_retried_total", "", "Requeued messages that had to wait for a delayed retry.", total(func(t totals) uint64 { return t.Retried })},
		{counter, "queue_messages_retried_total", "", "Messages of the queue that had to wait for a delayed retry.", each(countedQueues, func(q *queue) uint64 { return q.Retried })},
		{counter, "messages_deduplicated_total", "", "Messages dropped because of their deduplication key, counted once per queue.", total(func(t totals) uint64 { return t.Deduplicated })},
		{counter, "queue_messages_deduplicated_total", "", "Messages that the queue dropped because of their deduplication key.", each(countedQueues, func(q *queue) uint64 { return q.Deduplicated })},
		{counter, "consumer_timeouts_total", "", "Times that a consumer did not acknowledge in time.", total(func(t totals) uint64 { return t.ConsumerTimeouts })},
		{counter, "queue_consumer_timeouts_total", "", "Times that a consumer of the queue did not acknowledge in time.", each(countedQueues, func(q *queue) uint64 { return q.ConsumerTimeouts })},
		{counter, "messages_over_delivery_limit_total", "", "Messages dead-lettered or dropped because of a delivery limit.", total(func(t totals) uint64 { return t.OverDeliveryLimit })},
		{counter, "queue_messages_over_delivery_limit_total", "", "Messages of the queue dead-lettered or dropped because of its delivery limit.", each(countedQueues, func(q *queue) uint64 { return q.OverDeliveryLimit })},
		{counter, "messages_removed_total", "", "Messages that left a queue or that a queue did not store, by reason.", totalBy[figures.Removal]("reason", func(t totals) []uint64 { return t.Removed[:] })},
		{counter, "queue_messages_removed_total", "", "Messages that left the queue or that it did not store, by reason.", eachQueueBy[figures.Removal]("reason", func(q *queue) []uint64 { return q.Removed[:] })},
		{counter, "dead_letters_delivered_total", "", "Dead letters that reached a queue.", total(func(t totals) uint64 { return t.DeadLettered })},
		{counter, "queue_dead_letters_delivered_total", "", "Dead letters of the queue that reached a queue.", each(deadLetteringQueues, func(q *queue) uint64 { return q.DeadLettered })},
		{counter, "dead_letter_attempts_failed_total", "", "Failed attempts to deliver a dead letter that an at-least-once queue keeps.", total(func(t totals) uint64 { return t.Deaths.Kept })},
		{counter, "messages_discarded_total", "", "Dead messages that reached no queue, by cause.", totalBy[figures.Discard]("cause", func(t totals) []uint64 { return t.Discarded[:] })},
		{counter, "queue_messages_discarded_total", "", "Dead messages of the queue that reached no queue, by cause.", eachQueueBy[figures.Discard]("cause", func(q *queue) []uint64 { return q.Discarded[:] })},
		{gauge, "messages_bytes", "", "Bytes of the messages in all queues.", total(func(t totals) uint64 { return t.MessagesBytes })},
		{counter, "messages_duplicate_total", "", "Duplicate publishes of idempotent producers to the groups that this broker leads.", total(func(t totals) uint64 { return t.Duplicates })},
		{counter, "messages_too_old_total", "", "Publishes refused by the groups that this broker leads because their sequence was too far below the producer's highest. Two programs may share a producer name, or one has restarted its sequence.", total(func(t totals) uint64 { return t.TooOld })},
		{counter, "messages_delivered_no_ack_total", "", "Messages delivered without acknowledgement.", total(func(t totals) uint64 { return t.DeliverNoAck + t.GetNoAck })},
		{counter, "queue_messages_delivered_total", "", "Messages of the queue delivered or fetched by basic.get.", queueCounter(func(c *counters) uint64 { return c.DeliverGet() })},
		{gauge, "queues_without_series", "", "Queues over the limit on per-queue series. The totals include them.", one(func(s *snapshot) int { return len(s.omittedQueues) })},
		{gauge, "login_backend_down", "", "1 if this broker's last request to a backend for logins (ldap, http or oauth2) has failed.", labelled(loginBackends, "backend")},
		{gauge, "mqtt_sessions", "", "MQTT sessions of the whole cluster, with or without a connection.", total(func(t totals) int64 { return t.MQTT.Sessions })},
		{gauge, "mqtt_sessions_bytes", "", "Estimated memory of these sessions on each broker, without their queues.", total(func(t totals) int64 { return t.MQTT.SessionBytes })},
		{gauge, "mqtt_retained_messages", "", "Retained messages of the whole cluster.", total(func(t totals) int64 { return t.MQTT.Retained })},
		{gauge, "mqtt_retained_bytes", "", "Estimated memory of the retained messages on each broker.", total(func(t totals) int64 { return t.MQTT.RetainedBytes })},
		{gauge, "mqtt_limit_bytes", "", "Limit on the memory of the persistent sessions, and separately on that of the clean ones.", total(func(t totals) int64 { return t.MQTT.MaxBytes })},
		{gauge, "mqtt_retained_limit_bytes", "", "Limit on the memory of the retained messages.", total(func(t totals) int64 { return t.MQTT.MaxRetainedBytes })},
		{gauge, "mqtt_queues_bytes", "", "Estimated memory of the sessions' queues and bindings on each broker, without their messages.", total(func(t totals) int64 { return t.MQTT.QueueBytes })},
		{gauge, "mqtt_queues_limit_bytes", "", "Limit on the memory of these queues and bindings.", total(func(t totals) int64 { return t.MQTT.MaxQueueBytes })},
		{counter, "mqtt_messages_dropped_total", "", "Messages that this broker has not sent to an MQTT client, by reason. A message counts once for each client.", totalBy[figures.MQTTDrop]("reason", func(t totals) []uint64 { return t.MQTT.Dropped[:] })},
		{gauge, "links", "", "Shovels, federation links and moves that this broker reports.", one(func(s *snapshot) int { return len(s.links()) })},
		{gauge, "links_down", "", "Links that this broker reports, and that have failed or are stopped.", count(allLinks, (*link).Down)},
		{gauge, "link_up", "", "1 while both ends of the link are connected.", each(links, func(l *link) float64 { return boolean(l.State == apitypes.LinkRunning) })},
		{gauge, "link_exactly_once", "", "1 if the link passes each message exactly once; 0 if a failure can make it pass one twice.", each(links, func(l *link) float64 { return boolean(l.ExactlyOnce) })},
		{counter, "link_messages_total", "", "Messages that the link has passed on this broker since the link's start.", each(links, func(l *link) uint64 { return l.Passed })},
		{gauge, "broker_up", "", "1 while the named broker is reachable from this one and takes part in the cluster.", each(brokers, func(b *apitypes.Broker) float64 { return boolean(b.Running) })},
		{gauge, "broker_in_other_cluster", "", "1 while the named broker is refused because it belongs to another cluster.",
			each(brokers, func(b *apitypes.Broker) float64 { return boolean(b.OtherCluster) })},
		{counter, "promotions_total", "", "Changes of groups' leaders that this broker has seen since its start.", one(func(s *snapshot) uint64 { return s.cluster().PromotionsTotal })},
		{counter, "promotions_unclean_total", "", "Leader changes that may have lost a confirmed message whose ack quorum is between 1 and the majority.", one(func(s *snapshot) uint64 { return s.cluster().PromotionsUnclean })},
		{gauge, "build_info", "", "Always 1. The labels give the broker's name and versions.", labelled(func(s *snapshot, add addSeries) {
			add(1, s.node().Name, s.version, runtime.Version())
		}, "broker", "version", "go")},
	}},
}
