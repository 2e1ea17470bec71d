package catalogue

import "slices"

// Each row is one setting. Name is its argument in a declaration, and PolicyKey is its key in a policy; a row may
// lack either. The columns Classic, Quorum and Stream say what each queue type does with the setting:
//
//	Compared   accepts it, and a redeclaration must repeat the value
//	Taken      accepts it, and ignores another value in a redeclaration
//	Tolerated  refuses the argument, but a policy with the key still applies to the queue
//	(omitted)  refuses the argument, and a policy with the key skips the queue, unless the row is only for exchanges
//
// The column Exchange names the exchange type that accepts the setting. Traits adds special rules:
//
//	Limit        the smaller of a policy's and an operator policy's value applies
//	Warned       a redeclaration with another value gets a warning
//	OnceIgnored  release 0.2.0 ignored the argument, so its exports may have invalid values
//	Unchecked    only a stream's declaration is checked against the row
//	AnyValue     a declaration may give any value
//	Dependent    a declaration must also have the argument that Needs names
//	OrDigits     a declaration may write the number as text
//	AckQuorum    the value may also be a number of replicas
//	HeaderName   the value is a text of 1 to 255 bytes
//	Age          the value is a number and a unit, such as 7D
//	Placing      the setting counts only when the queue is created
//
// Refusal and PolicyRefusal are RabbitMQ's error texts for an invalid value in a declaration and in a policy. The
// field Also is a choice that is accepted, but not offered. Title and Help describe the setting to users, and Flag
// and Usage define its command-line flag. NoEffect is the reason in the warning that a policy's key does nothing.
//
// The parts of the table are functions, so that a program that never reads the table doesn't build it at its start.

// notValid begins most of RabbitMQ's errors about a policy's value.
const notValid = "is not a valid "

// tenYears is the longest time to live, in milliseconds.
const tenYears = 315360000000

func atMost(n int64) *int64 { return &n }

// usual returns the settings that most installations use.
func usual() []Argument {
	return []Argument{{
		Name: "x-message-ttl", Classic: Compared, Quorum: Compared, Kind: Milliseconds, Max: atMost(tenYears), Traits: Limit,
		PolicyKey: "message-ttl", OperatorPolicy: true, PolicyRefusal: notValid + "message TTL",
		Title: "Message TTL", Help: "A message expires after it has waited this long, or earlier if its own expiration says so.",
		Flag: "ttl", Usage: "a message expires after it has waited for `TIME`",
	}, {
		Name: "x-dead-letter-exchange", Classic: Compared, Quorum: Compared, Kind: ExchangeName,
		PolicyKey: "dead-letter-exchange", PolicyRefusal: notValid + "dead letter exchange name",
		Title: "Dead-letter exchange", Help: "Rejected, expired and dropped messages go to this exchange.",
		Flag: "dead-letter", Usage: "send rejected, expired and dropped messages to `EXCHANGE`",
	}, {
		Name: "x-dead-letter-routing-key", Classic: Compared, Quorum: Compared, Kind: Text, Traits: Dependent,
		Needs: "x-dead-letter-exchange", Refusal: "routing_key_but_no_dlx_defined",
		PolicyKey: "dead-letter-routing-key", PolicyRefusal: notValid + "dead letter routing key",
		Title: "Dead-letter routing key",
		Help:  "Dead letters get this routing key instead of their own. It needs a dead-letter exchange.",
		Flag:  "dead-letter-key", Usage: "give dead letters the routing key `KEY`",
	}, {
		Name: "x-max-length", Classic: Compared, Quorum: Compared, Kind: Count, Traits: Limit,
		PolicyKey: "max-length", OperatorPolicy: true, PolicyRefusal: notValid + "maximum length",
		Title: "Maximum length", Help: "The queue holds at most this many ready messages.",
		Flag: "max-length", Usage: "hold at most `N` ready messages",
	}, {
		Name: "x-max-length-bytes", Classic: Compared, Quorum: Compared, Stream: Compared, Kind: Bytes, Traits: Limit,
		PolicyKey: "max-length-bytes", OperatorPolicy: true, PolicyRefusal: notValid + "maximum length in bytes",
		Title: "Maximum size", Help: "The bodies of the ready messages have at most this size in total. A stream removes its oldest segments.",
		Flag: "max-length-bytes", Usage: "hold at most `SIZE` of ready bodies, such as 500MiB",
	}, {
		Name: "x-overflow", Classic: Compared, Quorum: Compared, Kind: Choice,
		Choices: []string{"drop-head", "reject-publish", "reject-publish-dlx"}, Refusal: "invalid_overflow",
		PolicyKey: "overflow", OperatorPolicy: true, PolicyRefusal: notValid + "overflow value",
		Title: "Overflow",
		Help:  "A full queue drops its oldest message (the default), refuses the new one, or refuses and dead-letters it.",
		Flag:  "overflow",
		Usage: "when the queue is full, use `MODE`: drop-head (the default), reject-publish or reject-publish-dlx",
	}, {
		Name: "x-queue-type", Classic: Compared, Quorum: Compared, Stream: Compared, Kind: Choice,
		Choices: []string{"classic", "quorum", "stream"}, Refusal: `"unsupported queue type '%v'"`,
		Title: "Queue type", Help: "MirrorMQ replicates all types. They take different arguments, and a stream keeps its messages.",
		Flag: "type", Usage: "`TYPE`: classic, quorum or stream; MirrorMQ mirrors all",
	}, {
		Name: "x-expires", Classic: Compared, Quorum: Compared, Kind: Milliseconds, Min: 1, Max: atMost(tenYears), Traits: Limit,
		PolicyKey: "expires", OperatorPolicy: true, PolicyRefusal: notValid + "queue expiry",
		Title: "Queue expiry", Help: "The queue and its messages are deleted after this long without a consumer, get, declare or delayed message.",
		Flag: "expires", Usage: "delete the queue after it has been unused for `TIME`",
	}}
}

