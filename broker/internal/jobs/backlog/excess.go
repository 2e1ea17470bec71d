package backlog

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// These constants bound the messages that a broker examines for one dry run, and the bytes that it reads.
const maxExamined, maxExaminedBytes = 200_000, 256 << 20

// NoLimit is the value of a limit that a change doesn't tighten.
const NoLimit = math.MaxUint64

// Limits holds the limits above which a queue discards messages after a change. Brokers send it to each other as JSON.
type Limits struct {
	Queue      entry.QueueID `json:"queue"`
	Length     uint64        `json:"length"`
	Bytes      uint64        `json:"bytes"`
	Deliveries uint64        `json:"deliveries"`
	Age        uint64        `json:"age"` // of a stream, in ms
}

// TighterLimits returns the limits that a change of settings tightens. The queue obeys its other limits already, or may
// exceed them: see queue.LimitRule.
func TighterLimits(id entry.QueueID, before, after *queue.Settings) Limits {
	was, next := limitsOf(before), limitsOf(after)
	ifTighter := func(was, next uint64) uint64 { return either(next < was, next, NoLimit) }
	return Limits{
		Queue: id, Length: ifTighter(was.Length, next.Length), Bytes: ifTighter(was.Bytes, next.Bytes),
		Deliveries: ifTighter(was.Deliveries, next.Deliveries), Age: ifTighter(was.Age, next.Age),
	}
}

func limitsOf(s *queue.Settings) Limits {
	return Limits{
		Length:     either(s.DropsHead() && s.LimitsLength, s.MaxLength, NoLimit),
		Bytes:      min(either(s.DropsHead() && s.LimitsBytes, s.MaxBytes, NoLimit), either(s.Stream.LimitsBytes(), s.Stream.MaxBytes, NoLimit)),
		Deliveries: either(s.LimitsDeliveries, uint64(s.DeliveryLimit), NoLimit),
		Age:        either(s.Stream.MaxAge > 0, uint64(s.Stream.MaxAge.Milliseconds()), NoLimit),
	}
}

func either(condition bool, yes, no uint64) uint64 {
	if condition {
		return yes
	}
	return no
}

// IsAny reports whether any limit is set.
func (l Limits) IsAny() bool { return min(l.Length, l.Bytes, l.Deliveries, l.Age) != NoLimit }

// Excess counts a queue's messages beyond some Limits.
type Excess struct {
	Known      bool   `json:"known"`
	Surplus    uint64 `json:"surplus"`    // the ready messages beyond Length, Bytes or Age
	Deliveries uint64 `json:"deliveries"` // the remaining ones that were requeued too often
	Later      uint64 `json:"later"`      // those that follow when the delayed messages are due; only counted for Bytes
}

// Examine returns an Excess for each element of the list. It is not known if another broker leads the queue, or if the
// queues have too many messages to read.
func (s *Store) Examine(ctx context.Context, list []Limits) []Excess {
	found, e := make([]Excess, len(list)), &examination{Store: s}
	for i, limits := range list {
		if q := s.Metadata.QueueByID(limits.Queue); q != nil {
			if excess, err := e.examine(ctx, q, limits); err == nil {
				found[i], found[i].Known = excess, true
			}
		}
	}
	return found
}

// examination counts the work of one call of Examine.
type examination struct {
	*Store
	messages, bytes int
}

var errTooMany = errors.New("too many messages to examine")

func (e *examination) examine(ctx context.Context, q *topology.Queue, limits Limits) (excess Excess, err error) {
	g := e.ledGroup(q)
	if g == nil {
		return excess, ErrNotHere
	}
	if q.IsStream() {
		age := time.Duration(either(limits.Age == NoLimit, 0, limits.Age)) * time.Millisecond
		excess.Surplus, err = g.Operator.StreamSurplus(ctx, q.ID, queue.StreamSettings{MaxBytes: limits.Bytes, MaxAge: age})
		return excess, err
	}
	kept := keptMessages{limits: limits}
	ready := func(after entry.MessageID) ([]queue.Browsed, error) {
		return g.Operator.Browse(ctx, q.ID, after, pageSize, false)
	}
	if err := e.each(ctx, q, limits, ready, kept.add); err != nil || limits.Bytes == NoLimit {
		return kept.Excess, err
	}
	excess = kept.Excess
	delayed := func(after entry.MessageID) ([]queue.Browsed, error) {
		page, _, err := g.Operator.BrowseDelayed(ctx, q.ID, after, pageSize)
		return page, err
	}
	var coming []keptMessage
	if err := e.each(ctx, q, limits, delayed, func(m keptMessage) { coming = append(coming, m) }); err != nil {
		return excess, err
	}
	base.SortStable(coming, func(a, b keptMessage) int { return cmp.Compare(a.due, b.due) })
	for _, m := range coming {
		kept.add(m)
	}
	excess.Later = kept.Surplus - excess.Surplus
	return excess, nil
}

// each calls add for the messages on all pages, except those that consumers hold.
func (e *examination) each(ctx context.Context, q *topology.Queue, limits Limits,
	pageAfter func(entry.MessageID) ([]queue.Browsed, error), add func(keptMessage),
) error {
	var slot slots.Slot
	reader := e.Bodies.Reader(ctx, &slot)
	defer reader.Release()
	for after := entry.MessageID(0); e.messages < maxExamined && e.bytes < maxExaminedBytes; {
		page, err := pageAfter(after)
		if err != nil {
			return err
		}
		for i := range page {
			m := &page[i]
			after = m.ID
			e.messages++
			if m.Unacked {
				continue
			}
			var content entry.Content
			if limits.Bytes != NoLimit {
				e.bytes += int(m.Ref.Size)
				content, err = reader.Content(q.Group, m.Ref)
			}
			if err == nil {
				add(keptMessage{m.Due, uint32(len(content.Body)), uint64(m.Deliveries) > limits.Deliveries})
			} else if !errors.Is(err, log.ErrNotFound) { // Otherwise the message has left the queue meanwhile.
				return err
			}
		}
		if len(page) < pageSize {
			return nil
		}
	}
	return errTooMany
}

// keptMessages takes a queue's messages in the order of delivery, and drops its head as the queue would.
type keptMessages struct {
	Excess
	limits Limits
	list   []keptMessage
	bytes  uint64
}

type keptMessage struct {
	due               int64 // 0 for a ready message
	size              uint32
	isAboveDeliveries bool
}

func (k *keptMessages) add(m keptMessage) {
	k.list = append(k.list, m)
	k.bytes += uint64(m.size)
	k.Deliveries += either(m.isAboveDeliveries, 1, 0)
	for uint64(len(k.list)) > k.limits.Length || k.bytes > k.limits.Bytes {
		head := k.list[0]
		k.list = k.list[1:]
		k.bytes -= uint64(head.size)
		k.Deliveries -= either(head.isAboveDeliveries, 1, 0)
		k.Surplus++
	}
}
