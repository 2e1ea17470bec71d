package queue

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Delayed messages follow a relocated queue in these steps:
//
//  1. The op Adopt tells the new group that delayed messages will come. Nothing becomes due there
//     meanwhile, so that later messages don't overtake them.
//  2. The op Depart keeps the messages delayed in the former group, so none becomes due and changes its id.
//  3. Each message arrives with its former id and its due time. A repeated message is ignored.
//  4. The op Carried removes the messages from the former group.
//  5. The op DelayedArrived lets the new group make messages ready again.
//
// Brokers understand the ops of this file from format level 3 on.

// AppendDueTime is like AppendDelay, but takes the due time in Unix milliseconds on the group's clock.
// That time may have passed. Backups and relocations use it, because a delay would grow by the
// time that the op takes to reach the log, and messages with close due times would swap places.
func AppendDueTime(dst []byte, due int64) []byte {
	return binary.AppendUvarint(append(dst, byte(Delayed), 0), uint64(min(max(due, 1), lastMillisecond)))
}

// AppendStampedDueTime is like AppendDueTime, for a message with a stamp: the due time that its sender asked for.
// Messages with equal stamps keep their order. A stamp other than 0 needs format level 4.
func AppendStampedDueTime(dst []byte, due int64, stamp uint64) []byte {
	if stamp == 0 {
		return AppendDueTime(dst, due)
	}
	// The due time (At) overrides the delay (For). The delay still needs a token value, because AppendDelay appends
	// nothing unless it is positive.
	return AppendDelay(dst, Delay{For: time.Millisecond, Stamp: stamp, At: min(max(due, 1), lastMillisecond), Dated: true})
}

// decodeDueTime recognizes the op of AppendDueTime: an op Delayed with a delay of 0, which has the due time in
// place of the stamp. It moves that time to At. It sets For to a token value, because only a positive For marks a
// message as delayed.
func (d *Delay) decodeDueTime() {
	if d.For == 0 && d.Stamp > 0 {
		*d = Delay{For: time.Millisecond, At: int64(min(d.Stamp, uint64(lastMillisecond)))}
	}
}

// AppendCarried appends the removal of the delayed messages up to an id, which the queue's next group has stored. The
// number identifies the relocation that once brought the queue to this group, and is 0 if the queue was created here
// (Info.Number). A queue that leaves and comes back has a new number, so it ignores a late op Carried. That is why a
// Settle op isn't used here: it has no such check, so a late one would remove other messages that have the same ids.
func AppendCarried(dst []byte, q entry.QueueID, number uint64, upto entry.MessageID) []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(appendOp(dst, Carried, q), number), uint64(upto))
}

// AppendDelayedArrived appends the op DelayedArrived, which says that all delayed messages of the
// former group have reached this group.
func AppendDelayedArrived(dst []byte, q entry.QueueID) []byte {
	return appendOp(dst, DelayedArrived, q)
}

func (q *queueState) applyDelayedArrived(fx *Effects) {
	if !q.awaitsDelayed() {
		return
	}
	q.arrival.awaitsDelayed = false
	fx.DueChanged = append(fx.DueChanged, q.id)
	// arrivedIDs holds the former ids of the arrived messages as ranges, in order to recognize repeats. It has a
	// gap for each delayed message that became due before the relocation, so it may have millions of ranges. No
	// message will fill those gaps any more, so one range can replace the ranges of all delayed messages.
	ids := &q.arrival.arrivedIDs
	if all := ids.Ranges(); len(all) > 0 && all[len(all)-1].Last >= FirstDelayed {
		last := all[len(all)-1].Last
		ids.Remove(entry.Range{First: FirstDelayed, Last: math.MaxUint64})
		*ids = ids.Clone() // This frees the memory of the removed ranges.
		ids.AddWhole(entry.Range{First: FirstDelayed, Last: last})
	}
}

// awaitsDelayed reports whether the queue still expects delayed messages from its former group.
func (q *queueState) awaitsDelayed() bool { return q.arrival != nil && q.arrival.awaitsDelayed }

// mayBecomeDue reports whether the queue's delayed messages may become ready in this group now.
func (q *queueState) mayBecomeDue() bool { return !q.departed && !q.fence.frozen && !q.awaitsDelayed() }

// DepartedDelayed returns up to limit delayed messages of a queue that has got the op Depart, starting at the given
// id. The number identifies the queue as in AppendCarried.
func (m *Machine) DepartedDelayed(id entry.QueueID, number uint64, from entry.MessageID, limit int) (list []DelayedMessage) {
	if q := m.queues.find(id); q != nil && q.departed && q.number() == number {
		m.EachDelayed(id, from, func(one DelayedMessage) bool {
			list = append(list, one)
			return len(list) < limit
		})
	}
	return list
}
