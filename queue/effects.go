package queue

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Effects describes the changes that one entry made, so that the broker can act on them. Apply
// resets and fills it. The next Apply reuses its memory, including all nested slices.
type Effects struct {
	// Results has one Result per submission, in order.
	Results []Result
	// Touched lists the queues whose messages changed or that may deliver more. Each queue appears
	// once, in order of first change. Deleted queues may be included.
	Touched []entry.QueueID
	// Enqueued is set if a queue other than a stream got a message, delayed or not.
	Enqueued bool
	// Put lists the enqueued messages for a running backup, whose snapshot lacks them (see Latecomers), but only if
	// the caller has set ListPut. It omits messages that a relocation has brought, and dead letters whose source
	// queue is in this group. Reset keeps ListPut.
	Put     []PutMessage
	ListPut bool
	// Expiring lists, once each, the queues that received expiring messages.
	Expiring []entry.QueueID
	// DueChanged lists the queues whose first delayed message may have changed. A queue may be repeated.
	DueChanged []entry.QueueID
	// Created and Deleted list the queues that were created or deleted.
	Created, Deleted []entry.QueueID
	// Configured lists the queues whose settings changed.
	Configured []entry.QueueID
	// Released has the indexes of entries that no message needs any more. It may
	// include the entry that was just applied.
	Released []uint64
	// Settled and Requeued hold the ranges exactly as the ops gave them, including the ids of messages
	// that were already gone.
	Settled, Requeued []Change
	// DependentAcks lists those elements of Settled that come from an op SettleIfStored: a transaction's ack, which
	// counts only if the transaction's publishes were stored.
	DependentAcks []Change
	// settledCounts holds, for each element of Settled, how many of its messages were still in the queue.
	settledCounts []uint64
	// Removed counts the messages that were purged, deleted with their queue, or refused. Dispatcher.Applied
	// adds the settled messages, because only the leader knows their reasons.
	Removed []Removed
	// Losses collects the discarded messages for traces. It is nil unless the caller sets it. Reset keeps it.
	Losses *Losses
	// Paused lists messages that may have begun a pause for a delayed retry. Unpaused lists messages
	// whose pauses may have ended.
	Paused   []PausedMessages
	Unpaused []Change
	// Unannotated lists a queue each time that a size limit kept it from storing all annotations of an op.
	Unannotated []entry.QueueID
	// Purged lists the purges that the entry applied.
	Purged []Purged
	// Duplicates counts the publishes that were skipped because their producer had already enqueued
	// that sequence number. TooOld lists the publishes whose sequence number is too old to check.
	Duplicates int
	TooOld     []SequencedPublish
	// Deduplicated lists a queue once for each publish that the queue ignored because of its key.
	Deduplicated []entry.QueueID

	// Overflowed lists the messages that were refused by full queues with RejectPublishDLX.
	Overflowed []OverflowedMessage
	// Relocated lists the messages that arrived from a queue's former group. Arrived lists the queues
	// that now have all such messages.
	Relocated []RelocatedMessage
	Arrived   []entry.QueueID
	// HandedOver lists the queues that an op HandOver has created, and Thawed those whose freeze has ended. Vacated
	// lists the frozen queues that were removed because another group has them. Deleted lists those too.
	HandedOver, Thawed, Vacated []entry.QueueID
	// Unacked lists the changes in unacked counts, as reported by leaders.
	Unacked []UnackedChange
	// Streams lists the changes to the streams' files, in order. The chunks are not reused: they belong to the caller.
	Streams []chunks.Change
	// StaleOffsets lists the readers' offsets that streams did not store, because they come from an earlier turn.
	StaleOffsets []StaleOffset
	// ForgottenOffsets lists the offsets that streams have dropped because they had reached their limit of names.
	ForgottenOffsets []ForgottenOffsets
	// RefusedOffsets lists the offsets that streams did not store, because they had no room for another name.
	RefusedOffsets []StaleOffset

	measured []entry.QueueID // the queues that got an op BodySizes
	leveled  []entry.QueueID // the quorum queues that got their levels for other priorities than the default: see quorum_priority.go

	ops    []OpResult    // the memory behind each Result.Ops
	ranges []entry.Range // the memory behind the ranges in the lists above: see keep
}

