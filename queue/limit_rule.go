package queue

import (
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A queue's overflow mode says which message a full queue gives up when a client publishes. A tool that brings
// messages from elsewhere must give up none. It can't check the length first, because a publisher or a policy may
// change the queue before the tool's op is applied. So the op itself carries a rule, which replaces the overflow mode:
//
//	the queue has no room   OverflowAsSet                      RefuseIfFull   ExceedIfFull
//	drop-head               stores it, and drops its head      refuses it     stores it, and raises its limit
//	reject-publish          refuses it                         refuses it     stores it
//	reject-publish-dlx      refuses it, and dead-letters it    refuses it     stores it
//	a stream                stores it, and removes a segment   refuses it     as OverflowAsSet
//
// Clients may fill a drop-head queue while a message with a rule is delayed. That message raises the limit when it
// is due, so it drops no other then either.

// LimitRule says what happens to an enqueue for which a queue has no room.
type LimitRule uint8

// The rules. Brokers understand all but OverflowAsSet from format level 8 on.
const (
	// OverflowAsSet lets the queue's overflow mode decide.
	OverflowAsSet LimitRule = iota
	// RefuseIfFull gives the result Full, and changes nothing in that queue. The queue then also refuses the
	// submission's later enqueues with this rule, so that a small message doesn't overtake a large one.
	RefuseIfFull
	// ExceedIfFull is for messages that the queue could have held anyway, such as the unacked messages of a backup.
	// They come back as ready ones, and only ready messages count towards a limit. See raisedLimits.
	ExceedIfFull
)

// AppendLimitRule appends the rule for the message that the caller enqueues next. Call it after AppendDeduplicated,
// and before AppendDelay. It appends nothing for OverflowAsSet.
func AppendLimitRule(dst []byte, rule LimitRule) []byte {
	if rule == OverflowAsSet {
		return dst
	}
	return append(dst, byte(Limited), byte(rule))
}

// readLimitRule reads the field of an op Limited, and the kind of the next op.
func (o *Op) readLimitRule(r *varint.Reader) {
	o.limitRule = LimitRule(r.AtMost(uint64(ExceedIfFull)))
	o.Kind = Kind(r.Byte())
}

// MayDiscardNew reports whether a new message can make the queue discard or dead-letter a message at once. Without a
// LimitRule, a tool must not fill such a queue.
func (s *Settings) MayDiscardNew() bool {
	return s.dropsMessages() || s.ExpiresAtOnce() || s.Stream.LimitsBytes()
}

// ExpiresAtOnce reports whether the queue has a TTL of 0, so that no message can wait in it.
func (s *Settings) ExpiresAtOnce() bool { return s.Expires && s.MessageTTL == 0 }

// lacksRoom reports whether a queue refuses an enqueue with the rule RefuseIfFull.
func (e *currentEntry) lacksRoom(q *queueState, op *Op) bool {
	s := &q.settings
	switch {
	case slices.Contains(e.refusing, q.id):
		return true
	case q.stream != nil:
		return q.stream.isFull(s.Stream)
	case s.ExpiresAtOnce() && !op.Restored.present: // A restored message brings its own expiry time.
		return true
	case s.Refuses():
		return q.full(e.bodySizeOf(op))
	case s.DropsHead():
		// The machine doesn't know which messages of such a queue are unacked. They count, like the delayed ones,
		// because each may become ready at any time, and would then push a message out.
		held := heldBy(q)
		return s.exceededBy(held.messages+1, held.bytes+uint64(e.bodySizeOf(op)))
	}
	return false
}

// noteRefusing records that a queue has refused an enqueue of the current submission with the rule RefuseIfFull.
func (e *currentEntry) noteRefusing(q *queueState) {
	if !slices.Contains(e.refusing, q.id) {
		e.refusing = append(e.refusing, q.id)
	}
}

// isFull reports whether one more message could make a stream remove a segment because of its size. The message
// will lie in the last segment, which doesn't count towards MaxBytes. So only the earlier messages must fit.
func (s *streamState) isFull(limits StreamSettings) bool {
	return s.bytes+uint64(s.open.Size()) > limits.MaxBytes
}

// heldBy returns the totals of all messages of a queue that is not a stream: ready, unacked, paused and delayed. While
// a body is unmeasured, the whole contents count, so that a tool leaves enough room.
func heldBy(q *queueState) totals {
	delayed := q.delayedTotals()
	if hasUnmeasured(q) {
		return totals{uint64(q.messages.live) + delayed.messages, contentBytes(q)}
	}
	return totals{uint64(q.messages.live) + delayed.messages, q.bodyBytes + delayed.bytes}
}

// raisedLimits replace the limits of a drop-head queue that messages with a rule have filled beyond them. A field is 0
// while its limit is not raised. A raised limit falls with the queue's length, and ends once the queue is within its
// own limit. So a client's publish never makes the queue grow, and drops no more than in any full queue.
type raisedLimits totals

// raise makes room for all messages that a drop-head queue holds.
func (r *raisedLimits) raise(q *queueState) { r.raiseTo(&q.settings, heldBy(q)) }

// raiseForDue makes room for a message that has just become due, but not for those that are still delayed.
func (r *raisedLimits) raiseForDue(q *queueState) {
	held := totals{uint64(q.messages.live), q.bodyBytes}
	if hasUnmeasured(q) {
		held.bytes = q.bytes
	}
	r.raiseTo(&q.settings, held)
}

func (r *raisedLimits) raiseTo(s *Settings, held totals) {
	if !s.DropsHead() {
		return
	}
	if s.LimitsLength && held.messages > s.MaxLength {
		r.messages = max(r.messages, held.messages)
	}
	if s.LimitsBytes && held.bytes > s.MaxBytes {
		r.bytes = max(r.bytes, held.bytes)
	}
}

// lower follows the removal of messages. It never makes the queue too long.
func (r *raisedLimits) lower(q *queueState) {
	held := heldBy(q)
	r.messages = lowered(r.messages, held.messages, q.settings.MaxLength)
	r.bytes = lowered(r.bytes, held.bytes, q.settings.MaxBytes)
}

func lowered(raised, held, limit uint64) uint64 {
	if held <= limit {
		return 0
	}
	return min(raised, held)
}

// follow ends each raised limit that a policy tightens or removes, so that the policy acts as on any other queue.
func (r *raisedLimits) follow(before, next *Settings) {
	if !next.DropsHead() || !next.LimitsLength || next.MaxLength < before.MaxLength {
		r.messages = 0
	}
	if !next.DropsHead() || !next.LimitsBytes || next.MaxBytes < before.MaxBytes {
		r.bytes = 0
	}
}

// exceededBy is like Settings.exceededBy, and allows for the raised limits.
func (r raisedLimits) exceededBy(s *Settings, ready totals) bool {
	tooMany := s.LimitsLength && ready.messages > max(s.MaxLength, r.messages)
	tooLarge := s.LimitsBytes && ready.bytes > max(s.MaxBytes, r.bytes)
	return tooMany || tooLarge
}

func (raisedLimits) tag() byte { return sectionRaisedLimits }

func (r raisedLimits) append(out *blockWriter, b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(out.flush(b), r.messages), r.bytes)
}

func (r *raisedLimits) restore(in *blockReader) {
	r.messages, r.bytes = in.uvarint(), in.uvarint()
	if *r == (raisedLimits{}) {
		in.fail("raised limits")
	}
}
