package groupmsg

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// QueueTraffic counts what consumers did with a queue. A new leader doesn't start at zero: it continues from the
// totals that its own broker has recorded from former leaders.
type QueueTraffic struct {
	// Got, GotNoAck and GotNothing count the answers to basic.get.
	Delivered, DeliveredNoAck, Redelivered, Got, Acked, GotNoAck, GotNothing uint64
	figures.Events
}

// QueueCounts holds a queue's numbers of ready messages, unacked messages and consumers, and its
// traffic.
type QueueCounts struct {
	Ready, Unacked uint64
	Consumers      int
	Bytes          uint64
	Published      uint64
	// Number identifies the relocation that brought the queue to this group, and is 0 if the queue was created here.
	// A queue that leaves and comes back keeps its id, but gets another Number.
	Number uint64
	// Oldest is when the oldest message arrived, in Unix nanoseconds; 0 if unknown.
	Oldest int64
	// Delayed counts the messages that wait for their time or for a retry. They are neither ready nor
	// unacked. DueIn is the time until the first of them is due.
	Delayed uint64
	DueIn   time.Duration
	// GetsDeadLetters is set if the queue has ever received a dead letter.
	GetsDeadLetters bool
	// FirstOffset and Segments describe a stream, whose retained messages count as ready. SkippedOffsets counts the
	// offsets from FirstOffset on that belong to jumps.
	FirstOffset, Segments, SkippedOffsets uint64
	figures.Gauges
	QueueTraffic
}

// Messages returns the number of ready, unacked and delayed messages.
func (c *QueueCounts) Messages() uint64 { return c.Ready + c.Unacked + c.Delayed }

// NextOffset returns the offset of a stream's next message.
func (c *QueueCounts) NextOffset() uint64 { return c.FirstOffset + c.Ready + c.SkippedOffsets }

// countFields is the number of values in the counts of one queue. Each request says how many values its sender knows,
// and the reply has no more.
const countFields = 45

// fields lists the counts in their order on the wire. Add a new one at the end, and raise countFields.
func (c *QueueCounts) fields() [countFields]any {
	removed, discarded := &c.Removed, &c.Discarded
	return [...]any{
		&c.Ready, &c.Unacked, &c.Consumers, &c.Bytes, &c.Published,
		&c.Delivered, &c.DeliveredNoAck, &c.Redelivered, &c.Got, &c.Acked, &c.GotNoAck, &c.Number, &c.Oldest,
		&c.Delayed, (*int64)(&c.DueIn), &c.Deduplicated, &c.Retried, &c.ConsumerTimeouts, &c.HeldKeys, &c.OverDeliveryLimit,
		&c.GetsDeadLetters, &c.DeadLettered,
		&removed[figures.Acked], &removed[figures.TakenWithoutAck], &removed[figures.Rejected], &removed[figures.Expired],
		&removed[figures.OverLengthLimit], &removed[figures.OverDeliveryLimit], &removed[figures.Purged],
		&removed[figures.Moved], &removed[figures.Duplicate], &removed[figures.Refused],
		&discarded[figures.NoDeadLetterExchange], &discarded[figures.NoSuchExchange], &discarded[figures.NoRoute],
		&discarded[figures.Cycle], &discarded[figures.TargetFull],
		&c.ExtraMemory, &c.FirstOffset, &c.Segments,
		&c.GotNothing, &c.DeduplicationKeys,
		(*uint64)(&c.WaitsFor),
		&c.SkippedOffsets, &removed[figures.Damaged],
	}
}

// encodeCount returns the value of one of QueueCounts.fields.
func encodeCount(field any) uint64 {
	switch field := field.(type) {
	case *int:
		return uint64(*field)
	case *int64:
		return uint64(*field)
	case *bool:
		return flagBits(*field)
	}
	return *field.(*uint64)
}

// decodeCount undoes encodeCount.
func decodeCount(field any, n uint64) {
	switch typed := field.(type) {
	case *int:
		*typed = int(n)
	case *int64:
		*typed = int64(n)
	case *bool:
		*typed = n != 0
	default:
		*field.(*uint64) = n
	}
}

// Reading says what the leader must wait for before it reads a queue's counts. The leader may treat any Reading as
// Strict.
type Reading uint64

// The values are the flags 1 and 2 of a frame. Flag 0 marks a CountNow.
const (
	// Strict makes the leader confirm its leadership and apply all earlier submissions. Use it for every answer that
	// may lead to a deletion.
	Strict Reading = 0
	// Leased lets the leader rely on its read lease. The counts still reflect all earlier submissions.
	Leased Reading = 1 << 1
	// Forecast is like Leased, but the leader need not wait for the commit of earlier publishes. It
	// counts them as ready instead.
	Forecast Reading = Leased | 1<<2
)

