package messaging

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The answer to a close promises that the channel's acks are stored. A plain ack has no answer of its own, so a close is
// the only way in which its client can learn that the message won't come again.
//
// A closing channel calls Group.EndChannel, but the answer to that call doesn't prove that the acks are stored, for
// two reasons. A gateway that has no leader answers the call itself. A standalone broker answers it before its fsync.
// Connection.AwaitStored would prove it, but would also wait for the groups of all other channels.
//
// So each channel counts its submissions with acks, and its close waits for them. A submission is provisional if it has
// succeeded, but a power failure may still undo it. If a submission has failed or is provisional, the close sends its
// group a barrier, which is an empty submission. A log has no gaps, so the barrier's commit proves that the earlier
// acks are stored too.

// unstoredAcks are a channel's acks that are not known to be on the disks of a majority. The outbox's lock guards the
// fields, except that inFlight may rise without it.
type unstoredAcks struct {
	inFlight atomic.Int32   // the submissions with such acks, and the barriers behind them
	doubtful []*groupBuffer // the groups that need a barrier, because a submission failed or was provisional
	lost     bool           // some acks may be lost, and no barrier can prove otherwise
}

// appendAcker adds the channel to a submission's list, and counts the submission as in flight, if the channel has
// pending acks for this queue. Streams and in-memory queues don't count. It must precede appendOps, which takes
// those acks.
func (s *channelQueue) appendAcker(ackers []*Channel) []*Channel {
	if len(s.acked) == 0 || s.stream != nil || (s.buffer.id >= entry.Volatile && !s.hasMoved()) {
		return ackers
	}
	s.channel.out.acks.inFlight.Add(1)
	return append(ackers, s.channel)
}

// complete takes the outcome of a submission with acks. v.nacksAll says that the submission has failed.
func (u *unstoredAcks) complete(s *submission, v verdict) {
	u.inFlight.Add(-1)
	// A submission that has failed with a timeout still goes to its group, so a barrier can prove that its acks are stored.
	if (v.nacksAll || v.provisional) && !slices.Contains(u.doubtful, s.buffer) {
		u.doubtful = append(u.doubtful, s.buffer)
	}
}

// awaitAcks waits until the channel's acks are stored. It returns false if they may be lost, or if the context or the
// connection ends first. REQUIRES: the acks are submitted, and the channel takes no more.
func (ch *Channel) awaitAcks(ctx context.Context) bool {
	flight := &ch.conn.inFlight
	for {
		doubtful, ok := flight.awaitAckOutcomes(ctx, &ch.out.acks)
		if !ok || len(doubtful) == 0 {
			return ok
		}
		done := func(o raftgroup.Outcome) { flight.endBarrier(&ch.out.acks, o.Err) }
		for _, b := range doubtful {
			b.group.Submit(&gateway.Submission{Ops: raftgroup.TakeOps(), NoTimeout: true, Done: done})
		}
	}
}

// awaitAckOutcomes waits until nothing is in flight. It returns the groups that need a barrier, and counts those
// barriers as in flight until endBarrier.
func (f *inFlight) awaitAckOutcomes(ctx context.Context, u *unstoredAcks) (doubtful []*groupBuffer, ok bool) {
	defer context.AfterFunc(ctx, f.outbox.Wake)()
	f.outbox.Lock()
	defer f.outbox.Unlock()
	for u.inFlight.Load() > 0 {
		if f.outbox.MustNotWait() || ctx.Err() != nil {
			return nil, false
		}
		f.outbox.Wait()
	}
	if u.lost {
		return nil, false
	}
	doubtful = u.doubtful
	u.doubtful = nil
	u.inFlight.Add(int32(len(doubtful)))
	return doubtful, true
}

// endBarrier takes the result of a barrier that awaitAckOutcomes has asked for.
func (f *inFlight) endBarrier(u *unstoredAcks, err error) {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	u.inFlight.Add(-1)
	u.lost = u.lost || err != nil
	f.outbox.Broadcast()
}

// refuseClose closes the connection with an error, in place of the answer to a request that closes something.
func (c *Connection) refuseClose(request amqp.MethodID) {
	if c.life.isRunning() && !c.HasLeft() {
		c.Fail(amqp.InternalError("the acks before this close may not be stored, so their messages may come again").At(request))
	}
}
