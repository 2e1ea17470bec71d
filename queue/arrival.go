package queue

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/idset"
)

// A queue comes from another group in these steps:
//
//  1. Adopt makes it, with all that the other group knows of it but its messages.
//  2. New messages are enqueued behind the last id that it had there. Nobody is given them yet.
//  3. The ready messages of before come one after the other (Moved), with the ids that they have,
//     and are given out at once.
//  4. Arrived says that they are all there. What is requeued in the other group later comes too, and
//     goes to its place.
//
// With a single active consumer nobody is given anything before Arrived, which then waits until the
// consumers have come from the other group: the one that was active there is so here.

// arrival is what a queue has that came from another group.
type arrival struct {
	number uint64 // tells it from one of the same id that was here before
	since  int64  // batch time of Adopt
	all    bool   // Arrived was applied
	// limits are the last ids that the queue had in the other group, by rank.
	limits []entry.MessageID
	came   idset.Set // ids that its messages had there, of those that came
	past   []pastProducer
}

// pastProducer is which publishes of a producer the other group had, to any of its queues. Several may have
// the same key: one for each group that the queue was in.
type pastProducer struct {
	key    string
	window dedupWindow
}

// pastMemory is how lately a producer has published whose publishes are known in the next group: one that
// publishes again what is unconfirmed does so as soon as it is connected again.
const pastMemory = 10 * time.Minute

// maxPast is how many of these a queue takes along, the latest ones: each may have a KiB.
const maxPast = 100

// arriving reports whether messages of before are still to come.
func (q *queueState) arriving() bool { return q.arrival != nil && !q.arrival.all }

// withheld reports whether nobody may be given a message yet, because there may be others before it.
func (q *queueState) withheld(id uint64) bool {
	return q.arriving() && (q.settings.SingleActive || id > uint64(q.arrival.limits[q.rankOf(id)]))
}

// mayDie reports whether a ready message may expire, or be dropped from the head, here and now. A withheld message
// waits, so that its dead letter comes behind those of older messages.
func (q *queueState) mayDie(id uint64) bool { return !q.departed && !q.withheld(id) }

// rankOf is the rank of the level that levelOf returns.
func (q *queueState) rankOf(id uint64) int {
	if rank := id >> rankShift; rank <= uint64(len(q.lower)) {
		return int(rank)
	}
	return 0
}

// number tells the queue from others of the same id that the group had: 0 if it was made here.
func (q *queueState) number() uint64 {
	if q.arrival == nil {
		return 0
	}
	return q.arrival.number
}

// AppendAdopt appends the op by which another group takes over a queue; false if there is no such queue. number is
// drawn at random. Only what is in the queue by now is known there: nobody may publish to it until the other group
// has it.
func (m *Machine) AppendAdopt(dst []byte, id entry.QueueID, number uint64) ([]byte, bool) {
	q := m.find(id)
	if q == nil {
		return dst, false
	}
	a := &arrival{number: number, past: m.recentProducers(q)}
	q.eachLevel(func(l *Level, _ uint64) { a.limits = append(a.limits, l.Last) })
	var b bytes.Buffer
	out := &blockWriter{w: &b, buf: make([]byte, 0, 4<<10)}
	buf := a.append(out, out.buf)
	q.eachLevel(func(l *Level, base uint64) { buf = binary.AppendUvarint(out.flush(buf), uint64(l.RedeliverTo)-base) })
	if !q.received.empty() { // It is empty below format level 2.
		buf = q.received.append(out, buf)
	}
	out.write(buf)
	dst = appendOp(dst, Adopt, id)
	dst = q.settings.append(binary.AppendUvarint(dst, uint64(q.settings.size())))
	return append(binary.AppendUvarint(dst, uint64(b.Len())), b.Bytes()...), true
}

