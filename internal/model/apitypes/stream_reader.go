package apitypes

// The states of a StreamReader.
const (
	ReaderActive  = "active"
	ReaderWaiting = "waiting" // a single active consumer whose turn has not come
	ReaderAbsent  = "absent"  // an offset is stored under a name that no active reader has
)

// StreamProtocol is the value of Connection.Protocol for the stream protocol.
const StreamProtocol = "stream"

// StreamReader is a consumer of a stream, or a name with a stored offset. It is a MirrorMQ extension. The numbers
// that are pointers are nil if the reader waits, or if the stream's leader has not answered.
type StreamReader struct {
	Vhost  string `json:"vhost"`
	Stream string `json:"stream"`
	Name   string `json:"name"` // "" if the client has given none
	State  string `json:"state"`

	Offset       *uint64 `json:"offset"` // of the last message that the reader has got or skipped; nil if there is none
	StoredOffset *uint64 `json:"stored_offset"`
	Lag          *uint64 `json:"lag"`     // the retained messages after Offset
	LagAge       *int64  `json:"lag_age"` // the age of the oldest of them, in ms
	Missed       uint64  `json:"missed"`  // the messages after Offset that the stream no longer has
	// RetentionUsed says how close the reader is to losing messages, from 0 to 1. At 1, the stream's limits on size
	// or age remove the reader's next message.
	RetentionUsed *float64 `json:"retention_used"`

	// An absent reader lacks these fields.
	Protocol    string          `json:"protocol,omitempty"`
	ConsumerTag string          `json:"consumer_tag,omitempty"`
	Channel     *ChannelDetails `json:"channel_details,omitempty"`

	Subscription *StreamSubscription `json:"-"` // only for the stream protocol
}

// Key returns the vhost and the name of the reader's stream.
func (r *StreamReader) Key() QueueName { return QueueName{Vhost: r.Vhost, Name: r.Stream} }

// Title returns the reader's name, or else the name that its client gave the connection, or else its tag.
func (r *StreamReader) Title() string {
	switch {
	case r.Name != "":
		return r.Name
	case r.Channel != nil && r.Channel.UserName != "":
		return r.Channel.UserName
	}
	return r.ConsumerTag
}

// Risk returns RetentionUsed, or 0 if that is unknown.
func (r *StreamReader) Risk() float64 {
	if r.RetentionUsed == nil {
		return 0
	}
	return *r.RetentionUsed
}

// StreamSubscription holds what only a reader of the stream protocol has.
type StreamSubscription struct {
	ID         uint8          `json:"subscription_id"`
	Credits    int64          `json:"credits"`
	Consumed   uint64         `json:"consumed"`
	Active     bool           `json:"active"`
	Status     string         `json:"activity_status"`
	Properties map[string]any `json:"properties"`
	Partition  int32          `json:"partition_index"` // in its super stream, or -1; MirrorMQ extension
}

// StreamConsumer is a reader of the stream protocol, in RabbitMQ's format.
type StreamConsumer struct {
	StreamSubscription
	Queue      QueueName    `json:"queue"`
	Connection StreamClient `json:"connection_details"`
	Offset     uint64       `json:"offset"`
	Lag        uint64       `json:"offset_lag"`
}

// StreamPublisher is a publisher of the stream protocol. Its numbers count messages.
type StreamPublisher struct {
	ID         uint8        `json:"publisher_id"`
	Reference  string       `json:"reference"` // the producer's name, or ""
	Queue      QueueName    `json:"queue"`
	Connection StreamClient `json:"connection_details"`
	Published  uint64       `json:"published"`
	Confirmed  uint64       `json:"confirmed"`
	Errored    uint64       `json:"errored"`
}

// StreamClient names a connection of the stream protocol.
type StreamClient struct {
	Name     string `json:"name"`
	User     string `json:"user"`
	Node     string `json:"node"`
	PeerHost string `json:"peer_host"`
	PeerPort int    `json:"peer_port"`
}

// StreamClient names the channel's connection.
func (c ChannelDetails) StreamClient() StreamClient {
	return StreamClient{Name: c.ConnectionName, User: c.User, Node: c.Node, PeerHost: c.PeerHost, PeerPort: c.PeerPort}
}

// StreamReplica describes one broker's replica of a stream. It is a MirrorMQ extension.
type StreamReplica struct {
	QueueStream
	Node    string `json:"node"`
	Epoch   uint64 `json:"epoch"`   // the term of the group's leader
	Readers int    `json:"readers"` // those that are connected to this broker
}