// delivery returns the common settings that decide who gets a message.
func delivery() []Argument {
	return []Argument{{
		Name: "x-delivery-limit", Quorum: Compared, Kind: Count, Min: -1, Traits: Limit | AnyValue,
		PolicyKey: "delivery-limit", OperatorPolicy: true, PolicyRefusal: notValid + "delivery limit",
		Title: "Delivery limit", Help: "A message is dead-lettered or dropped after this many redeliveries. -1 sets no limit.",
		Flag: "delivery-limit", Usage: "dead-letter a message after `N` redeliveries; for quorum queues",
	}, {
		Name: "x-dead-letter-strategy", Quorum: Compared, Kind: Choice,
		Choices: []string{"at-most-once", "at-least-once"}, Refusal: "invalid_dlx_strategy",
		PolicyKey: "dead-letter-strategy", PolicyRefusal: notValid + "dead letter strategy",
		Title: "Dead-letter strategy", Help: "By default, a dead letter waits for a full target. With at-most-once it is dropped. With at-least-once it also waits for a route.",
	}, {
		Name: "x-max-priority", Classic: Compared, Kind: Count, Max: atMost(255),
		Refusal: "{max_value_exceeded,%v}",
		Title:   "Maximum priority",
		Help:    "The queue delivers higher priorities first, up to this one. Quorum queues have priorities without it.",
		Flag:    "max-priority", Usage: "deliver by priority, from 0 to `N`; for classic queues",
	}, {
		Name: "x-single-active-consumer", Classic: Compared, Quorum: Compared, Kind: Boolean,
		Title: "Single active consumer", Help: "One consumer gets all messages. The next one takes over when it leaves.",
		Flag: "single-active", Usage: "deliver to only one consumer at a time",
	}, {
		Name: "alternate-exchange", Exchange: anyType, Kind: ExchangeName,
		PolicyKey: "alternate-exchange", PolicyRefusal: notValid + "alternate exchange name",
		Title: "Alternate exchange", Help: "Messages that match no binding go to this exchange.",
		Flag: "alternate", Usage: "send messages that match no binding to `EXCHANGE`",
	}, {
		Name: "x-consumer-timeout", Classic: Taken, Quorum: Taken, Stream: Taken, Kind: Milliseconds,
		Traits:    Warned | OnceIgnored | OrDigits,
		PolicyKey: "consumer-timeout", PolicyRefusal: notValid + "consumer timeout",
		Title: "Consumer timeout",
		Help:  "A consumer loses a message that it holds this long without acknowledging it. 0 sets no limit. Streams ignore it.",
		Flag:  "consumer-timeout", Usage: "cancel a consumer that holds a message for `TIME`",
	}}
}

