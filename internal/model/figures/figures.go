// Package figures defines the counters of a broker. Package messaging updates them, and the HTTP API and
// the metrics show them.
package figures

// Counters count messages since the broker's start.
type Counters struct {
	Publish          uint64 // messages published
	Confirm          uint64 // messages confirmed to their publishers
	ReturnUnroutable uint64 // mandatory messages returned
	DropUnroutable   uint64 // unroutable messages that were not mandatory
	Deliver          uint64 // deliveries to consumers that acknowledge
	DeliverNoAck     uint64 // deliveries to no-ack consumers
	Get              uint64 // basic.get with acknowledgement
	GetNoAck         uint64 // basic.get without acknowledgement
	GetEmpty         uint64 // basic.get that found nothing
	Redeliver        uint64 // how many of the Deliver and Get messages were redeliveries
	Ack              uint64 // messages acknowledged
}

// Add adds other counters to these.
func (c *Counters) Add(other *Counters) {
	c.Publish += other.Publish
	c.Confirm += other.Confirm
	c.ReturnUnroutable += other.ReturnUnroutable
	c.DropUnroutable += other.DropUnroutable
	c.Deliver += other.Deliver
	c.DeliverNoAck += other.DeliverNoAck
	c.Get += other.Get
	c.GetNoAck += other.GetNoAck
	c.GetEmpty += other.GetEmpty
	c.Redeliver += other.Redeliver
	c.Ack += other.Ack
}

// DeliverGet returns the number of messages sent to clients by any method.
func (c Counters) DeliverGet() uint64 { return c.Deliver + c.DeliverNoAck + c.Get + c.GetNoAck }

// Gauges holds the figures of a queue that reach the API as its leader has counted them.
type Gauges struct {
	HeldKeys uint64 `json:"keys_held"` // keys that consumers hold, in a queue that is ordered by key
	// DeduplicationKeys counts the keys that the queue remembers. Expired ones count until they are freed.
	DeduplicationKeys uint64 `json:"deduplication_keys,omitempty"`
	// ExtraMemory is the memory of deduplication keys, paused retries and the keys of an ordered queue, in bytes.
	ExtraMemory uint64 `json:"-"`
	// WaitsFor is set while the queue keeps messages that other queues should get.
	WaitsFor Shortage `json:"waits_for,omitempty"`
}

// Events counts what a queue did on its own, and what became of its messages.
type Events struct {
	Deduplicated     uint64 `json:"messages_deduplicated"` // messages dropped because the queue remembered their deduplication key
	Retried          uint64 `json:"messages_retried"`      // requeued messages that had to wait for a delayed retry
	ConsumerTimeouts uint64 `json:"consumer_timeouts"`     // times that a consumer or a basic.get did not acknowledge in time
	// OverDeliveryLimit counts the messages that were dead-lettered or dropped because of the delivery limit.
	OverDeliveryLimit uint64 `json:"messages_over_delivery_limit"`
	// Removed repeats the counts Deduplicated and OverDeliveryLimit, which keep their released names.
	Removed Removed `json:"messages_removed"`
	Fates
}

// EventCounts is the number of counts in Events.
const EventCounts = 5 + len(Removed{}) + len(Discarded{})

// Counts returns pointers to all counts.
func (e *Events) Counts() (all [EventCounts]*uint64) {
	list := append(all[:0], &e.Deduplicated, &e.Retried, &e.ConsumerTimeouts, &e.OverDeliveryLimit, &e.DeadLettered)
	for why := range e.Removed {
		list = append(list, &e.Removed[why])
	}
	for cause := range e.Discarded {
		list = append(list, &e.Discarded[cause])
	}
	return all
}

// MessageSizes holds the inclusive upper bounds, in bytes, of the histogram of published body
// sizes. Larger bodies go into an extra last bucket.
var MessageSizes = [...]int64{100, 1e3, 1e4, 1e5, 1e6, 1e7, 5e7, 1e8}

// Published holds details about the messages in Counters.Publish.
type Published struct {
	Confirmable uint64 // messages published on channels in confirm mode
	Routed      uint64 // messages routed, counted once per target queue
	Bytes       uint64 // total size of the bodies
	Sizes       [len(MessageSizes) + 1]uint64
}

// Add adds the given counts to p.
func (p *Published) Add(other *Published) {
	p.Confirmable += other.Confirmable
	p.Routed += other.Routed
	p.Bytes += other.Bytes
	for i, n := range other.Sizes {
		p.Sizes[i] += n
	}
}

// ExchangeTraffic counts the messages that clients have published to the exchanges of one type.
type ExchangeTraffic struct {
	Published  uint64
	Unroutable uint64 // how many of those messages reached no queue
}

// Totals are the counts of the whole broker.
type Totals struct {
	Counters
	Published
	Events
	Deaths            Deaths
	BytesIn, BytesOut uint64 // traffic of all connections, including closed ones

	Duplicates uint64 // publishes recognised as duplicates
	TooOld     uint64 // publishes refused because their sequence number was too far below the producer's highest one

	ExchangeTypes map[string]ExchangeTraffic // by type; AMQP's own types are not counted
	Replayed      uint64                     // messages copied from recent histories to new bindings
	ReplayPauses  float64                    // seconds for which the replays of streams have given way to queues
	// SlowSubscribers counts the subscribers that the broker has disconnected at their bound, and SlowMessages their messages.
	SlowSubscribers, SlowMessages uint64

	MQTT    MQTT
	Budgets []Budget

	ConnectionsOpened, ConnectionsClosed          uint64
	ChannelsOpened, ChannelsClosed                uint64
	QueuesDeclared, QueuesCreated, QueuesDeleted  uint64
	Connections, Channels, Consumers              int
	Vhosts, Exchanges, Queues, Bindings           int
	MessagesReady, MessagesUnacked, MessagesBytes uint64
	MessagesDelayed                               uint64
}

// Budget is one share of a broker's memory, in bytes.
type Budget struct {
	Name        string
	Used, Limit int64
}

// NamedCounters holds a channel's counts for one exchange or queue.
type NamedCounters struct {
	Name string
	Counters
}

// Breakdown divides a channel's counters by exchange and by queue. Both lists are sorted by name. They are bounded, so
// their sums may be lower than the channel's.
type Breakdown struct {
	Exchanges []NamedCounters // with Publish, Confirm and the two counts of unroutable messages
	Queues    []NamedCounters // with the other counts
}
