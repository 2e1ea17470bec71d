package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the calls that finish a relocation from below format level 7: see package relocation/carrying. They
// all go to the queue's old group, through Client.Here.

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