// features returns the settings of retries, ack quorums, order by key and deduplication.
func features() []Argument {
	return []Argument{{
		Name: "x-delayed-retry-type", Classic: Taken, Quorum: Taken, Kind: Choice, Traits: Warned | OnceIgnored,
		Choices: []string{"all", "failed", "returned", "disabled"}, Needs: "x-delayed-retry-min",
		Refusal:   `"unsupported delayed retry type '%v'"`,
		PolicyKey: "delayed-retry-type", OperatorPolicy: true, PolicyRefusal: notValid + "delayed retry type",
		Title: "Delayed retry", Help: "Requeued messages of this kind pause before their next delivery. It needs a first retry pause.",
		Flag: "retry", Usage: "make requeued messages of this `KIND` wait: all, failed or returned",
	}, {
		Name: "x-delayed-retry-min", Classic: Taken, Quorum: Taken, Kind: Milliseconds, Min: 1, Traits: Warned | OnceIgnored,
		Needs:     "x-delayed-retry-type",
		PolicyKey: "delayed-retry-min", OperatorPolicy: true, PolicyRefusal: notValid + "delayed retry minimum delay",
		Title: "First retry pause", Help: "The first retry waits this long. It needs delayed retry, which makes no pause without it.",
		Flag: "retry-min", Usage: "the first retry waits for `TIME`",
	}, {
		Name: "x-delayed-retry-max", Classic: Taken, Quorum: Taken, Kind: Milliseconds, Min: 1, Traits: Warned | OnceIgnored,
		Needs:     "x-delayed-retry-type",
		PolicyKey: "delayed-retry-max", OperatorPolicy: true, PolicyRefusal: notValid + "delayed retry maximum delay",
		Title: "Longest retry pause",
		Help:  "The pause grows up to this time. The default is the first pause, or no limit with a multiplier.",
		Flag:  "retry-max", Usage: "each failure makes the wait longer, up to `TIME`",
	}, {
		Name: "x-delayed-retry-multiplier", Classic: Taken, Quorum: Taken, Kind: Count, Min: 1, Traits: Warned | OnceIgnored,
		Needs:     "x-delayed-retry-type",
		PolicyKey: "delayed-retry-multiplier", OperatorPolicy: true, PolicyRefusal: notValid + "delayed retry multiplier",
		Title: "Retry multiplier", Help: "Each retry multiplies the pause by this number.",
		Flag: "retry-multiplier", Usage: "each retry multiplies the wait by `N`",
	}, {
		Name: "x-ack-quorum", Classic: Compared, Quorum: Compared, Stream: Compared, Kind: Text, Traits: AckQuorum,
		Choices:   []string{"majority", "all", "leader"},
		PolicyKey: "ack-quorum", OperatorPolicy: true, PolicyRefusal: notValid + "ack quorum: use leader, majority, all or a number",
		Title: "Ack quorum", Help: "A publish is confirmed once these replicas have it: majority, all, leader or a number.",
		Flag: "ack-quorum", Usage: "confirm publishes at `QUORUM`: leader, a number, majority or all",
	}, {
		Name: "x-group-header", Classic: Taken, Quorum: Taken, Kind: Text, Traits: Warned | OnceIgnored | HeaderName,
		Title: "Order by header", Help: "Messages with the same value of this header go to one consumer at a time, in order.",
		Flag: "group-header", Usage: "keep the order of messages with the same value of `HEADER`",
	}, {
		Name: "x-message-deduplication", Classic: Taken, Quorum: Taken, Stream: Declared, Exchange: anyType, Kind: Boolean,
		Traits:    Warned | OnceIgnored,
		PolicyKey: "message-deduplication", PolicyRefusal: notValid + "message-deduplication value: use true or false",
		Title: "Deduplication", Help: "A message is dropped if its key is known. A policy turns this on only for classic and quorum queues.",
		Flag: "deduplicate", Usage: "drop messages whose deduplication key is known",
	}, {
		Name: "x-cache-size", Classic: Taken, Quorum: Taken, Stream: Declared, Exchange: anyType, Kind: Count, Min: 1, Traits: Warned | Unchecked,
		Needs:     "x-message-deduplication",
		PolicyKey: "cache-size", PolicyRefusal: notValid + "cache size",
		Title: "Remembered keys", Help: "Deduplication remembers this many of the latest keys, at most 1,000,000.",
		Flag: "cache-size", Usage: "remember the latest `N` keys",
	}, {
		Name: "x-cache-ttl", Classic: Taken, Quorum: Taken, Stream: Declared, Exchange: anyType, Kind: Milliseconds, Min: 1,
		Traits:    Warned | Unchecked,
		Needs:     "x-message-deduplication",
		PolicyKey: "cache-ttl", PolicyRefusal: notValid + "cache TTL",
		Title: "Key TTL", Help: "Deduplication remembers each key this long. Without it, keys don't expire.",
		Flag: "cache-ttl", Usage: "remember each key for `TIME`",
	}, {
		Name: "x-deduplication-header", Classic: Taken, Quorum: Taken, Stream: Declared, Exchange: anyType, Kind: Text,
		Traits:    Warned | Unchecked | HeaderName,
		Needs:     "x-message-deduplication",
		PolicyKey: "deduplication-header", PolicyRefusal: notValid + "name of a deduplication header",
		Title: "Deduplication header", Help: "Deduplication reads the key from this header instead of x-deduplication-header.",
		Flag: "deduplication-header", Usage: "read the key from `HEADER`",
	}}
}

