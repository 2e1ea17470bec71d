package registry

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// DeleteOwnQueue undoes the caller's own declare, for example after a failed restore. It must not delete the
// messages of other clients. So the caller passes the number of messages that it has stored in the queue.
// If the queue has received more, or has been relocated, the queue stays and DeleteOwnQueue returns an error.
func (d *Deleter) DeleteOwnQueue(ctx context.Context, q *topology.Queue, stored uint64) error {
	now := d.topology.QueueByID(q.ID)
	if now == nil {
		return nil
	}
	if now.Group != q.Group || now.IsMoving() {
		return topology.QueueInUse(q.Vhost, q.Name)
	}
	_, err := d.gateways.Get(q.Group).SubmitAndWait(ctx, queue.AppendDeleteOwn(raftgroup.TakeOps(), q.ID, stored))
	if err == nil {
		// This call asks the group, and unregisters the queue only if the group has really deleted it.
		err = d.removals.UnregisterMissing(ctx, q)
	}
	if err != nil {
		// The outcome is unknown, so repeat that check in the background.
		d.removals.unregisterLater(q)
		return err
	}
	// A queue that is still registered was kept by its group, because it has received more messages.
	if d.topology.QueueByID(q.ID) != nil {
		return topology.QueueNotEmpty(q.Vhost, q.Name)
	}
	return nil
}
