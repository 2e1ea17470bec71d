package registry

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Contents owns the requests that count or purge a queue's messages. During a relocation the messages are in two
// groups, so Contents asks the queue's former group too. That group drops the queue once it has passed on all
// messages, so queue.ErrNoQueue from there means "no messages". A queue also counts as empty if this broker has
// no gateway to its group.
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
	inFormer := uint64(0)
	if q.Former != 0 {
		var err error
		if inFormer, err = c.gateways.Get(q.Former).Requests.Purge(ctx, q.ID); err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return 0, err
		}
	}
	n, err := g.Requests.Purge(ctx, q.ID)
	if err == nil {
		c.journal.RecordPurge(ctx, q, inFormer+n)
	}
	return inFormer + n, err
}

// formerCounts returns q's message and consumer counts in its former group.
func (c *Contents) formerCounts(ctx context.Context, q *topology.Queue) (gateway.QueueCounts, error) {
	return c.formerCountsAs(ctx, q, gateway.Strict)
}

// formerCountsAs is like formerCounts, but the argument r says how exact the counts must be.
func (c *Contents) formerCountsAs(ctx context.Context, q *topology.Queue, r gateway.Reading) (gateway.QueueCounts, error) {
	if q.Former == 0 {
		return gateway.QueueCounts{}, nil
	}
	left, err := c.gateways.Get(q.Former).Requests.CountAs(ctx, q.ID, r)
	if errors.Is(err, queue.ErrNoQueue) {
		err = nil
	}
	return left, err
}

// QueueCounts returns the numbers of q's ready messages and consumers. The error is queue.ErrNoQueue if q's group
// does not have the queue. The argument r says how exact the counts must be. With gateway.Strict, the leader first
// confirms its leadership and applies all earlier submissions. Use that if the answer may lead to a deletion.
func (c *Contents) QueueCounts(ctx context.Context, q *topology.Queue, r gateway.Reading) (ready uint64, consumers int, err error) {
	counts, err := c.countedAs(ctx, q, r)
	return counts.Ready, counts.Consumers, err
}

// MessageCount returns the number of q's ready, unacked and delayed messages. During a relocation, a
// message in transit may be counted twice. No message is missed, because the former group is asked first.
func (c *Contents) MessageCount(ctx context.Context, q *topology.Queue) (uint64, error) {
	q = current(c.topology, q)
	former, err := c.formerCounts(ctx, q)
	g := c.gateways.Get(q.Group)
	if err != nil || g == nil {
		return 0, err
	}
	counts, err := g.Requests.Count(ctx, q.ID)
	return former.Ready + former.Unacked + former.Delayed + counts.Ready + counts.Unacked + counts.Delayed, err
}

func (c *Contents) counted(ctx context.Context, q *topology.Queue) (gateway.QueueCounts, error) {
	return c.countedAs(ctx, q, gateway.Strict)
}

// countedAs returns the counts of q's present group, plus the ready messages that are left in its former group.
func (c *Contents) countedAs(ctx context.Context, q *topology.Queue, r gateway.Reading) (gateway.QueueCounts, error) {
	q = current(c.topology, q)
	g := c.gateways.Get(q.Group)
	if g == nil {
		return gateway.QueueCounts{}, nil
	}
	counts, err := g.Requests.CountAs(ctx, q.ID, r)
	if err == nil && q.Former != 0 {
		var left gateway.QueueCounts
		left, err = c.formerCounts(ctx, q)
		counts.Ready += left.Ready
	}
	return counts, err
}

// carriedPoll is how often AwaitCarried asks the former group.
const carriedPoll = 10 * time.Millisecond

// AwaitCarried waits until a queue's former group has no ready or unacked messages of the queue, and
// returns the queue's current record.
func (c *Contents) AwaitCarried(ctx context.Context, q *topology.Queue) (*topology.Queue, error) {
	for {
		q = current(c.topology, q)
		left, err := c.formerCounts(ctx, q)
		if err != nil || left.Ready+left.Unacked == 0 {
			return q, err
		}
		if err := base.Sleep(ctx, carriedPoll); err != nil {
			return nil, err
		}
	}
}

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

// FormerGroupHas reports whether the group q.Former is known to have the queue still. If so, that group will pass on
// all messages that it has got so far, because it never drops a queue with messages.
func (c *Contents) FormerGroupHas(ctx context.Context, q *topology.Queue) bool {
	if _, err := c.gateways.Get(q.Former).Requests.Count(ctx, q.ID); err != nil {
		return false
	}
	// The group has a queue with that id. But a later relocation may have brought the queue back to that group, after
	// the group had dropped it. So the answer counts only if the queue has not changed groups again.
	moved, err := c.HasRelocated(ctx, q)
	return err == nil && !moved
}
