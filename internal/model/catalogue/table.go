package catalogue

import "slices"

// The tables are functions, so that a program that never asks for them spends nothing at its start.

var (
	queues, exchanges, both = []string{Queue}, []string{Exchange}, []string{Queue, Exchange}
	classic, quorum, stream = []string{"classic"}, []string{"quorum"}, []string{"stream"}
)

// tenYears is the longest time to live, in milliseconds.
const tenYears = 315360000000

func atMost(n int64) *int64 { return &n }

// usual returns the settings that most installations use.
func usual() []Argument {
	return []Argument{{
		Name: "x-message-ttl", PolicyKey: "message-ttl", OperatorPolicy: true, Of: queues, Kind: Milliseconds, Max: atMost(tenYears),
		Title: "Message TTL", Help: "A message expires after it has waited this long.",
	}, {
		Name: "x-dead-letter-exchange", PolicyKey: "dead-letter-exchange", Of: queues, Kind: ExchangeName,
		Title: "Dead-letter exchange", Help: "Rejected, expired and dropped messages go to this exchange.",
	}, {
		Name: "x-dead-letter-routing-key", PolicyKey: "dead-letter-routing-key", Of: queues, Kind: Text,
		Title: "Dead-letter routing key", Help: "Dead letters get this routing key instead of their own. It needs a dead-letter exchange.",
	}, {
		Name: "x-max-length", PolicyKey: "max-length", OperatorPolicy: true, Of: queues, Kind: Count,
		Title: "Maximum length", Help: "The queue holds at most this many ready messages.",
	}, {
		Name: "x-max-length-bytes", PolicyKey: "max-length-bytes", OperatorPolicy: true, Of: queues, Kind: Bytes,
		Title: "Maximum size", Help: "The bodies of the ready messages have at most this size in total.",
	}, {
		Name: "x-overflow", PolicyKey: "overflow", OperatorPolicy: true, Of: queues, Kind: Choice,
		Choices: []string{"drop-head", "reject-publish", "reject-publish-dlx"},
		Title:   "Overflow", Help: "A full queue drops its oldest message (the default), refuses the new one, or refuses and dead-letters it.",
	}, {
		Name: "x-queue-type", Of: queues, Kind: Choice,
		Choices: []string{"classic", "quorum"},
		Title:   "Queue type", Help: "MirrorMQ replicates both types. They differ in the arguments that they take.",
	}, {
		Name: "x-expires", PolicyKey: "expires", OperatorPolicy: true, Of: queues, Kind: Milliseconds, Min: 1, Max: atMost(tenYears),
		Title: "Queue expiry", Help: "The queue and its messages are deleted after the queue has been unused this long.",
	}, {
		Name: "x-delivery-limit", PolicyKey: "delivery-limit", OperatorPolicy: true, Of: queues, Types: quorum, Kind: Count, Min: -1,
		Title: "Delivery limit", Help: "A message is dead-lettered or dropped after this many redeliveries. -1 sets no limit.",
	}, {
		Name: "x-max-priority", Of: queues, Types: classic, Kind: Count, Max: atMost(255),
		Title: "Maximum priority", Help: "The queue delivers higher priorities first, up to this one. Quorum queues have priorities without it.",
	}, {
		Name: "x-single-active-consumer", Of: queues, Kind: Boolean,
		Title: "Single active consumer", Help: "One consumer gets all messages. The next one takes over when it leaves.",
	}, {
		Name: "alternate-exchange", PolicyKey: "alternate-exchange", Of: exchanges, Kind: ExchangeName,
		Title: "Alternate exchange", Help: "Messages that match no binding go to this exchange.",
	}, {
		Name: "x-consumer-timeout", PolicyKey: "consumer-timeout", Of: queues, Kind: Milliseconds,
		Title: "Consumer timeout", Help: "A consumer loses a message that it holds this long without acknowledging it. 0 sets no limit.",
	}}
}

