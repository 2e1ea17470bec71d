package queue

import (
	"encoding/binary"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file keeps a late step of a queue's relocation from doing harm. The broker that takes the step may be paused
// for any time, so its op may arrive after the relocation was cancelled or another one has begun.
//
// Every relocation begins with a hold: an entry in the topology that pauses publishing to the queue. The index of
// that entry is the hold's epoch, so a later hold has a higher epoch. The ops Seal, Unseal, TakeOver, InEpoch and
// Vacate name their epoch. Each group stores with the queue the highest epoch that it has seen, and refuses the steps
// of earlier holds. The result code Replaced means that the queue doesn't have the op's epoch. The order of the ops is:
//
//	the former group                 the new group
//	Seal
//	                                 TakeOver
//	  ... the topology switches the groups ...
//	InEpoch, Depart
//	                                 InEpoch, Relocated and Arrived: see arrival.go
//	Vacate
//
// To cancel a relocation, the topology replaces its hold by another. The former group then gets an Unseal
// with the new epoch, and the new group a Vacate.
//
// Brokers understand the ops with an epoch from format level 5 on. From level 7 on, a relocation takes the steps in
// move.go instead, which use Unseal, InEpoch and Vacate too.

// fence is a queue's state in the latest hold that its group knows of. It is a section of a checkpoint.
type fence struct {
	epoch  uint64
	sealed bool // see AppendSeal
	frozen bool // see move.go; a frozen queue is also sealed
}

func (fence) tag() byte { return sectionFence }

func (f fence) append(out *blockWriter, b []byte) []byte {
	return varint.AppendFlags(binary.AppendUvarint(out.flush(b), f.epoch), f.sealed, f.frozen)
}

func (f *fence) restore(in *blockReader) {
	f.epoch = in.uvarint()
	in.next().Flags(&f.sealed, &f.frozen)
	if f.epoch == 0 || (f.frozen && !f.sealed) {
		in.fail("epoch of a queue")
	}
}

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

// AppendUnseal appends the op Unseal, which ends the seal of an earlier hold. It also raises the queue's epoch, so
// an earlier hold's Seal that arrives afterwards does nothing.
func AppendUnseal(dst []byte, q entry.QueueID, epoch uint64) []byte {
	return appendStep(dst, Unseal, q, epoch)
}

// AppendInEpoch appends the op InEpoch. Unless the queue has exactly the given epoch, the result is
// Replaced, and the rest of the submission is skipped.
func AppendInEpoch(dst []byte, q entry.QueueID, epoch uint64) []byte {
	return appendStep(dst, InEpoch, q, epoch)
}

// AppendVacate appends the removal of a queue from a group that is not its home: the former group after a relocation,
// or the new group after a cancelled one. The op does nothing if the queue has a higher epoch, or has a message and is
// not frozen. It also drops the contents that were copied for the queue, unless they have a higher epoch.
func AppendVacate(dst []byte, q entry.QueueID, epoch uint64) []byte {
	return appendStep(dst, Vacate, q, epoch)
}

func appendStep(dst []byte, kind Kind, q entry.QueueID, epoch uint64) []byte {
	return binary.LittleEndian.AppendUint64(appendOp(dst, kind, q), epoch)
}

func (m *Machine) applyVacate(op *Op, fx *Effects) {
	m.copies.drop(op.Queue, op.Number, fx)
	if q := m.queues.find(op.Queue); q != nil && q.fence.epoch <= op.Number && q.mayBeVacated() {
		m.vacate(q, fx)
	}
}

// mayBeVacated reports whether the group can give the queue up without losing a message.
func (q *queueState) mayBeVacated() bool { return q.fence.frozen || q.length() == 0 }

// vacate removes a queue that another group has.
func (m *Machine) vacate(q *queueState, fx *Effects) {
	if q.fence.frozen {
		fx.Vacated = append(fx.Vacated, q.id)
		m.queues.movedAway[q.id] = true
	}
	m.removeQueue(q, fx)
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
		m.removeQueue(old, fx)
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

// checkEpoch reports Replaced unless the op's queue has the op's epoch. After an op InEpoch, it then skips the rest
// of the submission. It changes no queue, so Machine.repeatResults also calls it to answer a repeated submission.
func (m *Machine) checkEpoch(ordinal int, op *Op, fx *Effects) {
	if q := m.queues.find(op.Queue); q != nil && q.fence.epoch == op.Number {
		return
	}
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: Replaced})
	if op.Kind == InEpoch {
		m.current.batch.skipOps()
	}
}

