package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A queue has demand if it has no ready message, although one of its consumers could take one. A federation link
// fetches messages for the queue only then. This file has the call with which the link waits for the demand to
// change.

// NewDemand asks whether a queue has demand: see queue.Dispatcher.HasDemand. The argument "known" is the answer that
// the caller already has. The leader holds the reply back while that answer is still true.
func NewDemand(q entry.QueueID, known bool) *Message {
	return &Message{Kind: MsgDemand, Queue: q, n: flagBits(known)}
}

// NewDemandReply answers a MsgDemand.
func NewDemandReply(demand bool) *Message { return &Message{Kind: MsgReply, n: flagBits(demand)} }

// Demand reads a MsgDemand or its reply.
func (m *Message) Demand() bool { return m.flag(0) }

// AwaitDemand waits until a queue's demand differs from the argument "known", and returns the demand. After a long
// wait it may also return an unchanged demand.
//
// Errors: queue.ErrNoQueue, also if the queue has left for another group; ctx.Err().
func (r Requests) AwaitDemand(ctx context.Context, q entry.QueueID, known bool) (bool, error) {
	// After an error, m is an empty message, so the demand is false.
	m, err := r.leader.callAndWait(ctx, NewDemand(q, known))
	return m.Demand(), err
}
