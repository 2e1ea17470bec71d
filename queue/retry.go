package queue

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// With delayed retry, a requeued message pauses before its next delivery. A "return" here means any requeue.
//
// This file has the settings and the ops of delayed retry. retry_state.go has the replicated state,
// and retry_dispatch.go has the leader's part. doc.go explains the rules.

// Retry holds the settings of delayed retry. The zero value turns delayed retry off.
type Retry struct {
	// AfterFailure makes a message pause after a basic.reject or the closing of its channel (the Reason Failed).
	// AfterReturn makes it pause after a nack or a consumer timeout (Nacked and TimedOut). Despite its name,
	// AfterReturn doesn't cover the other returns.
	AfterFailure, AfterReturn bool
	// Min and Max bound the pause. They are whole numbers of milliseconds, at most maxTTL.
	Min, Max time.Duration
	// Multiplier is the factor by which the pause grows with each return. If Multiplier is 0, the
	// pause grows by Min with each failure.
	Multiplier uint32
}

// asideRetry gives the pauses for the Reason SetAside, in any queue. They grow, so that many such messages can't keep a
// consumer from later ones. Every replica computes them, so only a new format level may change them.
var asideRetry = Retry{Min: 10 * time.Second, Max: 10 * time.Minute, Multiplier: 2}

// Enabled reports whether some returned messages pause.
func (r *Retry) Enabled() bool { return r.AfterFailure || r.AfterReturn }

// pausesAfter reports whether a message that returns for this reason pauses.
func (r *Retry) pausesAfter(why Reason) bool {
	switch why {
	case Failed:
		return r.AfterFailure
	case Nacked, TimedOut:
		return r.AfterReturn
	case SetAside:
		return true
	}
	return false
}

// raisesDeliveryCount reports whether a return for this reason raises the message's delivery count.
func (r *Retry) raisesDeliveryCount(why Reason) bool {
	if r.Enabled() {
		return why == Failed
	}
	return !why.isBlameless()
}

// pause returns how long a message waits. The argument "acquired" counts all returns of the message, and is named after
// the header x-acquired-count. "failures" is its delivery count, which only the Reason Failed raises. Both include the
// present return. The result is at most Max. With a Min of 1 s and a Max of 10 s:
//
//	Multiplier   formula                           the first four rejects   the first four nacks
//	0            Min × max(failures, 1)            1, 2, 3, 4 s             1, 1, 1, 1 s
//	3            Min × Multiplier^(acquired - 1)   1, 3, 9, 10 s            1, 3, 9, 10 s
func (r *Retry) pause(failures, acquired uint32) time.Duration {
	if r.Multiplier == 0 {
		return r.multiply(r.Min, max(failures, 1))
	}
	pause := min(r.Min, r.Max)
	if r.Multiplier == 1 || pause <= 0 { // The pause never grows.
		return pause
	}
	for n := uint32(1); n < acquired && pause < r.Max; n++ {
		pause = r.multiply(pause, r.Multiplier)
	}
	return pause
}

// multiply returns d × factor, but at most r.Max. It never overflows. REQUIRES: factor > 0.
func (r *Retry) multiply(d time.Duration, factor uint32) time.Duration {
	if d > r.Max/time.Duration(factor) {
		return r.Max
	}
	return d * time.Duration(factor)
}

// append appends the settings' field, unless delayed retry is off.
func (r *Retry) append(dst []byte) []byte {
	if !r.Enabled() {
		return dst
	}
	value := varint.AppendFlags(nil, r.AfterFailure, r.AfterReturn)
	for _, n := range [...]uint64{milliseconds(r.Min), milliseconds(r.Max), uint64(r.Multiplier)} {
		value = binary.AppendUvarint(value, n)
	}
	return varint.AppendBytes(append(dst, tagRetry), value)
}

// readRetry reads the value of the field that Retry.append wrote.
func readRetry(settings *varint.Reader) (r Retry) {
	value := varint.NewReader(settings.Bytes())
	value.Flags(&r.AfterFailure, &r.AfterReturn)
	r.Min, r.Max = readMilliseconds(&value), readMilliseconds(&value)
	r.Multiplier = uint32(value.AtMost(math.MaxUint32))
	if value.Failed() || value.Len() > 0 || !r.Enabled() {
		settings.Fail("delayed retry")
	}
	return r
}

func readMilliseconds(r *varint.Reader) time.Duration {
	return time.Duration(r.AtMost(maxTTLMillis)) * time.Millisecond
}

// Reason says why a message returns to its queue.
type Reason uint8

