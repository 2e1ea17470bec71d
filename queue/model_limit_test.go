package queue

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"pgregory.net/rapid"
)

// drawLimits gives some queues a limited length.
func drawLimits(t *rapid.T, s *Settings) {
	switch die(t, 4) {
	case 1:
		s.LimitsLength, s.MaxLength = true, uint64(die(t, 6))
	case 2:
		s.LimitsBytes, s.MaxBytes = true, uint64(die(t, 900))
	case 3:
		s.LimitsLength, s.MaxLength = true, uint64(die(t, 9))
		s.LimitsBytes, s.MaxBytes = true, uint64(die(t, 900))
	default:
		return
	}
	s.Overflow = []Overflow{DropHead, RejectPublish, RejectPublish, RejectPublishDLX}[die(t, 4)]
}

func (q *queueState) bodySizeIn(id uint64) (size uint32, ok bool) {
	if q.bodySizes == nil {
		return 0, false
	}
	return q.bodySizes.get(id)
}

// bodySize returns the size that counts towards a byte limit. The model's contents don't parse as
// entry.Content, so all their bytes count.
func (q *modelQueue) bodySize(m Message) uint64 {
	if !q.settings.LimitsBytes {
		return 0
	}
	return uint64(m.Ref.Size)
}

// subtractUnacked subtracts each settled message from the unacked count. A message that is in several
// ranges is subtracted only once.
func (q *modelQueue) subtractUnacked(ranges []entry.Range, settled bool) {
	for _, m := range q.messages {
		if within(ranges, m.ID) && settled {
			q.unacked = q.unacked.minus(1, q.bodySize(m))
		}
	}
}

// refuses reports whether a queue is too full for a message of the given size.
func (q *modelQueue) refuses(size int) bool {
	if !q.settings.Refuses() {
		return false
	}
	var bytes uint64
	for _, m := range q.messages {
		bytes += q.bodySize(m)
	}
	ready := uint64(len(q.messages)) - min(q.unacked.messages, uint64(len(q.messages)))
	bytes -= min(q.unacked.bytes, bytes)
	if q.capacity > 0 {
		if ready < q.capacity {
			return false
		}
		bytes -= bytes / ready * q.capacity
		ready -= q.capacity
	}
	s := q.settings
	return (s.LimitsLength && ready+1 > s.MaxLength) || (s.LimitsBytes && bytes+uint64(size) > s.MaxBytes)
}

// refusesOp reports whether a queue refuses an enqueue under the enqueue's rule.
func (w *model) refusesOp(id entry.QueueID, o modelOp) bool {
	q := w.queues[id]
	if o.rule != RefuseIfFull {
		return o.rule == OverflowAsSet && q.refuses(len(o.content))
	}
	bytes := uint64(len(o.content))
	for _, m := range q.messages {
		bytes += q.bodySize(m)
	}
	s := q.settings
	wouldDrop := s.Overflow == DropHead && s.exceededBy(uint64(len(q.messages))+1, bytes)
	return wouldDrop || q.refuses(len(o.content)) || (s.Expires && s.MessageTTL == 0) || w.refusing[id]
}

// full reports whether any target queue refuses an enqueue.
func (w *model) full(o modelOp) bool {
	for _, id := range o.queues {
		if q := w.queues[id]; q != nil && w.refusesOp(id, o) {
			return true
		}
	}
	return false
}

// overflow applies an enqueue that some of its target queues refuse. The other queues get the message
// only if the enqueue carries no producer sequence number.
func (w *model) overflow(ordinal int, o modelOp, ref entry.Ref, r *Result, fx *Effects) {
	r.Ops = append(r.Ops, OpResult{Op: ordinal, Kind: o.kind, Code: Full})
	w.rememberRefusal(ordinal, r)
	for _, id := range o.queues {
		q := w.queues[id]
		if q != nil && w.refusesOp(id, o) {
			r.Ops[len(r.Ops)-1].Queue = id
		}
		switch {
		case q == nil:
		case !w.refusesOp(id, o):
			if o.sequence == 0 {
				w.put(id, o, ref, fx)
			}
		case o.rule == RefuseIfFull:
			w.refusing[id] = true
			fx.noteRemoved(id, figures.Refused, 1)
		case q.settings.Overflow == RejectPublishDLX:
			r.Ops[len(r.Ops)-1].N++
			m := w.put(id, o, ref, fx)
			m.Deliveries = droppedCount
			q.unacked = q.unacked.plus(1, int64(q.bodySize(*m)))
			fx.Overflowed = append(fx.Overflowed, OverflowedMessage{id, m.ID})
		default:
			fx.noteRemoved(id, figures.Refused, 1)
		}
	}
}

// rememberRefusal records that an op was refused when its submission was first applied.
func (w *model) rememberRefusal(ordinal int, r *Result) {
	if _, known := w.sessions[r.Session]; known && !r.Duplicate {
		w.refused[fmt.Sprint(r.Session, " ", r.Seq, " ", ordinal)] = true
	}
}

// repeatResult handles an op of a duplicate submission. If the op was refused, it is refused again.
func (w *model) repeatResult(ordinal int, o modelOp, r *Result) {
	switch {
	case !o.enqueues():
	case w.refused[fmt.Sprint(r.Session, " ", r.Seq, " ", ordinal)]:
		r.Ops = append(r.Ops, OpResult{Op: ordinal, Kind: o.kind, Code: Full})
	case len(o.queues) > 0 && !slices.ContainsFunc(o.queues, func(id entry.QueueID) bool { return w.queues[id] != nil }):
		r.Ops = append(r.Ops, OpResult{Op: ordinal, Kind: o.kind, Code: NoQueue})
	}
}

// dropHead removes the oldest messages of a queue that is too long.
func (w *dispatchModel) dropHead(q entry.QueueID) {
	info, _ := w.m.Queue(q)
	if !info.Settings.DropsHead() {
		return
	}
	for _, m := range w.ready(q) {
		if n, bytes := w.readyTotals(q); !info.Settings.exceededBy(n, bytes) {
			return
		}
		w.remove(q, m.ID, MaxLength)
	}
}

// readyTotals returns the number and total size of the ready messages.
func (w *dispatchModel) readyTotals(q entry.QueueID) (n, bytes uint64) {
	for _, m := range w.ready(q) {
		n, bytes = n+1, bytes+uint64(m.Ref.Size)
	}
	return n, bytes
}

// reportUnacked reports the unacked counts, applies all proposals and checks the machine's count.
func (w *dispatchModel) reportUnacked(t *rapid.T) {
	w.propose(w.d.AppendUnackedReports(nil))
	for len(w.proposed) > 0 {
		w.commit()
	}
	w.propose(w.d.AppendUnackedReports(nil)) // Report again: dropped messages were settled with the first report.
	for len(w.proposed) > 0 {
		w.commit()
	}
	q := w.m.queues.byID[5]
	if q == nil {
		return
	}
	info, _ := w.m.Queue(5)
	n, bytes := w.readyTotals(5)
	if q.unacked.messages != info.Messages-n || q.unacked.bytes != info.Bytes-bytes {
		t.Fatalf("the machine's unacked totals are %+v, want %d messages and %d bytes", q.unacked, info.Messages-n, info.Bytes-bytes)
	}
}