// ofStreams returns the settings that only streams have.
func ofStreams() []Argument {
	return []Argument{{
		Name: "x-max-age", Stream: Compared, Kind: Text, Traits: Unchecked | Age,
		Choices: []string{"1h", "7D", "1M"}, Refusal: "invalid_max_age",
		PolicyKey: "max-age", PolicyRefusal: notValid + "max age",
		Title: "Maximum age", Help: "A stream removes the segments whose messages are all older than this, such as 7D.",
		Flag: "max-age", Usage: "a stream keeps messages for `AGE`: a number and Y, M, D, h, m or s",
	}, {
		Name: "x-stream-max-segment-size-bytes", Stream: Compared, Kind: Bytes, Max: atMost(3_000_000_000), Traits: Unchecked,
		PolicyKey: "stream-max-segment-size-bytes", PolicyRefusal: notValid + "segment size",
		Title: "Segment size", Help: "A stream begins a new segment file at this size. The default is 500,000,000 bytes.",
		Flag: "segment-size", Usage: "a stream begins a new segment file at `SIZE`",
	}, {
		Name: "x-stream-filter-size-bytes", Classic: Tolerated, Quorum: Tolerated, Stream: Taken, Kind: Bytes,
		Min: 16, Max: atMost(255), Traits: Unchecked,
		PolicyKey: "stream-filter-size-bytes", PolicyRefusal: notValid + "filter size. Valid range is 16-255",
		Title: "Filter size", Help: "Each chunk of a stream records its filter values in this many bytes. The default is 16.",
	}}
}

// routing returns the settings of the special exchanges and of federation.
func routing() []Argument {
	return []Argument{{
		Name: "x-delayed-type", Exchange: "x-delayed-message", Kind: Choice, Traits: Warned,
		Choices: []string{
			"direct", "fanout", "topic", "headers", "x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random",
			"x-recent-history", "x-message-deduplication",
		},
		Title: "Routes as", Help: "The delayed exchange routes as an exchange of this type.",
		Flag: "delayed-type", Usage: "x-delayed-message: route as an exchange of `TYPE`",
	}, {
		Name: "hash-header", Exchange: "x-consistent-hash", Kind: Text, Traits: Warned,
		Title: "Hashed header", Help: "The exchange hashes this header instead of the routing key.",
		Flag: "hash-header", Usage: "x-consistent-hash: hash `HEADER`, not the routing key",
	}, {
		Name: "hash-property", Exchange: "x-consistent-hash", Kind: Choice, Traits: Warned,
		Choices: []string{"message_id", "correlation_id", "timestamp"},
		Title:   "Hashed property", Help: "The exchange hashes this property instead of the routing key.",
		Flag: "hash-property", Usage: "x-consistent-hash: hash `PROPERTY`: message_id, correlation_id or timestamp",
	}, {
		Name: "x-recent-history-length", Exchange: "x-recent-history", Kind: Count, Min: 1, Max: atMost(10000), Traits: Warned,
		Title: "History length", Help: "A new binding gets this many of the latest messages. The default is 20.",
		Flag: "history-length", Usage: "x-recent-history: keep the latest `N` messages",
	}, {
		PolicyKey: "federation-upstream-set", Classic: Taken, Quorum: Taken, Stream: Tolerated, Exchange: anyType, Kind: Text,
		PolicyRefusal: notValid + "federation upstream set name",
		Title:         "Federation upstream set",
		Help:          "Messages come from the upstreams of this set. The set \"all\" has every upstream.",
		Flag:          "federation-upstream-set", Usage: "federate from the upstreams of the set `NAME`, such as all",
	}, {
		PolicyKey: "federation-upstream", Classic: Taken, Quorum: Taken, Stream: Tolerated, Exchange: anyType, Kind: Text,
		PolicyRefusal: notValid + "federation upstream name",
		Title:         "Federation upstream", Help: "Messages come from this upstream.",
		Flag: "federation-upstream", Usage: "federate from the upstream `NAME`",
	}, {
		PolicyKey: "federation-upstream-pattern", Classic: Taken, Quorum: Taken, Stream: Tolerated, Exchange: anyType, Kind: Text,
		PolicyRefusal: notValid + "federation upstream pattern name",
		Title:         "Federation upstream pattern", Help: "Messages come from the upstreams whose names match this regular expression.",
	}}
}

