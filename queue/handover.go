package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file keeps a late step of a queue's relocation from doing harm. The broker that takes the step may be paused
// for any time, so its op may arrive after the relocation was cancelled or another one has begun.
//
// A move has a hold: an entry in the topology that makes the queue's clients wait. The index of that entry is the hold's
// epoch, so a later hold has a higher epoch. The ops Freeze, Unseal, HandOver, InEpoch and Vacate name their epoch: see
// move.go. Each group stores with the queue the highest epoch that it has seen, and refuses the steps of earlier holds.
// The result code Replaced means that the queue doesn't have the op's epoch.
//
// To cancel a move, the topology replaces its hold by another. The former group then gets an Unseal with the new epoch,
// and the new group a Vacate.

// fence is a queue's state in the latest hold that its group knows of. It is a section of a checkpoint.
type fence struct {
	epoch  uint64
	sealed bool // the queue delivers nothing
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

// AppendUnseal appends the op Unseal, which ends the seal of an earlier hold. It also raises the queue's epoch, so
// an earlier hold's Freeze that arrives afterwards does nothing.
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
		m.deleter.vacate(q, fx)
	}
}

// mayBeVacated reports whether the group can give the queue up without losing a message.
func (q *queueState) mayBeVacated() bool { return q.fence.frozen || q.length() == 0 }

// vacate removes a queue that another group has.
func (d *deleter) vacate(q *queueState, fx *Effects) {
	if q.fence.frozen {
		fx.Vacated = append(fx.Vacated, q.id)
		d.queues.movedAway[q.id] = true
	}
	d.removeQueue(q, fx)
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
func (e *enqueuer) refuseIfSealed(ordinal int, op *Op, fx *Effects) bool {
	for i := range op.Queues() {
		switch q := e.queues.find(op.QueueAt(i)); {
		case q == nil && e.queues.movedAway[op.QueueAt(i)]:
		case q != nil && q.fence.sealed && (q.fence.frozen || e.keys.mustRemember(q, op)):
			fx.noteRemoved(q.id, figures.Refused, 1)
		default:
			continue
		}
		e.sessions.refuse(ordinal, op, Relocating, fx)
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

// raiseFence applies an op Freeze or Unseal, unless the queue has seen that epoch or a later one.
func raiseFence(current *currentEntry, q *queueState, to fence, fx *Effects) {
	if to.epoch > q.fence.epoch {
		q.thaw(fx)
		q.fence = to
		current.touch(q, fx)
	}
}

// applyArrived lets a queue that has come from another group deliver all its messages.
func applyArrived(current *currentEntry, q *queueState, fx *Effects) {
	if !q.arriving() {
		return
	}
	if q.fence.frozen {
		q.thaw(fx)
	} else {
		q.arrival.complete = true
		fx.Arrived = append(fx.Arrived, q.id)
	}
	current.touch(q, fx)
}
