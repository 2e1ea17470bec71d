package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the calls that relocate a queue to another group. They all go to the queue's old group.

// TakeOver returns the ops that create the given queues in their new group: see queue.Machine.AppendTakeOver. The
// epoch is the number of the relocation, and the queues must be sealed with that number.
//
// TakeOver also returns the queues that the ops leave out. A queue is left out if this group lacks it, if it is not
// sealed with that number, or if the ops are too large already. It is also left out while its messages hold
// deduplication keys, because the new group would not learn when an ack frees such a key.
func (r Requests) TakeOver(ctx context.Context, queues []entry.QueueID, epoch uint64) (ops []byte, missing []entry.QueueID, err error) {
	m, err := r.leader.callAndWait(ctx, NewTakeOver(queues, epoch))
	ops, missing = m.adoption()
	return ops, missing, err
}

// Expiries returns the remaining lifetime of each message, in milliseconds plus 1. Adding 1 keeps the value 0 free
// for a message that doesn't expire. Expiries also returns each message's retry state: how often it was requeued,
// and how long it must still wait for its next delivery.
func (r Requests) Expiries(ctx context.Context, q entry.QueueID, ranges []entry.Range) ([]uint64, []queue.RetryState, error) {
	m, err := r.leader.callAndWait(ctx, NewExpiries(q, ranges))
	if err != nil {
		return nil, nil, err
	}
	return m.expiries(int(entry.Count(ranges)))
}

// RelocationPriority is the priority of the consumer that carries a queue's messages to its new group. The consumers
// of clients all have higher priorities.
const RelocationPriority = queue.RelocationPriority

// DetachClients stops this group's deliveries to the client consumers of a relocated queue. Each connection takes its
// consumers to the new group itself, but it may be slow to do so, and they would get messages here until then.
func (r Requests) DetachClients(ctx context.Context, q entry.QueueID) error {
	_, err := r.leader.callAndWait(ctx, NewDetachClients(q))
	return err
}

// AwaitDeadLetters waits until a queue's currently pending dead letters are published.
func (r Requests) AwaitDeadLetters(ctx context.Context, q entry.QueueID) error {
	_, err := r.leader.callAndWait(ctx, NewAwaitDeadLetters(q))
	return err
}

// Leave is like Detach, for a consumer that follows its queue to another group. If the queue has a
// single active consumer, this group does not make another consumer the active one.
func (c *Client) Leave(id queue.ConsumerID, done func()) { c.detach(id, true, done) }

// Precedence returns a consumer's rank in the choice of a single active consumer, so that it can keep that rank in
// its queue's new group. It returns 0 for an unknown consumer.
func (c *Client) Precedence(id queue.ConsumerID) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.mu.consumers.all[id]; f != nil {
		return f.Precedence
	}
	return 0
}
