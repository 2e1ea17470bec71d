package queue

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file writes the ops that only earlier releases wrote, for the tests that apply them.

// AppendSeal appends the op Seal, which does nothing unless the epoch is higher than the queue's.
//
// A sealed queue refuses each publish that it would have to remember: one with a sequence number or a
// deduplication key. The new group may already have copied the queue's numbers and keys. It would not know of this
// publish, and would store its retry a second time. Other late publishes are accepted, and are copied to the new
// group.
//
// Client consumers get nothing from a sealed queue. The reason is that a late publish gets another id in the new
// group. If it were delivered here and later again there, it would have two ids, and a link (such as a shovel)
// recognizes a repeated delivery only by the message's id. Also, an ack that follows the queue to the new group with
// the first id would remove a different message.
func AppendSeal(dst []byte, q entry.QueueID, epoch uint64) []byte {
	return appendStep(dst, Seal, q, epoch)
}

// AppendTakeOver appends the op that creates a queue in its new group, with all its state except the messages. The
// new group may still have a queue with that id from another relocation. The op overwrites that queue if it has a
// lower epoch and no messages. Otherwise the op changes nothing: it succeeds if the epochs are equal, and fails with
// the code Replaced if they differ.
//
// AppendTakeOver returns false if the queue is not sealed with the given epoch. It also returns false while the queue
// has deduplication keys that last as long as their messages are queued. An ack in the former group frees such a key,
// and the new group would not learn of that.
func (m *Machine) AppendTakeOver(dst []byte, id entry.QueueID, epoch uint64) ([]byte, bool) {
	q := m.queues.find(id)
	if q == nil || q.fence != (fence{epoch: epoch, sealed: true}) || (q.keys != nil && q.keys.held.live > 0) {
		return dst, false
	}
	return q.appendAdoption(dst, TakeOver, &arrival{number: epoch, hasEpoch: true, producers: m.producers.forTakeOver(q)}), true
}

// Departed reports whether a Depart was applied to a queue.
func (m *Machine) Departed(id entry.QueueID) bool {
	q := m.queues.find(id)
	return q != nil && q.departed
}

// AppendAbandon appends the removal of a queue that was relocated to another group. The number must
// match queueState.number. If the queue has meanwhile been relocated back to this group, it has a
// different number and the op does nothing. The op also does nothing if the queue has taken part in a relocation
// with an epoch. AppendVacate removes those queues.
func AppendAbandon(dst []byte, q entry.QueueID, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, Abandon, q), number)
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
	dst = appendOp(dst, kind, q.id)
	dst = varint.AppendBytes(dst, q.settings.append(nil))
	return varint.AppendBytes(dst, encodeAdopted(q, a))
}

// encodeAdopted returns the arrival, followed by the queue's redelivery marks and its records of received messages.
func encodeAdopted(q *queueState, a *arrival) []byte {
	var encoded bytes.Buffer
	out := &blockWriter{w: &encoded, buf: make([]byte, 0, 4<<10)}
	b := a.append(out, out.buf)
	q.eachLevel(func(l *Level, base uint64) { b = binary.AppendUvarint(out.flush(b), uint64(l.RedeliverTo)-base) })
	// Empty records at the end are omitted, because brokers at lower format levels don't know them.
	letters, tracked := &q.received[deadLetters], &q.received[publishers]
	if !tracked.empty() {
		b = letters.append(out, b)
		b = tracked.append(out, b)
	} else if !letters.empty() {
		b = letters.append(out, b)
	}
	out.write(b)
	return encoded.Bytes()
}

// formerProducerMemory limits which producers the op Adopt takes along: they must have published
// within this time. The time is long enough, because a producer retries unconfirmed publishes as
// soon as it reconnects. The new group then keeps those producers for a day: see forgetFormerProducers.
const formerProducerMemory = 10 * time.Minute

// maxFormerProducers limits how many producers the op Adopt takes along; the newest are chosen.
// Each producer takes up to 1 KiB.
const maxFormerProducers = 100

// forAdopt returns the producers that may still retry a publish to q.
func (ps *producers) forAdopt(q *queueState) (list []formerProducer) {
	isRecent := func(at int64) bool { return ps.current.now-at < int64(formerProducerMemory) }
	for p := ps.newest; p != nil && isRecent(p.seen) && len(list) < maxFormerProducers; p = p.prev {
		if vhost, _, _ := splitProducer([]byte(p.key)); string(vhost) == q.settings.Vhost {
			list = append(list, formerProducer{key: p.key, window: p.window})
		}
	}
	// A queue that has only just come to this group also passes on the producers that it has brought along.
	if q.arrival != nil && isRecent(q.arrival.since) {
		list = append(list, q.arrival.producers...)
	}
	list = list[:min(len(list), maxFormerProducers)]
	slices.SortStableFunc(list, func(a, b formerProducer) int { return a.compareKey(b.key) })
	return list
}

// AppendCarried appends the removal of the delayed messages up to an id, which the queue's next group has stored. The
// number identifies the relocation that once brought the queue to this group, and is 0 if the queue was created here
// (Info.Number). A queue that leaves and comes back has a new number, so it ignores a late op Carried. That is why a
// Settle op isn't used here: it has no such check, so a late one would remove other messages that have the same ids.
func AppendCarried(dst []byte, q entry.QueueID, number uint64, upto entry.MessageID) []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(appendOp(dst, Carried, q), number), uint64(upto))
}

// DepartedDelayed returns up to limit delayed messages of a queue that has got the op Depart, starting at the given
// id. The number identifies the queue as in AppendCarried.
func (m *Machine) DepartedDelayed(id entry.QueueID, number uint64, from entry.MessageID, limit int) (list []DelayedMessage) {
	if q := m.queues.find(id); q != nil && q.departed && q.number() == number {
		m.eachDelayed(id, from, func(one DelayedMessage) bool {
			list = append(list, one)
			return len(list) < limit
		})
	}
	return list
}

// AppendSettleRelocated appends a Settle for messages that a former group of the queue has delivered. If one of the
// messages is still on its way to this group, it will be ignored when it arrives. Brokers understand the op from
// format level 6 on.
func AppendSettleRelocated(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, SettleRelocated, q), ranges)
}

// AppendWindows appends the ops that copy a queue's windows to the group that adopts the queue. The
// ops follow the op of AppendAdopt, and take the same number. The argument "now" is the group's time.
func (m *Machine) AppendWindows(dst []byte, id entry.QueueID, number uint64, now int64) []byte {
	if q := m.queues.find(id); q != nil && q.hasKeys() {
		windows := windowReader(q.snapshotKeys().windows)
		for s := new(SeenKeys); windows.next(s, now); {
			dst = AppendRemember(dst, s, number)
		}
	}
	return dst
}

// AppendDrop appends an op that stops every leader from delivering the messages. They stay in the
// queue until a Settle op removes them. Ids that are no longer in the queue are ignored.
//
// The op is used for messages that DropHead removes and that will be dead-lettered. Without the op,
// only the current leader would know that the messages were removed. Under a later leader the queue
// might have room for them. That leader would then deliver them, although they had already been
// dead-lettered.
func AppendDrop(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, Drop, q), ranges)
}

// AppendRecreate is AppendRecreateIn with the time in seconds as its epoch.
func AppendRecreate(dst []byte, id entry.QueueID, s Settings, now time.Time) []byte {
	return AppendRecreateIn(dst, id, s, uint64(now.Unix()))
}
