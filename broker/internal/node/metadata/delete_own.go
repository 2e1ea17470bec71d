package metadata

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// DeleteOwnQueue deletes a queue that the caller has declared, and in which it has stored the given number
// of messages. The queue's group keeps the queue if it has received more, and the method then returns an
// error. A queue that has been relocated stays too.
func (m *Store) DeleteOwnQueue(ctx context.Context, q *topology.Queue, stored uint64) error {
	now := m.queueByID(q.ID)
	if now == nil {
		return nil
	}
	if now.Group != q.Group || !now.Home().IsSettled() {
		return topology.QueueInUse(q.Vhost, q.Name)
	}
	_, err := m.Gateways.Get(q.Group).SubmitAndWait(ctx, queue.AppendDeleteOwn(raftgroup.TakeOps(), q.ID, stored))
	if err == nil {
		err = m.UnregisterMissing(ctx, q)
	}
	if err != nil {
		m.unregisterLater(q)
		return err
	}
	if m.queueByID(q.ID) != nil {
		return topology.QueueNotEmpty(q.Vhost, q.Name)
	}
	return nil
}