// features returns the settings of retries, deduplication, federation and the special exchanges.
func features() []Argument {
	return []Argument{{
		Name: "x-delayed-retry-type", PolicyKey: "delayed-retry-type", OperatorPolicy: true, Of: queues, Kind: Choice,
		Choices: []string{"all", "failed", "returned", "disabled"},
		Title:   "Delayed retry", Help: "These returned messages pause before their next delivery. It needs a first retry pause.",
	}, {
		Name: "x-delayed-retry-min", PolicyKey: "delayed-retry-min", OperatorPolicy: true, Of: queues, Kind: Milliseconds, Min: 1,
		Title: "First retry pause", Help: "The first retry waits this long. It needs delayed retry.",
	}, {
		Name: "x-delayed-retry-max", PolicyKey: "delayed-retry-max", OperatorPolicy: true, Of: queues, Kind: Milliseconds, Min: 1,
		Title: "Longest retry pause", Help: "The pause grows with each failure, up to this time.",
	}, {
		Name: "x-delayed-retry-multiplier", PolicyKey: "delayed-retry-multiplier", OperatorPolicy: true, Of: queues, Kind: Count, Min: 1,
		Title: "Retry multiplier", Help: "Each retry multiplies the pause by this number.",
	}, {
		Name: "x-ack-quorum", Of: queues, Kind: Text,
		Choices: []string{"majority", "all", "leader"},
		Title:   "Ack quorum", Help: "A publish is confirmed once these copies have it: majority, all, leader or a number.",
	}, {
		Name: "x-group-header", Of: queues, Kind: Text,
		Title: "Order by header", Help: "Messages with the same value of this header go to one consumer at a time, in order.",
	}, {
		Name: "x-message-deduplication", PolicyKey: "message-deduplication", Of: both, Kind: Boolean,
		Title: "Deduplication", Help: "A message is dropped if its key is known. A policy turns this on only for queues.",
	}, {
		Name: "x-cache-size", PolicyKey: "cache-size", Of: both, Kind: Count, Min: 1,
		Title: "Remembered keys", Help: "Deduplication remembers this many of the latest keys.",
	}, {
		Name: "x-cache-ttl", PolicyKey: "cache-ttl", Of: both, Kind: Milliseconds, Min: 1,
		Title: "Key TTL", Help: "Deduplication remembers each key this long.",
	}, {
		Name: "x-deduplication-header", PolicyKey: "deduplication-header", Of: both, Kind: Text,
		Title: "Deduplication header", Help: "Deduplication reads the key from this header instead of x-deduplication-header.",
	}, {
		Name: "x-delayed-type", Of: exchanges, Types: []string{"x-delayed-message"}, Kind: Choice,
		Choices: []string{"direct", "fanout", "topic", "headers", "x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random", "x-recent-history", "x-message-deduplication"},
		Title:   "Routes as", Help: "The delayed exchange routes as an exchange of this type.",
	}, {
		Name: "hash-header", Of: exchanges, Types: []string{"x-consistent-hash"}, Kind: Text,
		Title: "Hashed header", Help: "The exchange hashes this header instead of the routing key.",
	}, {
		Name: "hash-property", Of: exchanges, Types: []string{"x-consistent-hash"}, Kind: Choice,
		Choices: []string{"message_id", "correlation_id", "timestamp"},
		Title:   "Hashed property", Help: "The exchange hashes this property instead of the routing key.",
	}, {
		Name: "x-recent-history-length", Of: exchanges, Types: []string{"x-recent-history"}, Kind: Count, Min: 1, Max: atMost(10000),
		Title: "History length", Help: "A new binding gets this many of the latest messages. The default is 20.",
	}, {
		PolicyKey: "federation-upstream-set", Of: both, Kind: Text,
		Title: "Federation upstream set", Help: "Messages come from the upstreams of this set. The set \"all\" has every upstream.",
	}, {
		PolicyKey: "federation-upstream", Of: both, Kind: Text,
		Title: "Federation upstream", Help: "Messages come from this upstream.",
	}, {
		PolicyKey: "federation-upstream-pattern", Of: both, Kind: Text,
		Title: "Federation upstream pattern", Help: "Messages come from the upstreams whose names match this regular expression.",
	}}
}

// placement returns the settings that place a queue's leader, and other programs' names for settings.
func placement() []Argument {
	return []Argument{{
		Name: "x-queue-leader-locator", PolicyKey: "queue-leader-locator", Of: queues, Kind: Choice,
		Choices: []string{"client-local", "balanced", "random", "least-leaders"},
		Title:   "Leader locator", Help: "A new queue's leader is the declaring broker (client-local), or the one with the fewest queues.",
	}, {
		Name: "x-queue-master-locator", PolicyKey: "queue-master-locator", OperatorPolicy: true, Of: queues, Types: classic, Kind: Choice,
		Choices: []string{"client-local", "balanced", "random", "min-masters"},
		Title:   "Master locator", Help: "This is an older name for the leader locator of classic queues.",
	}, {
		Name: "x-hash-on", Of: exchanges, Types: []string{"x-consistent-hash"}, Kind: Text,
		Title: "Hashed header (LavinMQ)", Help: "This is LavinMQ's name for hash-header.",
	}, {
		PolicyKey: "x-message-deduplication", Of: queues, Kind: Boolean,
		Title: "Deduplication (plugin)", Help: "This is the name of message-deduplication in RabbitMQ's plugin.",
	}}
}

// These texts say why a setting has no effect.
const (
	allMirrored = "Every durable queue has as many copies as the cluster's --copies says."
	onDisk      = "Messages are on disk, and the latest are in memory too."
	noStreams   = "MirrorMQ has no streams."
)

// ignored returns the settings that have no effect.
func ignored() []Argument {
	list := slices.Concat(ofStorage(), ofMirroring())
	for i := range list {
		list[i].Ignored = true
	}
	return list
}

