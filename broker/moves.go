package broker

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/relocation"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/slots"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// keepMoved is Config.Keep of the mover. Shorter in tests.
var keepMoved = time.Minute

// newMover returns the worker that transfers the messages of queues that have moved to another
// group.
func (b *Broker) newMover() *relocation.Worker {
	return relocation.New(relocation.Config{
		Self: b.config.Name, View: b.metadata.View, Gateway: func(id entry.GroupID) *gateway.Client { return b.gateways.Get(id) },
		Bodies: func(ctx context.Context) relocation.Bodies { return b.bodies.Reader(ctx, new(slots.Slot)) },
		Quorum: func(q *topology.Queue) replicate.Quorum {
			quorums := b.metadata.AckQuorums()
			return quorums.Stronger(quorums.OfQueue(q), replicate.QuorumMajority) // No publisher would resend a lost message.
		},
		IsSettled: b.metadata.IsSettled, Finish: b.metadata.FinishMove, Keep: keepMoved, Logger: b.logger,
	})
}

// queuesMoved is called when queues start or finish moving to another group. It returns when this
// broker has no publishes or dead letters in flight to their former groups.
func (b *Broker) queuesMoved(moves uint64, queues []topology.MovedQueue) {
	if b.ready.Load() {
		b.server.SettleRelocations(b.context, moves, queues)
	}
	b.deadLetters.AwaitRouted()
	b.mover.Wake()
}