// recentProducers are those that may publish to a queue again what they have published to it before.
func (m *Machine) recentProducers(q *queueState) (past []pastProducer) {
	for p := m.producers.newest; p != nil && len(past) < maxPast && m.now-p.seen < int64(pastMemory); p = p.prev {
		if vhost, _, _ := splitProducer([]byte(p.key)); string(vhost) == q.settings.Vhost {
			past = append(past, pastProducer{p.key, p.window})
		}
	}
	if q.arrival != nil && m.now-q.arrival.since < int64(pastMemory) {
		past = append(past, q.arrival.past...)
	}
	past = past[:min(len(past), maxPast)]
	slices.SortStableFunc(past, func(a, b pastProducer) int { return strings.Compare(a.key, b.key) })
	return past
}

// AppendMoved appends what the group that a queue comes from knows of the message that the caller enqueues next, to
// that queue alone. A message that has come before is ignored. One that was published there after Adopt was
// made goes to the end of the queue.
func AppendMoved(dst []byte, id entry.MessageID, deliveries uint32, redelivered bool) []byte {
	flag := byte(0)
	if redelivered {
		flag = 1
	}
	dst = binary.AppendUvarint(append(dst, byte(Moved)), uint64(id))
	return append(binary.AppendUvarint(dst, uint64(deliveries)), flag)
}

// MoverPriority is the priority of the consumer that brings a queue's messages to its next group.
const MoverPriority = math.MinInt32

// AppendDepart appends that a queue's ready messages are about to be copied to its next group. From then on only a
// consumer with MoverPriority gets them, and none of them dies here: a later leader can't tell which ones were copied,
// and both copies would be dead-lettered. number is as for AppendAbandon. Brokers read the op from format level 2 on.
func AppendDepart(dst []byte, q entry.QueueID, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, Depart, q), number)
}

// Departed reports whether a Depart was applied to a queue.
func (m *Machine) Departed(id entry.QueueID) bool {
	q := m.find(id)
	return q != nil && q.departed
}

// AppendArrived appends that all ready messages of before have come.
func AppendArrived(dst []byte, q entry.QueueID) []byte { return appendOp(dst, Arrived, q) }

// AppendAbandon appends the removal of a queue that another group has, unless it has come here again since: number
// is then another one.
func AppendAbandon(dst []byte, q entry.QueueID, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, Abandon, q), number)
}

// moved reads a Moved, and the kind of the enqueue behind it.
func (b *Batch) moved(op *Op) bool {
	id := b.uvarint()
	if b.err == nil && (id == 0 || id > maxMessage) {
		b.fail("id of a moved message")
	}
	if !b.restored(op) {
		return false
	}
	op.Former = entry.MessageID(id)
	return true
}

// adopt makes a queue that comes from another group. One that is left of an earlier stay has to be abandoned first:
// this op may come late, when the queue is here and in use.
func (m *Machine) adopt(ordinal int, old *queueState, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if old != nil {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Adopt, Code: Exists})
		return checkAdopted(op, settings)
	}
	q := m.newQueue(op.Queue, settings)
	m.lastUsed = nil
	fx.Created = append(fx.Created, op.Queue)
	err = q.restoreAdopted(op.arrival, m.now)
	m.streamRuns += q.received.countRuns()
	return err
}

// checkAdopted returns the error with which restoreAdopted would fail.
func checkAdopted(op *Op, settings Settings) error {
	q := &queueState{settings: settings}
	q.addLowerLevels()
	return q.restoreAdopted(op.arrival, 0)
}

// restoreAdopted reads what AppendAdopt wrote behind the settings.
func (q *queueState) restoreAdopted(b []byte, now int64) error {
	in := &blockReader{r: bytes.NewReader(b), block: make([]byte, 0, min(max(len(b), maxMessageSize), checkpointBuffer))}
	a := q.restoreArrival(in)
	if in.err != nil {
		return in.err
	}
	a.since = now
	rank := 0
	q.eachLevel(func(l *Level, base uint64) {
		l.Last, l.RedeliverTo = a.limits[rank], entry.MessageID(base+in.uvarint())
		rank++
	})
	if in.err == nil && in.more(1) {
		q.received.restore(in)
	}
	if in.err == nil && in.more(1) {
		in.fail("bytes after an adopted queue")
	}
	q.arrival = a
	return in.err
}

