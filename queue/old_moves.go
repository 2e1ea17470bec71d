package queue

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file applies the ops with which the releases up to 0.6.0 moved a queue. They switched the queue's group first,
// and its messages followed. In the example, the former group has the unacked message 7, and the ready messages 8 and 9.
//
//	the former group                       the new group
//	Seal: it delivers nothing more
//	                                       TakeOver, or Adopt below format level 5, creates the queue without messages.
//	                                       New messages get the ids from 10 on, and are withheld.
//	Depart: nothing expires or becomes due
//	                                       Relocated brings 8 and 9 under their ids, and then the delayed messages.
//	Settle and Carried remove those
//	                                       Arrived releases the withheld messages, and DelayedArrived the delayed ones.
//	                                       Relocated brings 7 if it is requeued, unless SettleRelocated has acked it.
//	Vacate, or Abandon below level 5
//
// This release writes Depart, Relocated and DelayedArrived only to end such a move: see package upgrade.

// applyOldStep applies a step to its queue, which exists. The step may come late, when the queue has left this group and
// has come back. So op.Number is either the move's epoch, or must equal q.number.
func applyOldStep(m *Machine, q *queueState, op *Op, fx *Effects) {
	switch op.Kind {
	case Seal:
		raiseFence(&m.current, q, fence{epoch: op.Number, sealed: true}, fx)
	case Depart:
		applyDepart(&m.current, q, op, fx)
	case Carried:
		if q.number() == op.Number && op.UpTo >= FirstDelayed {
			m.deleter.remove(q, uint64(FirstDelayed), uint64(op.UpTo), fx)
		}
	case DelayedArrived:
		q.applyDelayedArrived(fx)
	case Abandon:
		if q.number() == op.Number && q.fence.epoch == 0 {
			m.deleter.removeQueue(q, fx)
		}
	case SettleRelocated:
		q.countAsArrived(op.Ranges)
		m.deleter.settle(q, op.Ranges, fx)
	}
}

// AppendDepart appends the op Depart, after which the queue's messages neither expire nor are dropped in this group.
// Otherwise a message could be dead-lettered in both groups. The last argument is the queue's Info.Number.
func AppendDepart(dst []byte, q entry.QueueID, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, Depart, q), number)
}

// applyDepart makes the messages ready that pause before a retry. They keep the rest of their pause for the new group.
func applyDepart(current *currentEntry, q *queueState, op *Op, fx *Effects) {
	if q.number() == op.Number {
		q.departed = true
	}
	if q.departed && q.retries != nil {
		fx.Unpaused = append(fx.Unpaused, Change{q.id, fx.keep([]entry.Range{{Last: math.MaxUint64}})})
		fx.DueChanged = append(fx.DueChanged, q.id)
		current.touch(q, fx)
	}
}

// Leftover is a message that a move has left in its queue's former group. Due is set only for a delayed one. For the
// others, Lifetime is the rest of their time to live.
type Leftover struct {
	DelayedMessage
	Redelivered bool
	Retry       RetryState
	Annotations entry.Annotations
}

// Leftovers returns the first messages of a queue that has got the op Depart, the delayed ones last. It skips those that
// wait to be dead-lettered. The argument "now" is the group's time.
func (mv Moving) Leftovers(now int64, limit int) (list []Leftover) {
	dq, m := mv.dq, mv.dispatcher.machine
	q := dq.state
	q.messages.each(0, func(id uint64, r record) bool {
		owner, _ := dq.owners.get(id)
		if r.deliveries() == droppedCount || isDying(owner) || m.Death(q.id, entry.MessageID(id)).Sequence > 0 {
			return true
		}
		l := Leftover{Retry: m.RetryState(q.id, entry.MessageID(id), now), Annotations: q.annotationsOf(id)}
		l.Message = r.message(id)
		l.Redelivered = l.Retry.Acquired > 0 || mv.dispatcher.redelivered(dq, dq.levelOf(id), id, r)
		if at := m.entries.expiry(q, id, r); at != never {
			// An op has whole milliseconds. Round up, so that no message expires early.
			l.Expires, l.Lifetime = true, time.Duration(max(at, now)-now)+time.Millisecond-1
		}
		list = append(list, l)
		return len(list) < limit
	})
	m.eachDelayed(q.id, FirstDelayed, func(d DelayedMessage) bool {
		if len(list) < limit {
			list = append(list, Leftover{DelayedMessage: d})
		}
		return len(list) < limit
	})
	return list
}

