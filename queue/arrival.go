package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file serves the relocations that began below format level 7. Later ones only share its type "arrival": see
// move.go.
//
// A queue is relocated to this group from another group (its "former group") in these steps. In the example, the
// former group has the unacked message 7, and the ready messages 8 and 9.
//
//  1. The op Adopt creates the queue with all its state except the messages. From format level 5
//     on, the op TakeOver does that: see handover.go. The op records the former group's last id, 9, as the "limit".
//  2. New messages get the ids above the limit, from 10 on. They are "withheld": they are not delivered yet.
//  3. The former group's ready messages, 8 and 9, arrive one by one (see Relocated). They keep their ids
//     and are delivered at once.
//  4. The op Arrived says that all those messages have arrived. From then on, the new messages are delivered too.
//
// The former group may still have unacked messages after step 4. If message 7 is requeued there, it also moves to this
// group. It keeps its id, and so goes ahead of the new messages that are still ready.
//
// A queue with a single active consumer delivers nothing before the op Arrived. That op is delayed until the
// consumers have reattached in this group, so that the same consumer stays active. A queue that is ordered by key
// also delivers nothing before that op. For that kind of queue, the op Arrived is delayed until the former group has
// no unacked messages, because this group does not know which consumers hold their keys.
//
// handover.go has the ops for the other side: the group that a queue leaves.

// arrival is the extra state of a queue that was relocated here from another group.
type arrival struct {
	number   uint64 // distinguishes the queue from an earlier queue with the same id
	since    int64  // time of the batch that held the op Adopt
	complete bool   // the op Arrived was applied
	// hasEpoch is true if the op TakeOver brought the queue. The field "number" is then the relocation's epoch,
	// which is higher for each later relocation: see handover.go.
	hasEpoch bool
	// awaitsDelayed is true until the op DelayedArrived, if the former group had delayed messages.
	awaitsDelayed bool
	// limits holds, for each priority level (by rank), the last message id in the former group.
	limits []entry.MessageID
	// arrivedIDs holds the former ids of the messages that have arrived. While the op HandOver keeps the queue frozen,
	// it holds the messages that were unacked in the former group.
	arrivedIDs idset.Set
	producers  []formerProducer // sorted by key: see former_producers.go
}

// arriving reports whether the queue still expects messages from its former group.
func (q *queueState) arriving() bool { return q.arrival != nil && !q.arrival.complete }

// withheld reports whether a message must wait because older messages may still arrive. New messages wait. With a
// single active consumer or with order by key (GroupHeader), all messages wait.
func (q *queueState) withheld(id uint64) bool {
	if !q.arriving() {
		return false
	}
	if q.settings.SingleActive || q.settings.GroupHeader != "" {
		return true
	}
	lastFormerID := uint64(q.arrival.limits[q.rankOf(id)])
	return id > lastFormerID
}

// mayDie reports whether a ready message may expire or be dropped from the head now. A message that is withheld may
// do neither, because older messages must be dead-lettered first. Nor may a message of a queue that is leaving this
// group (see AppendDepart), or is frozen.
func (q *queueState) mayDie(id uint64) bool { return !q.departed && !q.fence.frozen && !q.withheld(id) }

// rankOf returns the rank of the priority level that a message belongs to (see levelOf).
func (q *queueState) rankOf(id uint64) int {
	if rank := id >> rankShift; rank <= uint64(len(q.lower)) {
		return int(rank)
	}
	return 0
}

// number returns a value that distinguishes the queue from earlier queues with the same id. The
// value is 0 if the queue was created in this group.
func (q *queueState) number() uint64 {
	if q.arrival == nil {
		return 0
	}
	return q.arrival.number
}

// AppendAdopt appends the op with which another group takes over a queue. It returns false if the queue does not
// exist. The caller picks the number at random. Later ops name it, so that they can't affect an earlier or later
// queue with the same id. The op captures the queue's current state, so publishes must be held back until the other
// group has the queue.
func (m *Machine) AppendAdopt(dst []byte, id entry.QueueID, number uint64) ([]byte, bool) {
	q := m.queues.find(id)
	if q == nil {
		return dst, false
	}
	return q.appendAdoption(dst, Adopt, &arrival{number: number, producers: m.producers.forAdopt(q)}), true
}

// AppendRelocated appends a message's id and delivery state from the queue's former group. The caller then appends
// an Enqueue op that names only that queue. A message that has already arrived is ignored.
//
// A publish that was already on its way may reach the former group after AppendAdopt. The new group may give that
// message's id to a new message, so the late one gets another id, at the end of the queue.
func AppendRelocated(dst []byte, id entry.MessageID, deliveries uint32, redelivered bool) []byte {
	dst = binary.AppendUvarint(append(dst, byte(Relocated)), uint64(id))
	return varint.AppendFlags(binary.AppendUvarint(dst, uint64(deliveries)), redelivered)
}

// AppendArrived appends the op Arrived, which says that all ready messages of the former group have
// reached this group.
func AppendArrived(dst []byte, q entry.QueueID) []byte { return appendOp(dst, Arrived, q) }

// adopt creates a queue that is relocated here from another group. It never replaces an existing queue,
// because a late Adopt op may find that queue already in use. A stale queue must first be removed
// with the op Abandon.
func (m *Machine) adopt(ordinal int, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if m.queues.find(op.Queue) != nil {
		fx.report(ordinal, op, Exists)
		// A malformed op is an error even if it changes nothing.
		return checkAdopted(op, settings)
	}
	q := m.queues.add(op.Queue, settings)
	fx.Created = append(fx.Created, op.Queue)
	err = q.restoreAdopted(op.arrival, m.current.now)
	// Add the queue's records of dead letters and tracked publishes to the group's total.
	m.receipts.count(q, 1)
	return err
}

// enqueueRelocated enqueues a message that comes from the queue's former group, where it had the id op.Former. It
// ignores a message that has arrived before.
func (m *Machine) enqueueRelocated(op *Op, fx *Effects) {
	for i := range op.Queues() {
		q := m.queues.find(op.QueueAt(i))
		if q == nil || q.arrival == nil || q.arrival.arrivedIDs.Has(op.Former) {
			continue
		}
		q.arrival.arrivedIDs.Add(op.Former)
		if op.Delay.For > 0 { // A delayed message has no place to keep. It gets one when it is due.
			m.put(q, op, op.Restored.deliveries, fx)
			continue
		}
		id, deliveries := placeRelocated(q, op)
		m.putAt(q, uint64(id), op, deliveries, fx)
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
	// The message reached the former group after AppendAdopt. This group gives out such ids itself, so the message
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

// arrived tells the dispatcher about the messages that an entry has brought from former groups (fx.Relocated), and
// about the queues that got the op Arrived (fx.Arrived).
func (d *Dispatcher) arrived(fx *Effects) {
	for _, m := range fx.Relocated {
		dq, id := d.open(m.Queue), uint64(m.Message)
		if dq == nil || !dq.state.has(id) {
			continue
		}
		d.owners.admitRelocated(dq, id)
		// The message may have been requeued too often in the former group.
		if dq.state.settings.LimitsDeliveries {
			d.remover.removeByDeliveryCount(dq, entry.Range{First: m.Message, Last: m.Message})
		}
	}
	for _, q := range fx.Arrived {
		if dq := d.find(q); dq != nil {
			// The consumers have had time to reattach, so the choice of a single active consumer becomes final.
			d.single.confirmArrived(dq)
		}
	}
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
