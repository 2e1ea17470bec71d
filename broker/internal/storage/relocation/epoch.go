package relocation

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A carrier may be paused for so long that another one ends the relocation, and the queue moves on. So each
// of its submissions names the epoch of the relocation's hold: see handover.go in package queue. A relocation
// that began below topology.HoldEpochLevel has the epoch 0.

var errReplaced = errors.New("the group has dropped the queue, or has it from a later relocation")

// isCurrent reports whether the local topology still shows the carrier's relocation.
func (c *carrier) isCurrent() bool {
	var now *topology.Queue
	c.config.View(func(s *topology.State) { now = s.QueueByID(c.queue.ID) })
	return now != nil && now.Home() == c.queue.Home() && now.Epoch == c.queue.Epoch
}

// takeOps begins a submission for either group.
func (c *carrier) takeOps() []byte {
	return queue.AppendInEpoch(raftgroup.TakeOps(), c.queue.ID, c.queue.Epoch)
}

// apply submits ops that began with takeOps, and waits until they are applied.
func (c *carrier) apply(ctx context.Context, to *gateway.Client, ops []byte) error {
	o, err := to.SubmitAndWait(ctx, ops)
	if err != nil {
		return err
	}
	return failure(o)
}

// failure returns nil if a submission that began with takeOps was applied. Only its first op can have a result.
func failure(o raftgroup.Outcome) error {
	if o.Err == nil && len(o.Ops) > 0 {
		return errReplaced
	}
	return o.Err
}

// drop removes the queue from its former group, and records the end of the relocation. It reports whether
// the carrier's work is over.
func (c *carrier) drop(ctx context.Context) (finished bool, err error) {
	// The group keeps the queue if a late message has come. That message must still be carried, so the
	// topology is told last. If this carrier ends before that, the next one finds no queue, and tells it.
	if _, err := c.from.SubmitAndWait(ctx, queue.AppendVacate(raftgroup.TakeOps(), c.queue.ID, c.queue.Epoch)); err != nil {
		return false, err
	}
	if _, err := c.from.Here.Count(ctx, c.queue.ID); !errors.Is(err, queue.ErrNoQueue) {
		return false, err
	}
	c.finish(ctx)
	return true, nil
}