// placement returns the settings that place a queue's leader, and other programs' names for settings.
func placement() []Argument {
	return []Argument{{
		Name: "x-queue-leader-locator", Classic: Taken, Quorum: Compared, Stream: Compared, Kind: Choice, Traits: Placing,
		Choices: []string{"client-local", "balanced", "random", "least-leaders"}, Also: "min-masters",
		Refusal:   "invalid_queue_locator_arg",
		PolicyKey: "queue-leader-locator", PolicyRefusal: "invalid queue-leader-locator value",
		Title: "Leader locator",
		Help:  "A new queue's leader is the declaring broker (client-local), or the one with the fewest queues.",
	}, {
		Name: "x-queue-master-locator", Classic: Compared, Kind: Choice, Traits: AnyValue | Placing,
		Choices:   []string{"client-local", "balanced", "random", "min-masters"},
		PolicyKey: "queue-master-locator", OperatorPolicy: true, PolicyRefusal: "invalid queue-master-locator value",
		Title: "Master locator", Help: "This is an older name for the leader locator of classic queues.",
	}, {
		PolicyKey: "ha-mode", Classic: Taken, Kind: Choice,
		Choices:        []string{"all", "exactly", "nodes"},
		OperatorPolicy: true, PolicyRefusal: notValid + "ha-mode value",
		Title: "Mirroring mode",
		Help:  "Queues that are not durable are stored and replicated too, except those of replies and subscriptions. --copies sets the number of replicas.",
	}, {
		Name: "x-hash-on", Exchange: "x-consistent-hash", Kind: Text,
		Title: "Hashed header (LavinMQ)", Help: "This is LavinMQ's name for hash-header.",
	}, {
		PolicyKey: "x-message-deduplication", Classic: Taken, Quorum: Taken, Kind: Boolean,
		PolicyRefusal: notValid + "x-message-deduplication value: use true or false",
		Title:         "Deduplication (plugin)", Help: "This is the name of message-deduplication in RabbitMQ's plugin.",
	}}
}