func ofStorage() []Argument {
	return []Argument{{
		Name: "x-queue-mode", PolicyKey: "queue-mode", Of: queues, Types: classic, Kind: Choice,
		Choices: []string{"default", "lazy"},
		Title:   "Queue mode", Help: onDisk,
	}, {
		Name: "x-queue-version", PolicyKey: "queue-version", OperatorPolicy: true, Of: queues, Types: classic, Kind: Count, Min: 1, Max: atMost(2),
		Title: "Queue version", Help: "MirrorMQ has one kind of storage.",
	}, {
		Name: "x-dead-letter-strategy", PolicyKey: "dead-letter-strategy", Of: queues, Types: quorum, Kind: Choice,
		Choices: []string{"at-most-once", "at-least-once"},
		Title:   "Dead-letter strategy", Help: "Each target queue always gets a dead letter once.",
	}, {
		Name: "x-max-in-memory-length", PolicyKey: "max-in-memory-length", OperatorPolicy: true, Of: queues, Types: quorum, Kind: Count,
		Title: "Messages in memory", Help: onDisk,
	}, {
		Name: "x-max-in-memory-bytes", PolicyKey: "max-in-memory-bytes", OperatorPolicy: true, Of: queues, Types: quorum, Kind: Bytes,
		Title: "Bytes in memory", Help: onDisk,
	}, {
		Name: "x-consumer-disconnected-timeout", PolicyKey: "consumer-disconnected-timeout", Of: queues, Kind: Milliseconds,
		Title: "Disconnected consumer timeout", Help: "A lost broker's consumers lose their messages after a fixed time.",
	}, {
		Name: "x-cache-persistence", Of: both, Kind: Text,
		Title: "Key storage", Help: "The keys of deduplication are replicated and on disk.",
	}, {
		Name: "x-max-age", PolicyKey: "max-age", Of: queues, Types: stream, Kind: Text,
		Title: "Maximum age", Help: noStreams,
	}, {
		Name: "x-stream-max-segment-size-bytes", PolicyKey: "stream-max-segment-size-bytes", Of: queues, Types: stream, Kind: Bytes,
		Title: "Segment size", Help: noStreams,
	}, {
		Name: "x-stream-filter-size-bytes", PolicyKey: "stream-filter-size-bytes", Of: queues, Types: stream, Kind: Bytes, Min: 16,
		Title: "Filter size", Help: noStreams,
	}, {
		Name: "x-initial-cluster-size", PolicyKey: "initial-cluster-size", Of: queues, Types: stream, Kind: Count,
		Title: "Initial cluster size", Help: noStreams,
	}}
}

func ofMirroring() []Argument {
	return []Argument{{
		Name: "x-quorum-initial-group-size", Of: queues, Types: quorum, Kind: Count, Min: 1,
		Title: "Initial group size", Help: allMirrored,
	}, {
		Name: "x-quorum-target-group-size", PolicyKey: "target-group-size", OperatorPolicy: true, Of: queues, Types: quorum, Kind: Count, Min: 1,
		Title: "Target group size", Help: allMirrored,
	}, {
		Name: "x-copies", Of: queues, Kind: Count, Min: 1,
		Title: "Copies", Help: allMirrored,
	}, {
		PolicyKey: "ha-mode", OperatorPolicy: true, Of: queues, Types: classic, Kind: Choice,
		Choices: []string{"all", "exactly", "nodes"},
		Title:   "Mirroring mode", Help: allMirrored,
	}, {
		PolicyKey: "ha-params", OperatorPolicy: true, Of: queues, Types: classic, Kind: Count,
		Title: "Mirroring parameters", Help: allMirrored,
	}, {
		PolicyKey: "ha-sync-mode", OperatorPolicy: true, Of: queues, Types: classic, Kind: Choice,
		Choices: []string{"manual", "automatic"},
		Title:   "Mirror synchronisation", Help: allMirrored,
	}, {
		PolicyKey: "ha-sync-batch-size", Of: queues, Types: classic, Kind: Count, Min: 1,
		Title: "Mirror synchronisation batch", Help: allMirrored,
	}, {
		PolicyKey: "ha-promote-on-shutdown", Of: queues, Types: classic, Kind: Choice,
		Choices: []string{"always", "when-synced"},
		Title:   "Mirror promotion on shutdown", Help: allMirrored,
	}, {
		PolicyKey: "ha-promote-on-failure", Of: queues, Types: classic, Kind: Choice,
		Choices: []string{"always", "when-synced"},
		Title:   "Mirror promotion on failure", Help: allMirrored,
	}, {
		PolicyKey: "member-placement-tag", OperatorPolicy: true, Of: queues, Kind: Text,
		Title: "Placement tag", Help: "Brokers have no tags.",
	}}
}
