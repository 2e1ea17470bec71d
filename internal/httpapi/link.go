package httpapi

import "time"

// Link is the status of a shovel, a federation link or a move. It is a MirrorMQ extension. No field
// ever holds a password.
type Link struct {
	Vhost    string `json:"vhost"`
	Kind     string `json:"kind"`               // LinkShovel, LinkExchange, LinkQueue or LinkMove
	Name     string `json:"name"`               // of the shovel, the move, or the federated exchange or queue
	Upstream string `json:"upstream,omitempty"` // federation only
	Node     string `json:"node"`               // the broker that the link is assigned to; "" if none
	Owner    string `json:"owner"`              // the user whose rights the link has; "" if none

	State  string    `json:"state"`
	Reason string    `json:"reason,omitempty"` // why the link is not running
	Since  time.Time `json:"since,omitzero"`   // when the link entered its state
	// LastError stays after the link has recovered.
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`

	Passed      uint64  `json:"passed"` // messages since the link started on this broker
	Rate        float64 `json:"rate"`   // messages per second
	ExactlyOnce bool    `json:"exactly_once"`

	Source      LinkEnd `json:"source"`
	Destination LinkEnd `json:"destination"`
}

// LinkEnd is the source or the destination of a link.
type LinkEnd struct {
	URI         string `json:"uri,omitempty"`      // without secrets
	Protocol    string `json:"protocol,omitempty"` // "amqp091", "amqp10" or "local"
	Queue       string `json:"queue,omitempty"`
	Exchange    string `json:"exchange,omitempty"`
	RoutingKey  string `json:"routing_key,omitempty"`
	Address     string `json:"address,omitempty"` // AMQP 1.0 only
	ConsumerTag string `json:"consumer_tag,omitempty"`
}

// The kinds of links.
const (
	LinkShovel   = "shovel"
	LinkExchange = "exchange" // a federated exchange
	LinkQueue    = "queue"    // a federated queue
	LinkMove     = "move"
)

// The states of a link.
const (
	LinkStarting   = "starting"   // the link waits for a broker, or makes its first connections
	LinkRunning    = "running"    // both ends are connected
	LinkTerminated = "terminated" // the last attempt failed; Reason says why
	LinkStopped    = "stopped"    // the link makes no attempts, for example because it has no owner
	LinkUnknown    = "unknown"    // the link's broker does not answer
)

// Down reports whether the link should pass messages but can't.
func (l *Link) Down() bool { return l.State != LinkRunning && l.State != LinkStarting }
