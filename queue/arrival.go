package queue

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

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
// The ops Depart and Abandon are in this file too, but serve the other side: the group that a queue leaves.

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
	limits     []entry.MessageID
	arrivedIDs idset.Set // former ids of the messages that have arrived
	producers  []formerProducer
}

// formerProducer is a producer's deduplication window from a former group. The window records which of the producer's
// sequence numbers that group has enqueued, in any of its queues. A queue may hold the same producer key once for
// each of its former groups.
type formerProducer struct {
	key    string
	window dedupWindow
	idle   int64 // nanoseconds from its last publish there to the op TakeOver; 0 after an op Adopt
}

// formerProducerMemory limits which producers the op Adopt takes along: they must have published
// within this time. The time is long enough, because a producer retries unconfirmed publishes as
// soon as it reconnects. The new group then keeps those producers for a day: see forgetFormerProducers.
const formerProducerMemory = 10 * time.Minute

// maxFormerProducers limits how many producers the op Adopt takes along; the newest are chosen.
// Each producer takes up to 1 KiB.
const maxFormerProducers = 100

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
// group: see AppendDepart.
func (q *queueState) mayDie(id uint64) bool { return !q.departed && !q.withheld(id) }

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

// appendAdoption completes an arrival with the queue's state, and appends it as an op Adopt or TakeOver.
func (q *queueState) appendAdoption(dst []byte, kind Kind, a *arrival) []byte {
	a.awaitsDelayed = q.delayedTotals().messages > 0
	q.eachLevel(func(l *Level, _ uint64) { a.limits = append(a.limits, l.Last) })
	var b bytes.Buffer
	out := &blockWriter{w: &b, buf: make([]byte, 0, 4<<10)}
	buf := a.append(out, out.buf)
	q.eachLevel(func(l *Level, base uint64) { buf = binary.AppendUvarint(out.flush(buf), uint64(l.RedeliverTo)-base) })
	// The records of dead letters and of tracked publishes follow. Empty records at the end are omitted, because
	// brokers at lower format levels don't know them.
	letters, tracked := &q.received[deadLetters], &q.received[publishers]
	if !tracked.empty() {
		buf = letters.append(out, buf)
		buf = tracked.append(out, buf)
	} else if !letters.empty() {
		buf = letters.append(out, buf)
	}
	out.write(buf)
	dst = appendOp(dst, kind, q.id)
	dst = varint.AppendBytes(dst, q.settings.append(nil))
	return varint.AppendBytes(dst, b.Bytes())
}

// forAdopt returns the producers that may still retry a publish to q.
func (ps *producers) forAdopt(q *queueState) (producers []formerProducer) {
	for p := ps.newest; p != nil && len(producers) < maxFormerProducers && ps.current.now-p.seen < int64(formerProducerMemory); p = p.prev {
		if vhost, _, _ := splitProducer([]byte(p.key)); string(vhost) == q.settings.Vhost {
			producers = append(producers, formerProducer{key: p.key, window: p.window})
		}
	}
	// A queue that has only just come to this group also passes on the producers that it has brought along.
	if q.arrival != nil && ps.current.now-q.arrival.since < int64(formerProducerMemory) {
		producers = append(producers, q.arrival.producers...)
	}
	producers = producers[:min(len(producers), maxFormerProducers)]
	slices.SortStableFunc(producers, func(a, b formerProducer) int { return strings.Compare(a.key, b.key) })
	return producers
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

// RelocationPriority is the priority of the consumer that copies a queue's messages to its next group.
const RelocationPriority = math.MinInt32

// AppendDepart appends the op Depart, which says that the queue's ready messages are about to be
// copied to its next group. From then on only a consumer with RelocationPriority gets these
// messages, and none of them expires or is dropped in this group. Without this rule, a message
// could be dead-lettered in both groups, because a later leader can't tell which messages were
// copied. The last argument identifies the queue as in AppendAbandon. Brokers understand the op from
// format level 2 on.
func AppendDepart(dst []byte, q entry.QueueID, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, Depart, q), number)
}

// Departed reports whether a Depart was applied to a queue.
func (m *Machine) Departed(id entry.QueueID) bool {
	q := m.queues.find(id)
	return q != nil && q.departed
}

// AppendArrived appends the op Arrived, which says that all ready messages of the former group have
// reached this group.
func AppendArrived(dst []byte, q entry.QueueID) []byte { return appendOp(dst, Arrived, q) }

// AppendAbandon appends the removal of a queue that was relocated to another group. The number must
// match queueState.number. If the queue has meanwhile been relocated back to this group, it has a
// different number and the op does nothing. The op also does nothing if the queue has taken part in a relocation
// with an epoch. AppendVacate removes those queues.
func AppendAbandon(dst []byte, q entry.QueueID, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, Abandon, q), number)
}

