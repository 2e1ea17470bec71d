package declare

import (
	"context"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Declarer owns a channel's requests that change the topology, and the name of its last declared queue. Only the goroutine
// that owns the channel may use it.
type Declarer struct {
	Client  *Client
	Channel Channel

	lastQueue string // an empty name in a request stands for this queue
}

// Client holds the facts about a connection that its Declarers need. It never changes.
type Client struct {
	Broker   *Broker
	Access   *access.Checker
	Log      *slog.Logger
	Vhost    string
	ID       string // names the connection as the owner of exclusive queues
	IsLink   bool   // the client is a link, which needs exact counts of messages
	IsStrict bool   // a redeclaration is refused if the broker would ignore one of its arguments
}

// Channel is the channel whose requests a Declarer serves.
type Channel interface {
	// Run calls f on a new goroutine, which owns the channel until f returns. The client gets f's error.
	Run(ctx context.Context, f func(context.Context) error)
	// Flush submits the connection's buffered ops, as Run does first.
	Flush()
	// MayConsumeFrom returns false only if the channel has no consumer on the queue.
	MayConsumeFrom(entry.QueueID) bool
	// HoldCancels delays the notices that the queue's consumers have ended, until ReleaseCancels. A client that
	// deletes the queue must get its answer first.
	HoldCancels(entry.QueueID)
	ReleaseCancels()
	// AwaitWritten waits until the groups were told which no-ack messages the client has got.
	AwaitWritten()
	// EnteredHistory returns a channel that is closed when the connection's latest publish to a history is answered. It
	// returns nil if there was none.
	EnteredHistory() <-chan struct{}
	// WillDeclareExclusive precedes the declaration of a queue that must end with the connection.
	WillDeclareExclusive()
	// BoundSubscription limits the size of a new queue that a protocol has made for a subscriber. Beyond the limit,
	// the subscriber is disconnected.
	BoundSubscription(*topology.Queue)
	// NoteRedeclaration says that the client has redeclared a queue of the group, and that the answer doesn't wait for
	// the commit of its earlier publishes. A client that redeclares before each publish sends its publishes one by one.
	// Its next publish may therefore linger, so that several publishes share one log entry.
	NoteRedeclaration(entry.GroupID)
}

// proposer is the type of Metadata.Change and Metadata.Add.
type proposer func(ctx context.Context, ops []byte) ([]topology.OpResult, error)

// change proposes ops to the topology. It calls the callback with the first result, if no op is refused. It always
// returns nil: the work runs in Channel.Run, which gives any error to the client.
func (d *Declarer) change(ctx context.Context, propose proposer, ops []byte, done func(context.Context, topology.OpResult) error) error {
	c := d.Client
	d.Channel.Run(ctx, func(ctx context.Context) error {
		results, err := propose(ctx, ops)
		if err != nil {
			return err
		}
		for _, r := range results {
			if refusal := r.Refusal(c.Vhost); refusal != nil {
				return refusal
			}
		}
		return done(ctx, results[0])
	})
	return nil
}
