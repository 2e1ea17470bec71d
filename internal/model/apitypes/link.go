package apitypes

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"
)

// Link is the status of a shovel, a federation link, a move or a migration. It is a MirrorMQ extension. No field
// ever holds a password.
type Link struct {
	Vhost    string `json:"vhost"`
	Kind     string `json:"kind"`               // LinkShovel, LinkExchange, LinkQueue, LinkMove or LinkMigration
	Name     string `json:"name"`               // of the shovel, the move, or the federated exchange or queue
	Upstream string `json:"upstream,omitempty"` // federation only
	Node     string `json:"node"`               // the broker that the link is assigned to; "" if none
	Owner    string `json:"owner"`              // the user whose rights the link has; "" if none
	Static   bool   `json:"static,omitempty"`   // a shovel from a broker's configuration; it has no vhost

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
	Declared    bool   `json:"declared,omitempty"` // the queue was missing, and the shovel has declared it
}

// The kinds of links.
const (
	LinkShovel    = "shovel"
	LinkExchange  = "exchange" // a federated exchange
	LinkQueue     = "queue"    // a federated queue
	LinkMove      = "move"
	LinkMigration = "migration" // belongs to no vhost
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

// Compare orders links by vhost, kind, name and upstream.
func (l *Link) Compare(other *Link) int {
	return cmp.Or(cmp.Compare(l.Vhost, other.Vhost), cmp.Compare(l.Kind, other.Kind), cmp.Compare(l.Name, other.Name), cmp.Compare(l.Upstream, other.Upstream))
}

// String returns a human-readable name for the link.
func (l *Link) String() string {
	if l.Kind == LinkMigration {
		return "the migration from " + l.Source.URI
	}
	if l.Static {
		return fmt.Sprintf("static shovel '%s'", l.Name)
	}
	if l.Upstream != "" {
		return fmt.Sprintf("federated %s '%s' from '%s' in vhost '%s'", l.Kind, l.Name, l.Upstream, l.Vhost)
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", l.Kind, l.Name, l.Vhost)
}

// Shovel is the status of a shovel, in RabbitMQ's form. Only a running shovel shows its ends.
type Shovel struct {
	Node      string `json:"node"`
	Timestamp string `json:"timestamp"`       // when the shovel entered its state, in UTC
	Vhost     string `json:"vhost,omitempty"` // a static shovel has none
	Name      string `json:"name"`
	Type      string `json:"type"`
	State     string `json:"state"` // "starting", "running" or "terminated"
	Reason    string `json:"reason,omitempty"`

	SourceURI           string  `json:"src_uri,omitempty"`
	SourceProtocol      string  `json:"src_protocol,omitempty"`
	SourceQueue         string  `json:"src_queue,omitempty"`
	SourceExchange      string  `json:"src_exchange,omitempty"`
	SourceKey           string  `json:"src_exchange_key,omitempty"`
	SourceAddress       string  `json:"src_address,omitempty"`
	DestinationURI      string  `json:"dest_uri,omitempty"`
	DestinationProtocol string  `json:"dest_protocol,omitempty"`
	DestinationQueue    string  `json:"dest_queue,omitempty"`
	DestinationExchange string  `json:"dest_exchange,omitempty"`
	DestinationKey      string  `json:"dest_exchange_key,omitempty"`
	DestinationAddress  string  `json:"dest_address,omitempty"`
	Forwarded           *uint64 `json:"forwarded,omitempty"`
}

// FederationLink is the status of a federation link, in RabbitMQ's form.
type FederationLink struct {
	Node             string `json:"node"`
	Exchange         string `json:"exchange,omitempty"`
	UpstreamExchange string `json:"upstream_exchange,omitempty"`
	Queue            string `json:"queue,omitempty"`
	UpstreamQueue    string `json:"upstream_queue,omitempty"`
	ConsumerTag      string `json:"consumer_tag,omitempty"`
	Type             string `json:"type"` // "exchange" or "queue"
	Vhost            string `json:"vhost"`
	Upstream         string `json:"upstream"`
	ID               string `json:"id"`
	Status           string `json:"status"` // "starting", "running" or "error"
	Error            string `json:"error,omitempty"`
	URI              string `json:"uri"`
	Timestamp        string `json:"timestamp"` // when the link entered its state, in UTC
}

// FederationID returns the short id by which RabbitMQ's tools restart a link. All brokers compute
// the same id, and the id survives restarts.
func (l *Link) FederationID() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", l.Vhost, l.Kind, l.Name, l.Upstream))
	return fmt.Sprintf("%x", sum[:8])
}