// takeOver applies the op TakeOver.
func (m *Machine) takeOver(ordinal int, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	old := m.queues.find(op.Queue)
	// op.Number is the op's epoch.
	if old != nil && (old.fence.epoch >= op.Number || old.length() > 0) {
		m.checkEpoch(ordinal, op, fx)
		// A malformed op is an error even if it changes nothing.
		return checkAdopted(op, settings)
	}
	if old != nil {
		m.deleter.removeQueue(old, fx)
	}
	if err := m.adopt(ordinal, op, fx); err != nil {
		return err
	}
	m.queues.find(op.Queue).fence = fence{epoch: op.Number}
	// The queue has brought along the sequence numbers of its producers. Such records may now exceed the group's
	// memory limit for them.
	m.producers.limitFormer()
	return nil
}

// AppendRelocated appends a message's id and delivery state from the queue's former group. The caller then appends
// an Enqueue op that names only that queue. A message that has already arrived is ignored.
//
// A publish that was already on its way may reach the former group after the op Adopt or TakeOver. The new group may give that
// message's id to a new message, so the late one gets another id, at the end of the queue.
func AppendRelocated(dst []byte, id entry.MessageID, deliveries uint32, redelivered bool) []byte {
	dst = binary.AppendUvarint(append(dst, byte(Relocated)), uint64(id))
	return varint.AppendFlags(binary.AppendUvarint(dst, uint64(deliveries)), redelivered)
}

// enqueueRelocated enqueues a message that comes from the queue's former group, where it had the id op.Former. It
// ignores a message that has arrived before.
func (e *enqueuer) enqueueRelocated(op *Op, fx *Effects) {
	for i := range op.Queues() {
		q := e.queues.find(op.QueueAt(i))
		if q == nil || q.arrival == nil || q.arrival.arrivedIDs.Has(op.Former) {
			continue
		}
		q.arrival.arrivedIDs.Add(op.Former)
		if op.Delay.For > 0 { // A delayed message has no place to keep. It gets one when it is due.
			e.put(q, op, op.Restored.deliveries, fx)
			continue
		}
		id, deliveries := placeRelocated(q, op)
		e.putAt(q, uint64(id), op, deliveries, fx)
		fx.Relocated = append(fx.Relocated, RelocatedMessage{q.id, id})
	}
}

// placeRelocated gives a relocated message its id and its delivery count in this group, and keeps it marked if it
// counts as redelivered.
func placeRelocated(q *queueState, op *Op) (id entry.MessageID, deliveries uint64) {
	id, deliveries = op.Former, op.Restored.deliveries
	if q.arrival.isFormerID(id, q.rankOf(uint64(id))) {
		if op.Restored.redelivered {
			l := q.levelOf(uint64(id))
			l.RedeliverTo = max(l.RedeliverTo, id)
		}
		return id, deliveries
	}
	// The message reached the former group after the op Adopt or TakeOver. This group gives out such ids itself, so the message
	// gets the next one.
	l := q.levelForOp(op)
	l.Last++
	if op.Restored.redelivered {
		// A delivery count marks only this message. Raising RedeliverTo would also mark the new messages before it.
		deliveries = max(deliveries, 1)
	}
	return l.Last, deliveries
}

// isFormerID reports whether the former group had given out an id when the queue was adopted. A level's ids begin
// after its base.
func (a *arrival) isFormerID(id entry.MessageID, rank int) bool {
	return id <= a.limits[rank] && uint64(id) != baseOf(rank)
}

// admitRelocated lets the search for ready messages find a relocated one. Unlike a new message, it may have a lower id
// than messages that were already delivered.
func (ow *ownership) admitRelocated(dq *dispatchQueue, id uint64) {
	l := dq.levelOf(id)
	// Below the cursor, the search finds only the messages in dq.requeued. So the message joins that set, although it
	// was not requeued.
	if id < l.cursor {
		dq.requeued.put(id, 1)
	}
	if dq.order != nil {
		owner, _ := dq.owners.get(id)
		ow.track(dq, id, owner)
	}
	// A new message with a TTL of 0 gets one chance of delivery before it expires. The messages up to the id
	// l.checked have had that chance. This message is not new, so it counts among them.
	l.checked = max(l.checked, id)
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

// countAsArrived is called for an op SettleRelocated. Some of its messages may still be on their way from the former
// group, and must not enter the queue afterwards. So it records them as arrived, and enqueuer.enqueueRelocated then
// ignores them as repeats.
//
// It covers only ids up to arrival.limits, the last id of each priority level that the former group had given out
// when this group took the queue over. With the limit 100, it records 98 to 100 of the range 98 to 103.
func (q *queueState) countAsArrived(ranges []entry.Range) {
	if q.arrival == nil {
		return
	}
	for _, r := range ranges {
		r.Last = min(r.Last, q.arrival.limits[q.rankOf(uint64(r.First))])
		if r.First <= r.Last {
			q.arrival.arrivedIDs.AddRange(r)
		}
	}
}