// Count asks for a queue's counts, which reflect all earlier submissions.
type Count struct {
	Queue   entry.QueueID
	Reading Reading

	known uint64 // how many of a queue's values another broker knows; 0 for countFields
}

// CountNow asks for the counts of queues as the leader has them now. Unlike Count, it waits for nothing, so the counts
// may be stale. It is meant for monitoring.
type CountNow struct {
	Queues []entry.QueueID

	known uint64 // as in Count
}

func (c Count) frame() frame {
	return frame{kind: kindCount, queue: c.Queue, numbers: []uint64{uint64(c.Queue)}, n: uint64(c.Reading), m: cmp.Or(c.known, countFields)}
}

func (c CountNow) frame() frame {
	return frame{kind: kindCount, numbers: convert[uint64](c.Queues), n: flagBits(true), m: cmp.Or(c.known, countFields)}
}

func (f *frame) count() Body {
	if f.flag(0) {
		return CountNow{Queues: convert[entry.QueueID](f.numbers), known: f.m}
	}
	return Count{Queue: f.queue, Reading: Reading(f.n) & Forecast, known: f.m}
}

// Answer returns the reply with a queue's counts. The error is nil or queue.ErrNoQueue.
func (c Count) Answer(counts QueueCounts, err error) *Reply {
	r := NewReply(err)
	r.packed.numbers = counts.appendFields(nil, sharedFields(c.known))
	return r
}

// Answer returns the reply with the counts that the callback gives for each queue.
func (c CountNow) Answer(count func(entry.QueueID) QueueCounts) *Reply {
	perQueue := sharedFields(c.known)
	numbers := make([]uint64, 0, len(c.Queues)*perQueue)
	for _, q := range c.Queues {
		counts := count(q)
		numbers = counts.appendFields(numbers, perQueue)
	}
	return &Reply{frame{numbers: numbers}}
}

// sharedFields returns how many of a queue's values both this broker and the asking one know.
func sharedFields(known uint64) int { return int(min(cmp.Or(known, countFields), countFields)) }

// appendFields appends the first n values.
func (c *QueueCounts) appendFields(numbers []uint64, n int) []uint64 {
	numbers = slices.Grow(numbers, n)
	all := c.fields()
	for _, field := range all[:n] {
		numbers = append(numbers, encodeCount(field))
	}
	return numbers
}

// Counts reads the reply to a Count or CountNow into the given slice, which has an element for each queue.
// The values that the leader does not know are 0.
func (r *Reply) Counts(counts []QueueCounts) error {
	numbers := r.packed.numbers
	// The reply doesn't say how many values it has for each queue, so derive that from its length.
	perQueue := max(len(numbers)/max(len(counts), 1), 1)
	if len(numbers) != perQueue*len(counts) {
		return fmt.Errorf("%w: got %d counts for %d queues", ErrMalformed, len(numbers), len(counts))
	}
	for i := range counts {
		c := &counts[i]
		*c = QueueCounts{}
		all := c.fields()
		for at, field := range all[:min(perQueue, countFields)] {
			decodeCount(field, numbers[i*perQueue+at])
		}
	}
	return nil
}

// Cursor identifies a leader's answer to an AskChanges. Term is the leader's term, and Question is the call's number
// among the AskChanges of that term. The zero value stands for no earlier answer.
type Cursor struct{ Term, Question uint64 }

func (f *frame) cursor() Cursor { return Cursor{Term: f.seq, Question: f.m} }

// AskChanges asks which queues have changed since an earlier answer. Monitoring uses it to skip the idle queues.
type AskChanges struct{ Since Cursor }

func (a AskChanges) frame() frame {
	return frame{kind: kindChanges, seq: a.Since.Term, m: a.Since.Question}
}

// Changes answers an AskChanges with the queues whose counts may have changed.
type Changes struct {
	Cursor Cursor
	All    bool // any queue may have changed, so Queues is empty
	Queues []entry.QueueID
}

func (c Changes) Reply() *Reply {
	return &Reply{frame{seq: c.Cursor.Term, m: c.Cursor.Question, n: flagBits(c.All), numbers: convert[uint64](c.Queues)}}
}

func (r *Reply) Changes() Changes {
	return Changes{Cursor: r.packed.cursor(), All: r.packed.flag(0), Queues: convert[entry.QueueID](r.packed.numbers)}
}