// enqueueMoved enqueues a message that comes from the queue's former group.
func (m *Machine) enqueueMoved(op *Op, fx *Effects) {
	for i := range op.Queues() {
		q := m.find(op.QueueAt(i))
		if q == nil || q.arrival == nil || q.arrival.came.Has(op.Former) {
			continue
		}
		a, id := q.arrival, op.Former
		a.came.Add(id)
		l, deliveries := q.levelOf(uint64(id)), op.Restored.deliveries
		rank := q.rankOf(uint64(id))
		if id > a.limits[rank] || uint64(id) == baseOf(rank) {
			l = q.levelForOp(op)
			l.Last++
			id = l.Last // It was published there meanwhile.
			if op.Restored.redelivered {
				deliveries = max(deliveries, 1) // A mark up to its new id would be for all that wait.
			}
		} else if op.Restored.redelivered {
			l.RedeliverTo = max(l.RedeliverTo, id)
		}
		m.putAt(q, uint64(id), op, deliveries, fx)
		fx.Moved = append(fx.Moved, MovedMessage{q.id, id})
	}
}

// had reports whether the queue's former groups had a producer's publish; known is false if its sequence is too
// low to tell.
func (q *queueState) had(op *Op) (had, known bool) {
	if q.arrival == nil || len(q.arrival.past) == 0 {
		return false, true
	}
	for _, key := range [][]byte{op.producer, op.withoutUser} {
		if key == nil {
			continue
		}
		past := q.arrival.past
		at, _ := slices.BinarySearchFunc(past, string(key), func(p pastProducer, key string) int { return strings.Compare(p.key, key) })
		for ; at < len(past) && past[at].key == string(key); at++ {
			w := &past[at].window
			if w.below(op.Sequence) {
				return false, false
			}
			if w.has(op.Sequence) {
				return true, true
			}
		}
	}
	return false, true
}

// forgetPast forgets the producers of before when none of them has anything to publish again.
func (q *queueState) forgetPast(now int64) {
	if a := q.arrival; a != nil && a.past != nil && now-a.since >= int64(producerMemory) {
		a.past = nil
	}
}

// hadPublish reports whether a producer's publish was in the queue before that came from another group.
func (q *queueState) hadPublish(op *Op) bool {
	had, _ := q.had(op)
	return had
}

// tooOldForQueue refuses a producer's publish if one of its queues can't tell whether it had it in another group.
func (m *Machine) tooOldForQueue(ordinal int, op *Op, fx *Effects) bool {
	for i := range op.Queues() {
		q := m.find(op.QueueAt(i))
		if q == nil || q.arrival == nil {
			continue
		}
		q.forgetPast(m.now)
		if _, known := q.had(op); !known {
			vhost, name, _ := op.Producer()
			fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: TooOld})
			fx.TooOld = append(fx.TooOld, SequencedPublish{Vhost: string(vhost), Producer: string(name), Sequence: op.Sequence})
			return true
		}
	}
	return false
}

// arrived updates what has come from queues' former groups. Messages may lie below those that were given out.
func (d *Dispatcher) arrived(fx *Effects) {
	for _, m := range fx.Moved {
		dq, id := d.open(m.Queue), uint64(m.Message)
		if dq == nil || !dq.state.has(id) {
			continue
		}
		l := dq.levelOf(id)
		if id < l.cursor {
			dq.returned.put(id, 1)
		}
		// The message may have expired in the former group, or have been requeued too often there.
		l.checked = max(l.checked, id)
		if dq.state.settings.LimitsDeliveries {
			d.removeByCount(dq, entry.Range{First: m.Message, Last: m.Message})
		}
	}
	for _, q := range fx.Arrived {
		if dq := d.find(q); dq != nil && dq.active != nil && d.recovered {
			d.activate(dq.active)
			d.newlyActive = append(d.newlyActive, dq.active.ID)
			d.joinServiceQueue(dq.active)
		}
	}
}