// Result is the outcome of one submission.
type Result struct {
	Session   entry.SessionID
	Seq       uint64
	Duplicate bool       // the submission was applied before, so nothing was done; Ops then lists only failures
	Ops       []OpResult // omits ops that have no result
}

// OpResult is the outcome of one op that has a result.
type OpResult struct {
	Op   int  // index of the op in the submission
	Kind Kind // the op's kind
	Code Code
	// N is the number of messages that were purged or deleted, or whose delays were ended. If Code is NotEmpty, N
	// is the number of messages in the queue. If Code is TooOld, N is the producer's highest sequence. If a publish
	// gets Full, N is the number of queues that dead-letter it instead; a repeated submission gets 0.
	N uint64
	// Queue is one of the queues for which an ordinary publish gets Full. It is 0 for a repeated submission.
	Queue entry.QueueID
}

// IsDuplicate reports whether each queue of a publish has ignored it because of its deduplication key. That is no
// failure, so a repeated submission doesn't report it again.
func (r *OpResult) IsDuplicate() bool {
	return r.Code == OK && (r.Kind == Enqueue || r.Kind == EnqueueExpiring)
}

// Code is the outcome of an op. The comment on each value names its usual cases. The ops of streams also use NoQueue
// and Full: see streamWriter.apply.
type Code uint8

// The outcomes. A successful Create or enqueue has no OpResult, but see IsDuplicate.
const (
	OK         Code = iota
	Exists          // Create: the queue exists, and stays as it is
	NoQueue         // a deletion, Purge, EndDelays: there is no such queue; enqueue: none of its queues exists
	NotEmpty        // Delete with IfEmpty, DeleteEmpty: the queue has messages; DeleteOwn: others have published to it
	TooOld          // enqueue: the producer's sequence is too old to check for a duplicate
	Full            // enqueue: a full queue has refused the message; dead letter: no queue took it
	Relocating      // EndDelays: the delayed messages are on their way to another group; enqueue: a queue is sealed
	Replaced        // TakeOver, HandOver, InEpoch: the queue does not have the epoch of the op's relocation
	Skipped         // SettleIfStored: an earlier op of the submission has failed, so the messages stay
)

// String returns the code's name.
func (c Code) String() string {
	names := [...]string{"ok", "exists", "no-queue", "not-empty", "too-old", "full", "relocating", "replaced", "skipped"}
	if int(c) < len(names) {
		return names[c]
	}
	return "invalid"
}

// Change identifies some messages of one queue.
type Change struct {
	Queue  entry.QueueID
	Ranges []entry.Range
}

// PausedMessages holds the ranges of an op that has made at least one message pause for a retry. The ranges may
// also contain messages that don't pause.
type PausedMessages struct {
	Change
	Returned uint64 // how many have begun a pause, not counting restored and relocated messages
}

// Purged describes a purge of all messages up to UpTo that are not in Except.
type Purged struct {
	Queue  entry.QueueID
	UpTo   entry.MessageID
	Except []entry.Range
}

// PutMessage is a message that an entry has enqueued.
type PutMessage struct {
	Queue   entry.QueueID
	Message entry.MessageID
	// deadLetterOf is the position of a dead letter's submission in the entry, counted from 1, or else 0.
	deadLetterOf int
}

// OverflowedMessage is a message that a full queue refused. The queue keeps it only until it is
// dead-lettered.
type OverflowedMessage struct {
	Queue   entry.QueueID
	Message entry.MessageID
}

// RelocatedMessage is a message that came from its queue's former group. The field Message holds the
// message's id in this group.
type RelocatedMessage struct {
	Queue   entry.QueueID
	Message entry.MessageID
}

// UnackedChange is a change in a queue's unacked count.
type UnackedChange struct {
	Queue           entry.QueueID
	Messages, Bytes int64
}

// SequencedPublish describes a publish by its sequence and its producer's highest sequence.
type SequencedPublish struct {
	Vhost, Producer   string
	Sequence, Highest uint64
}

