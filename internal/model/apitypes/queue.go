package apitypes

import (
	"cmp"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Queue is a queue with its counts. A broker lists all queues whenever it samples rates, so the
// struct must stay small. Large fields that are needed only in HTTP responses are therefore pointers.
type Queue struct {
	Name       string         `json:"name"`
	Vhost      string         `json:"vhost"`
	Type       string         `json:"type"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Exclusive  bool           `json:"exclusive"`
	Arguments  map[string]any `json:"arguments"`
	Node       string         `json:"node"`
	State      string         `json:"state"`
	Policy     *string        `json:"policy"`
	Operator   *string        `json:"operator_policy"`
	Effective  map[string]any `json:"effective_policy_definition"` // the policy merged with the operator policy
	// DeliveryLimit is the limit in force on a quorum queue, or nil if nothing sets one. RabbitMQ sends a number
	// or the text "unlimited".
	DeliveryLimit any `json:"delivery_limit,omitempty"`

	Consumers       int      `json:"consumers"`
	Messages        uint64   `json:"messages"`
	MessagesDetails *Details `json:"messages_details"`
	Ready           uint64   `json:"messages_ready"`
	ReadyDetails    *Details `json:"messages_ready_details"`
	Unacked         uint64   `json:"messages_unacknowledged"`
	UnackedDetails  *Details `json:"messages_unacknowledged_details"`
	Delayed         uint64   `json:"messages_delayed"` // waiting for a due time or a retry; neither ready nor unacked
	DelayedDetails  *Details `json:"messages_delayed_details"`
	NextDue         int64    `json:"next_delayed_at,omitempty"` // when the first delayed message is due, in ms since 1970
	Bytes           uint64   `json:"message_bytes"`
	BytesReady      uint64   `json:"message_bytes_ready"`
	BytesUnacked    uint64   `json:"message_bytes_unacknowledged"`
	// HeadTimestamp is the property timestamp of the first message, in seconds since 1970. It is nil if there is none.
	HeadTimestamp *uint64 `json:"head_message_timestamp,omitempty"`
	*QueueStorage
	*QueueStream // nil for the other types
	// Capacity is the fraction of time in which consumers could take more messages. Utilisation is
	// the same value under its older name.
	Capacity    float64 `json:"consumer_capacity"`
	Utilisation float64 `json:"consumer_utilisation"`

	MessageStats *MessageStats `json:"message_stats"`
	Owner        *Owner        `json:"owner_pid_details,omitempty"`
	Leader       string        `json:"leader,omitempty"`
	Members      []string      `json:"members,omitempty"`
	Online       []string      `json:"online,omitempty"` // the members that run
	// Details and Holders are set only in the response for a single queue. Holders is a MirrorMQ extension.
	Details *[]Consumer `json:"consumer_details,omitempty"`
	Holders *[]Holder   `json:"unacknowledged_details,omitempty"`
	// AttentionDetails explains the reasons in Attention. It is set only for a single queue that has some.
	AttentionDetails *[]Attention `json:"attention_details,omitempty"`

	// MirrorMQ extensions:
	// AckQuorum is the quorum in force, and is absent for a queue in memory. AckQuorumNote says why it is not the selected
	// one, or which publishes wait for more. AckQuorumShortage names the missing brokers while it can't be reached.
	AckQuorum         string `json:"ack_quorum,omitempty"`
	AckQuorumNote     string `json:"ack_quorum_note,omitempty"`
	AckQuorumShortage string `json:"ack_quorum_shortage,omitempty"`

	Group     uint32   `json:"group"`
	OldestAge int64    `json:"oldest_message_age"`  // in ms; 0 if the queue is empty
	Attention []string `json:"attention,omitempty"` // reasons why the queue may need an operator
	InMemory  bool     `json:"in_memory,omitempty"` // the queue is in one broker's memory, and has no replicas
	Paused    bool     `json:"paused,omitempty"`    // an operator has paused its deliveries
	// Overrides holds the settings that an operator has given to the queue, by their keys in policies.
	Overrides map[string]any `json:"overrides,omitempty"`
	// InForce has the same keys. It is set only for a single queue.
	InForce map[string]Setting `json:"settings_in_force,omitzero"`
	figures.Gauges
	figures.Events

	figures.Counters `json:"-"`
	// Oldest is the arrival time of the oldest message. It is zero if the queue is empty or the time
	// is unknown.
	Oldest time.Time `json:"-"`
	// ReadyByPriority has the priorities that hold ready messages. It is set only for Prometheus.
	ReadyByPriority map[uint8]uint64 `json:"-"`
	// BrokenExchange is set if the queue's dead-letter exchange is missing or routes nowhere.
	BrokenExchange  *Case `json:"-"`
	GetsDeadLetters bool  `json:"-"`
	// NotMirrored is set if the queue is in one broker's memory, although a new one would be replicated.
	NotMirrored bool `json:"not_mirrored,omitempty"`
	// OverflowByPolicy is set if the policy's key "overflow" (in Effective) overrules the queue's own x-overflow.
	OverflowByPolicy bool `json:"overflow_by_policy,omitempty"`
	// CountsUnknown is set if the queue's group has no majority, or if no leader confirms that the queue is empty. The API
	// then leaves the counts out, as RabbitMQ does.
	CountsUnknown bool `json:"counts_unknown,omitempty"`
	// DamagedAtLeast is set if the count of damaged messages is only a lower bound.
	DamagedAtLeast bool `json:"damaged_at_least,omitempty"`
	// Stale is set if the leader did not answer. The counters then have their last known values.
	Stale bool `json:"-"`
	// Epoch changes when the queue's leader or group changes. Such a change may leave some deliveries and
	// acks uncounted.
	Epoch uint64 `json:"-"`
}

// Setting is the value of a queue's setting that is in force.
type Setting struct {
	Value any    `json:"value"` // nil if an override turns the setting off
	From  string `json:"from"`  // a policies.Origin
}

// Stats returns q.MessageStats, or zero counters if that field is nil. RabbitMQ omits the field for
// an unused queue.
func (q *Queue) Stats() *MessageStats { return cmp.Or(q.MessageStats, &MessageStats{}) }

// Key returns the queue's vhost and name.
func (q *Queue) Key() QueueName { return QueueName{Vhost: q.Vhost, Name: q.Name} }

// Backlog returns the number of messages that wait for a consumer. A stream has none: its messages
// count as ready, but stay whether they are read or not.
func (q *Queue) Backlog() uint64 {
	if q.Type == "stream" {
		return 0
	}
	return q.Ready
}

// HasHead reports whether a leader has just counted a first message in the queue. A stream has none.
func (q *Queue) HasHead() bool { return !q.Stale && q.QueueStream == nil && !q.Oldest.IsZero() }

// QueueStream describes a stream. First and Next are MirrorMQ extensions.
type QueueStream struct {
	First     uint64 `json:"first_offset"`     // of the oldest message; Next if there is none
	Next      uint64 `json:"next_offset"`      // of the next message that is published
	Committed int64  `json:"committed_offset"` // Next - 1
	Segments  uint64 `json:"segments"`
}

// QueueStorage counts a queue's messages that are only in memory, and the messages that are on disk.
type QueueStorage struct {
	Memory             uint64 `json:"memory"` // the queue's memory use, in bytes
	MessagesRAM        uint64 `json:"messages_ram"`
	ReadyRAM           uint64 `json:"messages_ready_ram"`
	UnackedRAM         uint64 `json:"messages_unacknowledged_ram"`
	BytesRAM           uint64 `json:"message_bytes_ram"`
	MessagesPersistent uint64 `json:"messages_persistent"`
	BytesPersistent    uint64 `json:"message_bytes_persistent"`
}

// Owner is the connection of an exclusive queue.
type Owner struct {
	Name string `json:"name"`
}

// Consumer is a consumer of a queue.
type Consumer struct {
	Tag         string         `json:"consumer_tag"`
	AckRequired bool           `json:"ack_required"`
	Active      bool           `json:"active"`
	Status      string         `json:"activity_status"`
	Exclusive   bool           `json:"exclusive"`
	Prefetch    uint32         `json:"prefetch_count"`
	Arguments   map[string]any `json:"arguments"`
	Channel     ChannelDetails `json:"channel_details"`
	Queue       QueueName      `json:"queue"`
	Timeout     int            `json:"consumer_timeout"` // 0 means no acknowledgement timeout
}

// ChannelDetails names a consumer's channel.
type ChannelDetails struct {
	Name           string `json:"name"`
	Number         int    `json:"number"`
	ConnectionName string `json:"connection_name"`
	UserName       string `json:"user_provided_name,omitempty"` // client-provided connection name; MirrorMQ extension
	Node           string `json:"node"`
	PeerHost       string `json:"peer_host"`
	PeerPort       int    `json:"peer_port"`
	User           string `json:"user"`
}

// Holder is a channel that holds unacked messages.
type Holder struct {
	Channel  ChannelDetails `json:"channel_details"`
	Messages uint64         `json:"messages"`
	Age      int64          `json:"age"` // age of the oldest unacked delivery, in ms
}

// QueueName names a queue or an exchange.
type QueueName struct {
	Name  string `json:"name"`
	Vhost string `json:"vhost"`
}

// Compare orders names by vhost and name.
func (n QueueName) Compare(other QueueName) int {
	return cmp.Or(cmp.Compare(n.Vhost, other.Vhost), cmp.Compare(n.Name, other.Name))
}

// OrNull returns a pointer to the string, or nil (JSON null) if the string is empty.
func OrNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