// These texts say why a setting has no effect. The first two are for Help, the others for NoEffect.
const (
	allMirrored = "Every replicated queue has as many replicas as the cluster's --copies says."
	onDisk      = "Messages are on disk, and the latest are in memory too."
	mirrored    = "a replicated queue has as many replicas as --copies says"
	stored      = "messages are on disk, and the latest in memory too"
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
		Name: "x-queue-mode", Classic: Compared, Kind: Choice,
		Choices: []string{"default", "lazy"}, Refusal: `"unsupported queue mode '%v'"`,
		PolicyKey: "queue-mode", PolicyRefusal: notValid + "queue-mode value",
		Title: "Queue mode", Help: onDisk, NoEffect: stored,
	}, {
		Name: "x-queue-version", Classic: Compared, Quorum: Tolerated, Stream: Tolerated, Kind: Count, Min: 1, Max: atMost(2),
		Refusal:   `"unsupported queue version '%v'"`,
		PolicyKey: "queue-version", OperatorPolicy: true, PolicyRefusal: notValid + "queue-version value",
		Title: "Queue version", Help: "MirrorMQ has one kind of storage.", NoEffect: "there is one kind of storage",
	}, {
		Name: "x-max-in-memory-length", Quorum: Compared, Kind: Count, Traits: Limit,
		PolicyKey: "max-in-memory-length", OperatorPolicy: true, PolicyRefusal: notValid + "maximum memory in bytes",
		Title: "Messages in memory", Help: onDisk, NoEffect: stored,
	}, {
		Name: "x-max-in-memory-bytes", Quorum: Compared, Kind: Bytes, Traits: Limit,
		PolicyKey: "max-in-memory-bytes", OperatorPolicy: true, PolicyRefusal: notValid + "maximum memory in bytes",
		Title: "Bytes in memory", Help: onDisk, NoEffect: stored,
	}, {
		Name: "x-consumer-disconnected-timeout", Classic: Taken, Quorum: Taken, Stream: Taken, Kind: Milliseconds, Traits: Unchecked,
		PolicyKey: "consumer-disconnected-timeout", PolicyRefusal: notValid + "consumer disconnected timeout",
		Title: "Disconnected consumer timeout", Help: "A lost broker's consumers lose their messages after a fixed time.",
		NoEffect: "the time after which a lost broker's consumers lose their messages is fixed",
	}, {
		Name: "x-cache-persistence", Classic: Taken, Quorum: Taken, Stream: Declared, Exchange: anyType, Kind: Text, Traits: Unchecked,
		Title: "Key storage", Help: "The keys of deduplication are replicated and on disk.",
	}}
}

func ofMirroring() []Argument {
	return []Argument{{
		Name: "x-quorum-initial-group-size", Quorum: Compared, Kind: Count, Min: 1,
		Title: "Initial group size", Help: allMirrored,
	}, {
		Name: "x-quorum-target-group-size", Quorum: Taken, Kind: Count, Min: 1, Traits: Unchecked,
		PolicyKey: "target-group-size", OperatorPolicy: true, PolicyRefusal: notValid + "qq target count value",
		Title: "Target group size", Help: allMirrored, NoEffect: mirrored,
	}, {
		Name: "x-initial-cluster-size", Stream: Compared, Kind: Count, Min: 1, Traits: Unchecked,
		PolicyKey: "initial-cluster-size", PolicyRefusal: notValid + "cluster size",
		Title: "Initial cluster size", Help: allMirrored, NoEffect: mirrored,
	}, {
		Name: "x-copies", Classic: Compared, Quorum: Compared, Stream: Compared, Kind: Count, Min: 1,
		Title: "Replicas", Help: allMirrored,
	}, {
		PolicyKey: "ha-params", Classic: Taken, Kind: Count,
		OperatorPolicy: true,
		Title:          "Mirroring parameters", Help: allMirrored, NoEffect: mirrored,
	}, {
		PolicyKey: "ha-sync-mode", Classic: Taken, Kind: Choice,
		Choices:        []string{"manual", "automatic"},
		OperatorPolicy: true, PolicyRefusal: `ha-sync-mode must be "manual" or "automatic"`,
		Title: "Mirror synchronisation", Help: allMirrored, NoEffect: mirrored,
	}, {
		PolicyKey: "ha-sync-batch-size", Classic: Taken, Quorum: Tolerated, Stream: Tolerated, Kind: Count, Min: 1,
		PolicyRefusal: notValid + "ha-sync-batch-size",
		Title:         "Mirror synchronisation batch", Help: allMirrored, NoEffect: mirrored,
	}, {
		PolicyKey: "ha-promote-on-shutdown", Classic: Taken, Kind: Choice,
		Choices:       []string{"always", "when-synced"},
		PolicyRefusal: `ha-promote-on-shutdown must be "always" or "when-synced"`,
		Title:         "Mirror promotion on shutdown", Help: allMirrored, NoEffect: mirrored,
	}, {
		PolicyKey: "ha-promote-on-failure", Classic: Taken, Kind: Choice,
		Choices:       []string{"always", "when-synced"},
		PolicyRefusal: `ha-promote-on-failure must be "always" or "when-synced"`,
		Title:         "Mirror promotion on failure", Help: allMirrored, NoEffect: mirrored,
	}, {
		PolicyKey: "member-placement-tag", Classic: Taken, Quorum: Taken, Stream: Taken, Kind: Text,
		OperatorPolicy: true, PolicyRefusal: notValid + "member-placement-tag value",
		Title: "Placement tag", Help: "Brokers have no tags.", NoEffect: "brokers have no tags",
	}}
}