// Reset empties fx. It keeps the memory for reuse, unless a large entry has made the slices too large.
func (fx *Effects) Reset() {
	const maxKept = 1 << 16
	if cap(fx.ranges) > maxKept || cap(fx.Released) > maxKept || cap(fx.Results) > maxKept || cap(fx.TooOld) > maxKept ||
		cap(fx.Overflowed) > maxKept || cap(fx.Relocated) > maxKept || cap(fx.Deduplicated) > maxKept || cap(fx.Removed) > maxKept {
		*fx = Effects{ListPut: fx.ListPut, Losses: fx.Losses}
		return
	}
	fx.Results, fx.Touched, fx.Enqueued = fx.Results[:0], fx.Touched[:0], false
	fx.Expiring, fx.Created, fx.Deleted = fx.Expiring[:0], fx.Created[:0], fx.Deleted[:0]
	fx.Released, fx.Configured = fx.Released[:0], fx.Configured[:0]
	fx.Settled, fx.Requeued, fx.Purged = fx.Settled[:0], fx.Requeued[:0], fx.Purged[:0]
	fx.Duplicates, fx.TooOld, fx.Deduplicated = 0, fx.TooOld[:0], fx.Deduplicated[:0]
	fx.DependentAcks = fx.DependentAcks[:0]
	fx.Overflowed, fx.Unacked = fx.Overflowed[:0], fx.Unacked[:0]
	fx.Relocated, fx.Arrived = fx.Relocated[:0], fx.Arrived[:0]
	fx.DueChanged, fx.Paused, fx.Unpaused = fx.DueChanged[:0], fx.Paused[:0], fx.Unpaused[:0]
	fx.leveled, fx.Removed, fx.settledCounts = fx.leveled[:0], fx.Removed[:0], fx.settledCounts[:0]
	fx.StaleOffsets, fx.ForgottenOffsets, fx.Unannotated = nil, nil, nil
	fx.RefusedOffsets, fx.measured = nil, nil
	fx.HandedOver, fx.Thawed, fx.Vacated = nil, nil, nil
	fx.Put = nil // Few entries have this list.
	clear(fx.Streams)
	fx.ops, fx.ranges, fx.Streams = fx.ops[:0], fx.ranges[:0], fx.Streams[:0]
}

// report adds the result of the op at the given position in the current submission.
func (fx *Effects) report(ordinal int, op *Op, code Code) {
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: code})
}

// opsFrom returns the results of ops from a position in fx.ops on, or nil if there are none.
func (fx *Effects) opsFrom(first int) []OpResult {
	if first == len(fx.ops) {
		return nil
	}
	return slices.Clip(fx.ops[first:])
}

// notePut adds an enqueued message to fx.Put. While a submission is being applied, its position in the entry is
// len(fx.Results)+1, because its Result is added afterwards.
func (fx *Effects) notePut(q entry.QueueID, id entry.MessageID, op *Op) {
	if !fx.ListPut || op.Former > 0 {
		return
	}
	put := PutMessage{Queue: q, Message: id}
	if op.Death.Sequence > 0 {
		put.deadLetterOf = len(fx.Results) + 1
	}
	fx.Put = append(fx.Put, put)
}

// forgetOwnDeadLetters removes the current submission's dead letters from the end of fx.Put. It is called for an op
// Settle: a submission that enqueues dead letters and then settles messages has its source queue in this group. The
// backup gets the original message from that queue, so it doesn't need the dead letter too.
func (fx *Effects) forgetOwnDeadLetters() {
	currentSubmission := len(fx.Results) + 1
	for len(fx.Put) > 0 && fx.Put[len(fx.Put)-1].deadLetterOf == currentSubmission {
		fx.Put = fx.Put[:len(fx.Put)-1]
	}
}

// keep copies ranges out of the decoder's buffer. If the append reallocates fx.ranges, earlier copies
// stay intact.
func (fx *Effects) keep(ranges []entry.Range) []entry.Range {
	start := len(fx.ranges)
	fx.ranges = append(fx.ranges, ranges...)
	return fx.ranges[start:len(fx.ranges):len(fx.ranges)]
}