// applyRelocationStep applies a step of a relocation to its queue, which exists. A step may come late, when the queue
// is in a later relocation, or has left this group and come back. So most ops carry one of two values in op.Number:
//
//   - An epoch is higher for each later relocation. q.fence.epoch is the highest that the queue has seen.
//   - A number identifies the relocation that once brought the queue to this group (q.number).
//
// An op does nothing unless its condition holds:
//
//	op               condition                                      effect
//	Seal, Unseal     its epoch is above the queue's                 sets the epoch, and begins or ends the seal
//	Depart           its number is the queue's                      keeps the ready messages for the copying consumer
//	Carried          its number is the queue's                      removes delayed messages that the next group has
//	Arrived          the queue is arriving                          lets the withheld messages be delivered
//	DelayedArrived   the queue awaits delayed messages              ends that wait
//	Abandon          its number is the queue's, which has no epoch  removes the queue
//	Vacate           the queue is empty, and has no higher epoch    removes the queue
func (m *Machine) applyRelocationStep(q *queueState, op *Op, fx *Effects) {
	switch op.Kind {
	case Seal, Unseal:
		if op.Number > q.fence.epoch {
			q.fence = fence{epoch: op.Number, sealed: op.Kind == Seal}
			m.current.touch(q, fx)
		}
	case Depart:
		m.depart(q, op, fx)
	case Arrived:
		if q.arriving() {
			q.arrival.complete = true
			fx.Arrived = append(fx.Arrived, q.id)
			m.current.touch(q, fx)
		}
	case Carried:
		m.applyCarried(q, op, fx)
	case DelayedArrived:
		q.applyDelayedArrived(fx)
	case Abandon:
		if q.number() == op.Number && q.fence.epoch == 0 {
			m.removeQueue(q, fx)
		}
	case Vacate:
		if q.fence.epoch <= op.Number && q.length() == 0 {
			m.removeQueue(q, fx)
		}
	}
}

// depart applies a Depart. The messages that pause before a retry become ready, so that the consumer that copies the
// queue to its next group gets them too. They keep their count of requeues and the rest of their pause, which that
// consumer reads with Machine.RetryState.
func (m *Machine) depart(q *queueState, op *Op, fx *Effects) {
	q.departed = q.departed || q.number() == op.Number
	if q.departed && q.retries != nil {
		fx.Unpaused = append(fx.Unpaused, Change{q.id, fx.keep([]entry.Range{{Last: math.MaxUint64}})})
		fx.DueChanged = append(fx.DueChanged, q.id)
		m.current.touch(q, fx)
	}
}

// adopt creates a queue that is relocated here from another group. It never replaces an existing queue,
// because a late Adopt op may find that queue already in use. A stale queue must first be removed
// with the op Abandon.
func (m *Machine) adopt(ordinal int, old *queueState, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if old != nil {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Adopt, Code: Exists})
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

// checkAdopted returns the error with which restoreAdopted would fail.
func checkAdopted(op *Op, settings Settings) error {
	q := &queueState{settings: settings}
	q.addLowerLevels()
	return q.restoreAdopted(op.arrival, 0)
}

// restoreAdopted reads what AppendAdopt wrote after the settings.
func (q *queueState) restoreAdopted(b []byte, now int64) error {
	in := &blockReader{fields: varint.NewReader(b)}
	a := q.restoreArrival(in)
	a.since = now
	rank := 0
	q.eachLevel(func(l *Level, base uint64) {
		l.Last, l.RedeliverTo = a.limits[rank], entry.MessageID(base+in.uvarint())
		rank++
	})
	// The records of the two origins, dead letters and tracked publishes, follow unless they were omitted as empty.
	for from := range origins {
		if in.next().Len() > 0 {
			q.received[from].restore(in)
		}
	}
	q.arrival = a
	return in.done()
}

// enqueueRelocated enqueues a message that comes from the queue's former group, where it had the id op.Former. It
// ignores a message that has arrived before. Otherwise there are three cases. In the examples, the level's limit is 9,
// and this group has since given the ids 10 and 11 to new messages.
//
//   - A delayed message has no position to keep: it gets its place in the queue when it is due.
//   - A message up to the limit, such as 8, keeps its id. If it counts as redelivered, the level's RedeliverTo rises
//     to 8, which marks all ids up to 8.
//   - A message above the limit, such as 10, was published to the former group after AppendAdopt. This group gives out
//     those ids itself, so the message gets the next one, 12. Raising RedeliverTo to 12 would mark 10 and 11 too. So
//     if the message counts as redelivered, it gets a delivery count above 0, which marks only this message.
func (m *Machine) enqueueRelocated(op *Op, fx *Effects) {
	for i := range op.Queues() {
		q := m.queues.find(op.QueueAt(i))
		if q == nil || q.arrival == nil || q.arrival.arrivedIDs.Has(op.Former) {
			continue
		}
		a, id := q.arrival, op.Former
		a.arrivedIDs.Add(id)
		if op.Delay.For > 0 {
			m.put(q, op, op.Restored.deliveries, fx)
			continue
		}
		l, deliveries := q.levelOf(uint64(id)), op.Restored.deliveries
		rank := q.rankOf(uint64(id))
		// A level's ids begin after baseOf(rank), so that value is no valid id.
		keepsID := id <= a.limits[rank] && uint64(id) != baseOf(rank)
		if !keepsID {
			l = q.levelForOp(op)
			l.Last++
			id = l.Last
			if op.Restored.redelivered {
				deliveries = max(deliveries, 1)
			}
		} else if op.Restored.redelivered {
			l.RedeliverTo = max(l.RedeliverTo, id)
		}
		m.putAt(q, uint64(id), op, deliveries, fx)
		fx.Relocated = append(fx.Relocated, RelocatedMessage{q.id, id})
	}
}