// refuseIfSealed refuses a publish to a queue that is frozen or has moved away, or one that a sealed queue would have to
// remember. It reports whether it did. No other queue gets the publish either, so that the retry reaches each queue once.
func (m *Machine) refuseIfSealed(ordinal int, op *Op, fx *Effects) bool {
	for i := range op.Queues() {
		switch q := m.queues.find(op.QueueAt(i)); {
		case q == nil && m.queues.movedAway[op.QueueAt(i)]:
		case q != nil && q.fence.sealed && (q.fence.frozen || m.keys.mustRemember(q, op)):
			fx.noteRemoved(q.id, figures.Refused, 1)
		default:
			continue
		}
		m.sessions.refuse(ordinal, op, Relocating, fx)
		return true
	}
	return false
}

// mustRemember reports whether q would record a sequence number or a deduplication key for a publish. It records
// neither for a restored message or a dead letter.
func (dd *deduplicator) mustRemember(q *queueState, op *Op) bool {
	return !op.Restored.present && !op.kept && (op.Sequence > 0 || dd.hasKey(q, op))
}

// hasKey reports whether a publish has a deduplication key for q.
func (dd *deduplicator) hasKey(q *queueState, op *Op) (has bool) {
	if q.deduplicates(op) {
		dd.eachKey(q, op, func(string, *Deduplication, KeyHash) { has = true })
	}
	return has
}

// repeatedRefusal returns the code for a refused publish whose submission is repeated because its result was lost.
// The session remembers that the publish was refused, but not whether the code was Full or Relocating, so this
// function must guess. A wrong Full could do harm: a full queue with reject-publish-dlx dead-letters a refused
// message, so the caller may assume that the message was dead-lettered. So the code is Relocating if a target queue
// has moved away, or may have been sealed, that is, if it has seen a hold since it came to this group.
func (qs *queueSet) repeatedRefusal(op *Op) Code {
	for i := range op.Queues() {
		id := op.QueueAt(i)
		if q := qs.find(id); qs.movedAway[id] || (q != nil && q.fence.epoch > q.arrivalEpoch()) {
			return Relocating
		}
	}
	return Full
}

// arrivalEpoch returns the epoch of the hold that brought the queue to this group, or 0.
func (q *queueState) arrivalEpoch() uint64 {
	if q.arrival == nil || !q.arrival.hasEpoch {
		return 0
	}
	return q.arrival.number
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
// Each case checks that its op is not late, and otherwise does nothing.
func (m *Machine) applyRelocationStep(q *queueState, op *Op, fx *Effects) {
	switch op.Kind {
	case Seal, Unseal, Freeze:
		if op.Number > q.fence.epoch {
			q.thaw(fx)
			q.fence = fence{epoch: op.Number, sealed: op.Kind != Unseal, frozen: op.Kind == Freeze}
			m.current.touch(q, fx)
		}
	case Depart:
		m.depart(q, op, fx)
	case Arrived:
		if !q.arriving() {
			return
		}
		if q.fence.frozen {
			q.thaw(fx)
		} else {
			q.arrival.complete = true
			fx.Arrived = append(fx.Arrived, q.id)
		}
		m.current.touch(q, fx)
	case Carried:
		if q.number() == op.Number && op.UpTo >= FirstDelayed {
			m.remove(q, uint64(FirstDelayed), uint64(op.UpTo), fx)
		}
	case DelayedArrived:
		q.applyDelayedArrived(fx)
	case Abandon:
		if q.number() == op.Number && q.fence.epoch == 0 {
			m.removeQueue(q, fx)
		}
	}
}

// depart applies a Depart. The messages that pause before a retry become ready, so that the consumer that copies the
// queue to its next group gets them too. They keep their count of requeues and the rest of their pause, which that
// consumer reads with Machine.RetryState.
func (m *Machine) depart(q *queueState, op *Op, fx *Effects) {
	if q.number() == op.Number {
		q.departed = true
	}
	if q.departed && q.retries != nil {
		fx.Unpaused = append(fx.Unpaused, Change{q.id, fx.keep([]entry.Range{{Last: math.MaxUint64}})})
		fx.DueChanged = append(fx.DueChanged, q.id)
		m.current.touch(q, fx)
	}
}
