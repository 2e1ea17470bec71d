package messaging

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A worker takes a message, publishes its result, and acks, in one transaction. The ack must never be stored without
// the result. Each group has a log of its own, so a failure or a standby's cut can keep one group's part and lose
// another's. A commit therefore takes two steps:
//
//  1. All publishes are submitted, and the commit waits until a majority has each of them.
//  2. All settlements are submitted.
//
// If the first step fails, the second never begins. The error closes the channel or its connection, and that requeues
// the messages, because their groups have not heard of the settlements. It doesn't count as a failed delivery: a full
// target would otherwise use up the messages' delivery limit.
//
// One step is enough if the transaction only publishes, or removes no message. It is also enough if one group's log
// orders all of it, and that group can't refuse a publish.

// leavingGrace is how long the settlements still wait for their publishes, after the client has left.
const leavingGrace = time.Second

// PrecedeAcks says that the client's acks on other channels will follow the open transaction's commit. That commit then
// waits for a majority, whatever the ack quorum of its queues. REQUIRES: the channel has transactions.
func (ch *Channel) PrecedeAcks() { ch.tx.precedes = true }

// takeDependent moves the settlements to a transaction of their own, if they must wait for the publishes. Otherwise it
// returns nil. REQUIRES: the parts hold only publishes.
func (tx *transaction) takeDependent(s *Service) (later *transaction) {
	if len(tx.parts) > 0 && slices.ContainsFunc(tx.settled, txSettlement.removes) && !tx.isAtomic(s) {
		later = &transaction{settled: tx.settled}
		tx.settled = nil
	}
	if later != nil || tx.precedes {
		for i := range tx.parts {
			tx.parts[i].requireMajority()
		}
	}
	return later
}

func (s txSettlement) removes() bool { return s.to == Acked || s.to == Rejected }

// isAtomic reports whether one group can apply the settlements together with all publishes.
func (tx *transaction) isAtomic(s *Service) bool {
	only := &tx.parts[0]
	isApart := func(settled txSettlement) bool {
		from := settled.delivery.channelQueue
		return from.buffer != only.buffer || (settled.to == Rejected && from.deadLetters()) // A dead letter has its own entries.
	}
	return len(tx.parts) == 1 && !slices.ContainsFunc(tx.settled, isApart) && !tx.numbered && !only.mayBeRefused(s)
}

// mayBeRefused reports whether Service.mayRefuse holds for one of the part's queues. It costs O(publishes).
func (p *txPart) mayBeRefused(s *Service) (refuses bool) {
	var checked []entry.QueueID // The next publish usually has the same queues.
	check := func(o *queue.PublishOp) {
		if !refuses && !slices.Equal(o.Queues, checked) {
			checked = o.Queues
			refuses = slices.ContainsFunc(o.Queues, s.mayRefuse)
		}
	}
	for _, ops := range append(p.full, p.ops) {
		if queue.EachPublish(ops, check) != nil {
			return true
		}
	}
	return refuses
}

// mayRefuse reports whether a queue is deleted, or refuses publishes when it is full.
func (s *Service) mayRefuse(id entry.QueueID) bool {
	var q *topology.Queue
	s.metadata.View(func(state *topology.State) { q = state.QueueByID(id) })
	if q == nil {
		return true
	}
	settings := queueargs.Settings(q)
	return settings.Refuses()
}

// commitBefore commits the transaction, and then the result of takeDependent, which may be nil.
// REQUIRES: the caller owns the channel, and submitter.beginCommit was called.
func (tx *transaction) commitBefore(ctx context.Context, ch *Channel, later *transaction) error {
	c := ch.conn
	err := ch.traceCommit(tx, tx.commit(ctx, c))
	if err != nil || later == nil {
		return err
	}
	c.submitter.beginCommit() // A relocation either is known to the acks, or waits for them.
	var counted tally
	later.appendSettled(ch, new(slots.Slot), &counted)
	c.outbox.count(&counted)
	return later.commit(ctx, c)
}

// outlastClient is like context.WithTimeout, but the result ends only leavingGrace after the request's context. A client
// that commits and hangs up still wants its acks to count.
func outlastClient(request context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(request), limit)
	forget := context.AfterFunc(request, func() {
		_ = base.Sleep(ctx, leavingGrace) // An error says that the commit has ended.
		cancel()
	})
	return ctx, func() {
		forget()
		cancel()
	}
}
