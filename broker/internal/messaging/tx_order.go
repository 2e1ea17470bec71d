package messaging

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A worker takes a message, publishes its result, and acks, in one transaction. The ack must never be stored without
// the result. Each group has a log of its own, so a failure or a standby's cut can keep one group's part and lose
// another's. A commit therefore takes two steps:
//
//  1. All publishes are submitted, and the commit waits until a majority has each of them.
//  2. All settlements are submitted.
//
// If the first step fails, the second never begins. The error closes the channel or its connection, and that
// requeues the messages, because their groups have not heard of the settlements. That requeue doesn't count as a
// failed delivery: a full destination queue would otherwise use up the messages' delivery limit.
//
// The first step also fails if all queues of a publish are deleted before it is stored, even without the flag
// mandatory. The messages that the transaction acks then stay in their queues, as they do in RabbitMQ.
//
// One step is enough if the transaction only publishes, or only settles, or if all its settlements are requeues.
//
// A commit can also save the second step if one entry of one group can hold the whole transaction. The acks then go
// into the same submission as the publishes, as dependent acks: the group applies them only if it has stored all those
// publishes. The group may report the acks as skipped although the publishes have succeeded. That happens if the
// gateway sends the submission a second time, and the group has forgotten its first result, or if a queue has moved.
// The commit then submits the acks again, as plain acks in the second step.

// leavingGrace is how long the settlements still wait for their publishes, after the client has left.
const leavingGrace = time.Second

// PrecedeAcks says that the client's acks on other channels will follow the open transaction's commit. That commit then
// waits for a majority, whatever the ack quorum of its queues. REQUIRES: the channel has transactions.
func (ch *Channel) PrecedeAcks() { ch.transactions.open.acksFollow = true }

// takeDependent plans a commit. If settlements must wait for the publishes, it moves all settlements to a transaction
// of their own, "later". Otherwise it returns nil, and the commit has only one step.
//
// REQUIRES: tx.parts, which has the ops for each group, holds only publishes so far.
func (tx *transaction) takeDependent() (later *transaction) {
	if len(tx.parts) > 0 && slices.ContainsFunc(tx.settled, txSettlement.removes) {
		tx.acksFollow = true
		tx.carriesAcks = tx.fitsOneEntry()
		if tx.carriesAcks { // "later" is then only a fallback, in case the group skips the dependent acks.
			tx.parts[0].appendDependentAcks(tx.settled)
		}
		later = &transaction{settled: tx.settled}
		tx.settled = nil
	}
	// If acks follow, the publishes must survive an election, and each must reach a queue. needsQueue covers the
	// publishes to one group, and mayHaveLostFanOut covers the others.
	if tx.acksFollow {
		for i := range tx.parts {
			p := &tx.parts[i]
			p.requireMajority()
			p.needsQueue = p.needsQueue || p.hasSolePublish
		}
	}
	return later
}

// removes reports whether the settlement takes its message out of the queue, which a requeue doesn't.
func (s txSettlement) removes() bool { return s.to == Acked || s.to == Rejected }

// fitsOneEntry reports whether the publishes form one submission, and its group can take each settlement as a
// dependent ack. These settlements have no dependent form: a rejection, a requeue, and the ack of a stream's message.
func (tx *transaction) fitsOneEntry() bool {
	needsOwnEntry := func(settled txSettlement) bool {
		from := settled.delivery.channelQueue
		return from.buffer != tx.parts[0].buffer || settled.to != Acked || from.stream != nil
	}
	if len(tx.entrants) > 0 { // Their copies follow the entry, and the acks must wait for those too.
		return false
	}
	return tx.entries() == 1 && !slices.ContainsFunc(tx.settled, needsOwnEntry)
}

// appendDependentAcks appends one op for each run of acks from the same queue. REQUIRES: the part has no settlements.
func (p *txPart) appendDependentAcks(acks []txSettlement) {
	var last *groupmsg.Settlement
	for _, ack := range acks {
		from := ack.delivery.channelQueue
		if last == nil || last.Queue != from.queue.ID {
			p.settlements = append(p.settlements, groupmsg.Settlement{Channel: from.channel.id, Queue: from.queue.ID, Dependent: true})
			last = &p.settlements[len(p.settlements)-1]
		}
		last.Ranges = entry.AppendID(last.Ranges, ack.delivery.message)
	}
	for _, s := range p.settlements {
		p.ops = queue.AppendSettleIfStored(p.ops, s.Queue, s.Ranges)
	}
}

// commitBefore commits the transaction, and then "later", which comes from takeDependent and may be nil. It waits
// for the results of both.
//
// REQUIRES: the caller owns the channel, and submitter.beginCommit was called.
func (tx *transaction) commitBefore(ctx context.Context, ch *Channel, later *transaction) error {
	c := ch.conn
	first := tx.commit(ctx, c)
	if first.err == nil && tx.acksFollow && tx.mayHaveLostFanOut(first) {
		first.err = errRefused
	}
	if first.err == nil && len(tx.entrants) > 0 {
		first.err = c.service.config.CopyToMissed(ctx, tx.entrants)
	}
	err := ch.tracer.traceCommit(tx, first.err)
	if err != nil || later == nil {
		return err
	}
	var counted tally
	if tx.carriesAcks && !first.skippedAcks {
		later.noteAcked(ch, &counted) // The group has applied the acks with the publishes.
		c.counters.count(&counted)
		return nil
	}
	c.submitter.beginCommit() // A relocation that begins from now on waits until the acks are submitted.
	later.appendSettled(ch, new(slots.Slot), &counted)
	c.counters.count(&counted)
	return later.commit(ctx, c).err
}

// mayHaveLostFanOut reports whether a publish to several groups may have found its queues deleted in all of them, so
// that no queue has the message. The result only counts the submissions in which some publish found no queue, and
// doesn't say which publish. A lost publish to n groups causes at least n such submissions. So the answer is true if
// their count reaches the smallest n in the transaction. A wrong "true" only makes the client repeat the transaction.
//
// For example, one publish goes to the groups A and B, and another to A, B and C, so tx.fewestGroups is 2. If only A
// reports a publish without a queue, B has both messages. If A and B report one, it may be the first publish in both.
func (tx *transaction) mayHaveLostFanOut(result txResult) bool {
	return tx.fewestGroups > 0 && result.withoutQueue >= tx.fewestGroups
}

// noteAcked traces and counts the dependent acks that their group has applied, and frees their prefetch.
func (tx *transaction) noteAcked(ch *Channel, counted *tally) {
	for _, s := range tx.settled {
		s.delivery.channelQueue.noteOutcome(s.delivery.message, Acked)
		counted.ofQueue(&ch.counts, s.delivery.channelQueue.queue).Ack++
	}
	ch.prefetch.free()
}

// outlastClient is like context.WithTimeout, but when the request's context ends, the result lasts for another
// leavingGrace. A client that commits and hangs up still wants its acks to count.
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