// wasEnqueued looks a producer's publish up in the windows that the queue has brought from its former groups. A window
// covers the ProducerWindow (8192) sequence numbers up to its highest one. If that is 10,000, the results are:
//
//	sequence number                enqueued  known  consequence
//	1808 or lower                  false     false  too old to check: tooOldForQueue refuses the publish
//	higher, and recorded           true      true   a retry: this queue ignores it (hadInFormerGroup)
//	higher, and not recorded       false     true   new to that former group
//
// If the producer has several windows, the first one that gives one of the first two answers decides.
func (q *queueState) wasEnqueued(op *Op) (enqueued, known bool) {
	if q.arrival == nil || len(q.arrival.producers) == 0 {
		return false, true
	}
	// Look the producer up with and without its user, because version 0.1.0 recorded no users.
	for _, key := range [][]byte{op.producer, op.withoutUser} {
		if key == nil {
			continue
		}
		producers := q.arrival.producers
		at, _ := slices.BinarySearchFunc(producers, string(key), func(p formerProducer, key string) int { return strings.Compare(p.key, key) })
		for ; at < len(producers) && producers[at].key == string(key); at++ {
			w := &producers[at].window
			if w.below(op.Sequence) {
				return false, false
			}
			if w.hasPublish(op) {
				return true, true
			}
		}
	}
	return false, true
}

// forgetFormerProducers drops the producers of former groups a day (producerMemory) after the queue came to this
// group.
func (q *queueState) forgetFormerProducers(now int64) {
	if a := q.arrival; a != nil && a.producers != nil && now-a.since >= int64(producerMemory) {
		a.producers = nil
	}
}

// hadInFormerGroup reports whether a former group of the queue already enqueued a producer's publish.
func (q *queueState) hadInFormerGroup(op *Op) bool {
	enqueued, _ := q.wasEnqueued(op)
	return enqueued
}

// tooOldForQueue refuses a publish whose sequence number is too old for one of its queues. That is
// the case if the number is below a deduplication window that the queue brought from a former group.
// tooOldForQueue reports whether it refused the publish.
func (m *Machine) tooOldForQueue(ordinal int, op *Op, fx *Effects) bool {
	for i := range op.Queues() {
		q := m.queues.find(op.QueueAt(i))
		if q == nil || q.arrival == nil {
			continue
		}
		q.forgetFormerProducers(m.current.now)
		if _, known := q.wasEnqueued(op); !known {
			vhost, name, _ := op.Producer()
			m.sessions.refuse(ordinal, op, TooOld, fx)
			fx.TooOld = append(fx.TooOld, SequencedPublish{Vhost: string(vhost), Producer: string(name), Sequence: op.Sequence})
			return true
		}
	}
	return false
}

// arrived tells the dispatcher about the messages that an entry has brought from former groups (fx.Relocated), and
// about the queues that got the op Arrived (fx.Arrived). Unlike a new message, a relocated one may have a lower id
// than messages that were already delivered.
func (d *Dispatcher) arrived(fx *Effects) {
	for _, m := range fx.Relocated {
		dq, id := d.open(m.Queue), uint64(m.Message)
		if dq == nil || !dq.state.has(id) {
			continue
		}
		l := dq.levelOf(id)
		// The search for ready messages goes on from l.cursor. Below the cursor, it finds only the messages in the
		// set dq.requeued. So add the message to that set, although it was not requeued.
		if id < l.cursor {
			dq.requeued.put(id, 1)
		}
		// A queue that is ordered by key has an index of its messages by key, which must learn of the message too.
		if dq.order != nil {
			owner, _ := dq.owners.get(id)
			d.owners.track(dq, id, owner)
		}
		// A new message with a TTL of 0 gets one chance of delivery before it expires. The messages up to the id
		// l.checked have had that chance. This message is not new, so it counts among them.
		l.checked = max(l.checked, id)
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
