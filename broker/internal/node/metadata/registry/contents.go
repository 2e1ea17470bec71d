package registry

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Contents owns the requests that count or purge a queue's messages. A queue counts as empty if this broker has no
// gateway to its group.
type Contents struct {
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	journal  Journal
}

// PurgeQueue removes the ready messages of q and returns their number.
func (c *Contents) PurgeQueue(ctx context.Context, q *topology.Queue) (uint64, error) {
	q = current(c.topology, q)
	g := c.gateways.Get(q.Group)
	if g == nil {
		return 0, nil
	}
	n, err := g.Requests.Purge(ctx, q.ID)
	if err == nil {
		c.journal.RecordPurge(ctx, q, n)
	}
	return n, err
}

// QueueCounts returns the numbers of q's ready messages and consumers. The error is queue.ErrNoQueue if q's group
// does not have the queue. The argument r says how exact the counts must be. With groupmsg.Strict, the leader first
// confirms its leadership and applies all earlier submissions. Use that if the answer may lead to a deletion.
func (c *Contents) QueueCounts(ctx context.Context, q *topology.Queue, r groupmsg.Reading) (ready uint64, consumers int, err error) {
	counts, err := c.AskCounts(q, r)(ctx)
	return counts.Ready, counts.Consumers, err
}

// AskCounts sends the question of QueueCounts, and doesn't block. The caller must call await.
func (c *Contents) AskCounts(q *topology.Queue, r groupmsg.Reading) (await func(context.Context) (groupmsg.QueueCounts, error)) {
	q = current(c.topology, q)
	g := c.gateways.Get(q.Group)
	if g == nil {
		return func(context.Context) (groupmsg.QueueCounts, error) { return groupmsg.QueueCounts{}, nil }
	}
	return gateway.AskCount(g, q.ID, r).Await
}

// MessageCount returns the number of q's ready, unacked and delayed messages.
func (c *Contents) MessageCount(ctx context.Context, q *topology.Queue) (uint64, error) {
	counts, err := c.counted(ctx, q)
	return counts.Ready + counts.Unacked + counts.Delayed, err
}

func (c *Contents) counted(ctx context.Context, q *topology.Queue) (groupmsg.QueueCounts, error) {
	return c.AskCounts(q, groupmsg.Strict)(ctx)
}

// Current returns a queue's current record, or q if the queue was deleted.
func (c *Contents) Current(q *topology.Queue) *topology.Queue { return current(c.topology, q) }

// HasRelocated reports whether a queue has changed its group since the caller read the record q, even if the queue
// has come back. It compares Arrival, the index of the entry that last changed the group.
//
// The old group may learn of a relocation before this broker does. So HasRelocated first catches up with the
// topology, which costs one entry in the topology's log.
func (c *Contents) HasRelocated(ctx context.Context, q *topology.Queue) (bool, error) {
	if err := c.topology.CatchUp(ctx); err != nil {
		return false, err
	}
	return current(c.topology, q).Arrival != q.Arrival, nil
}
