package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file counts the messages that leave a queue, by reason. A Settle op doesn't say why its messages leave, so
// the leader remembers the reason. It uses the message's owner for that: a number in dispatchQueue.owners that says why
// the message is not ready. A message that awaits a Settle op is "settling", and has a different owner for each reason.
// The leader counts the message when the op is applied. Counting earlier would be wrong: the op may never be committed,
// a purge may come first, and a no-ack delivery may be requeued.

// Removed says that messages have left a queue, or that the queue did not store them.
type Removed struct {
	Queue entry.QueueID
	Why   figures.Removal
	N     uint64
}

// Removal returns the reason under which messages with this cause are counted.
func (c Cause) Removal() figures.Removal {
	return [...]figures.Removal{
		Expired: figures.Expired, DeliveryLimit: figures.OverDeliveryLimit, MaxLength: figures.OverLengthLimit, Rejected: figures.Rejected,
	}[c]
}

// settlingAs returns the owner of a message that awaits a Settle op for the given reason.
func settlingAs(why figures.Removal) uint32 { return firstSettling + uint32(why) }

func isSettling(owner uint32) bool { return firstSettling <= owner && owner < firstSlot }

// noteRemoved adds n messages to fx.Removed.
func (fx *Effects) noteRemoved(q entry.QueueID, why figures.Removal, n uint64) {
	if last := len(fx.Removed) - 1; last >= 0 && fx.Removed[last].Queue == q && fx.Removed[last].Why == why {
		fx.Removed[last].N += n
	} else if n > 0 {
		fx.Removed = append(fx.Removed, Removed{q, why, n})
	}
}

// settled forgets the messages of an applied Settle op, and adds them to fx.Removed by reason. The argument "count"
// is how many messages the op has removed. A message that was not settling counts as acked. Either its ack was an
// op SettleIfStored, which the dispatcher doesn't see in advance, or the ack came after the leader had taken the
// message back. dq may be nil.
func (ow *ownership) settled(dq *dispatchQueue, op Change, count uint64, fx *Effects) {
	var reasons figures.Removed
	if dq != nil {
		for _, r := range op.Ranges {
			ow.forget(dq, r, &reasons)
		}
	}
	// Go through all reasons of settling messages except Acked, which gets the rest.
	rest := count
	for why := figures.Acked + 1; why <= figures.Moved && rest > 0; why++ {
		n := min(reasons[why], rest) // A purge in the same entry may have removed some of the messages.
		rest -= n
		fx.noteRemoved(op.Queue, why, n)
	}
	if dq == nil || !dq.state.departed { // Otherwise the messages are in the queue's new group now.
		fx.noteRemoved(op.Queue, figures.Acked, rest)
	}
}