// The reasons. Their values are stored in the log, so never change them. A reason decides whether the message's
// delivery count rises, and which setting of Retry makes the message pause:
//
//	           the count rises         the count rises
//	           without delayed retry   with delayed retry   pauses with
//	Failed     yes                     yes                  AfterFailure
//	Nacked     yes                     no                   AfterReturn
//	TimedOut   no                      no                   AfterReturn
//	Lost       yes                     no                   neither
//	Released   no                      no                   neither
//	SetAside   no                      no                   any settings: see asideRetry
const (
	Failed   Reason = iota // basic.reject, or the consumer's channel was closed
	Nacked                 // basic.nack or basic.recover
	TimedOut               // the consumer held the message for too long
	Lost                   // the delivery or the consumer's broker was lost
	Released               // the message is not at fault, as when a link's channel ends
	SetAside               // the consumer has given up on the message, and its dead letter would reach no queue
)

// isBlameless reports whether the reason leaves the delivery count unchanged, with or without delayed retry.
func (why Reason) isBlameless() bool { return why == TimedOut || why == Released || why == SetAside }

// AppendReturn is AppendRequeue with a reason. In the dispatcher and in Effects.Requeued, the op is
// like a Requeue. Every reason marks the messages as redelivered. Reasons other than Failed need
// format level 3, Released needs level 4, and SetAside needs level 8.
func AppendReturn(dst []byte, q entry.QueueID, why Reason, ranges []entry.Range) []byte {
	if why == Failed {
		return AppendRequeue(dst, q, ranges)
	}
	return appendRanges(append(appendOp(dst, Return, q), byte(why)), ranges)
}

// withPause is set in the reason's byte of a Return that names its own pause.
const withPause = 0x80

// AppendReturnAfter is AppendReturn for messages whose consumer has chosen their pause. That pause applies in any
// queue, in place of the one that the reason would give. It is rounded up to whole milliseconds, and is at most maxTTL.
// The op needs format level 8. REQUIRES: pause > 0.
func AppendReturnAfter(dst []byte, q entry.QueueID, why Reason, pause time.Duration, ranges []entry.Range) []byte {
	dst = append(appendOp(dst, Return, q), byte(why)|withPause)
	dst = binary.AppendUvarint(dst, milliseconds(min(pause, maxTTL)+time.Millisecond-1))
	return appendRanges(dst, ranges)
}

// readReason reads the fields of a Return that precede its ranges.
func (o *Op) readReason(r *varint.Reader) {
	code := r.Byte()
	o.Reason, o.Pause = Reason(code&^withPause), 0
	if code&withPause != 0 {
		o.Pause = readMilliseconds(r)
	}
	if o.Reason > SetAside {
		r.Fail("reason")
	}
}

// RetryState is the state that Return ops and delayed retry add to a message. Most messages have the
// zero value.
type RetryState struct {
	Acquired uint16        // how often the message has returned to its queue, for any reason
	Pause    time.Duration // the rest of the message's pause, or 0
}

// RetryState returns a message's state at the given time of the group, in Unix nanoseconds.
func (m *Machine) RetryState(q entry.QueueID, id entry.MessageID, now int64) RetryState {
	s := m.queues.find(q)
	if s == nil || s.retries == nil {
		return RetryState{}
	}
	end, _ := s.retries.ends.get(uint64(id))
	return RetryState{s.acquired(uint64(id)), time.Duration(max(end, now) - now)}
}

// AppendRetryState appends a message's state from a backup or from the queue's former group, unless
// the state is the zero value. The caller calls AppendRestored or AppendRelocated next. The pause is
// rounded up to whole milliseconds. Brokers understand the op from format level 3 on.
func AppendRetryState(dst []byte, s RetryState) []byte {
	if s == (RetryState{}) {
		return dst
	}
	dst = binary.AppendUvarint(append(dst, byte(Retried)), uint64(s.Acquired))
	return binary.AppendUvarint(dst, milliseconds(min(s.Pause, maxTTL)+time.Millisecond-1))
}

// readRetried reads the op Retried, and the op Restored or Relocated that follows. Retried is only a prefix: the two
// become one Op, which has the second op's Kind and carries the RetryState.
func (o *Op) readRetried(r *varint.Reader) {
	state := RetryState{uint16(r.AtMost(math.MaxUint16)), readMilliseconds(r)}
	o.Kind = Kind(r.Byte())
	if o.Kind != Restored && o.Kind != Relocated {
		r.Fail("no restored or relocated message follows")
		return
	}
	o.readOrigin(r)
	o.Restored.retry = state
}
