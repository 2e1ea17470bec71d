package queue

import (
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file applies the sound ops of a damaged entry. Only an op's predecessor tells where it begins, so the log keeps a
// mark for each sector. The mark's tag says what begins there:
//
//	0                                                        a submission
//	bytes up to the submission's end << 1                    an op
//	bytes since the op's kind << 18 + entries left << 1 + 1  an entry of an op Append or AppendClaimed

const (
	batchHeadBytes = 9
	inAppend       = 1
	distanceShift  = 18
	maxDistance    = 1<<20 - 1
	maxEntriesLeft = 1<<17 - 1
	// An op's last bytes get no mark. It could take the sector's only mark from the next op, which needs no lost head.
	unmarkedEndBytes = 512
)

type opDecoder struct {
	batch Batch
	op    Op
}

var opDecoders = sync.Pool{New: func() any { return new(opDecoder) }}

// MarkBatch tells a marker where the parts of a batch begin, given the batch's position. It ignores any other payload.
func MarkBatch(payload []byte, position int64, to entry.Marker) {
	d := opDecoders.Get().(*opDecoder)
	b, op := &d.batch, &d.op
	op.deduplication.isUnused = true
	_ = b.Open(payload) // After an error, there is no submission.
	for at := b.submissions.Offset(); b.NextSubmission(); at = b.submissions.Offset() {
		to.Mark(position+int64(at), 0)
		end := b.submissions.Offset()
		for at = b.ops.Offset(); b.NextOp(op); at = b.ops.Offset() {
			to.Mark(position+int64(at), uint64(end-at)<<1)
			if op.Kind == Append || op.Kind == AppendClaimed {
				markPublished(op, position+int64(at), b.ops.Offset()-at, to)
			}
		}
	}
	b.close()
	*op = Op{}
	opDecoders.Put(d)
}

// markPublished marks the entries of an op, given its position and its size.
func markPublished(op *Op, position int64, size int, to entry.Marker) {
	r := varint.NewReader(op.published)
	for left := op.entries; r.Len() > unmarkedEndBytes; left-- {
		if distance := size - r.Len(); distance <= maxDistance && left <= maxEntriesLeft {
			to.Mark(position+int64(distance), uint64(distance)<<distanceShift|uint64(left)<<1|inAppend)
		}
		readPublished(&r)
	}
}

// Hit describes the messages that a damaged entry has lost.
type Hit struct {
	Holders []Holder // by ascending queue
	// HasUnknown says that the damage has also taken the heads of ops, so that nobody can count their messages.
	HasUnknown bool
}

// ApplyRemains is like Apply for a damaged batch, whose payload it may change. The messages refer to their places in that
// payload. If the batch has lost its time, it gets the one from the callback, which must not be too early.
func (t *Tail) ApplyRemains(index uint64, payload []byte, remains entry.Remains, guessTime func() int64, fx *Effects) (Hit, error) {
	fx.Reset()
	if len(payload) < batchHeadBytes || (remains.FirstLost(0) > 0 && payload[0] != batchVersion) {
		return Hit{HasUnknown: true}, nil
	}
	if remains.FirstLost(0) < batchHeadBytes {
		copy(payload, AppendBatch(nil, guessTime()))
	}
	if err := t.machine.beginEntry(index, payload); err != nil {
		return Hit{}, err
	}
	w := remainsWalk{Remains: remains, tail: t, fx: fx, payload: payload, at: batchHeadBytes, end: batchHeadBytes}
	t.machine.current.batch.Session = 0 // No gateway will ask for these results again.
	for w.at < len(payload) {
		if w.at == w.end {
			w.beginSubmission()
		} else if err := w.nextOp(); err != nil {
			return Hit{}, err
		}
	}
	t.endEntry(fx)
	hit := Hit{HasUnknown: w.hasUnknown}
	for _, h := range base.InKeyOrder(w.holders) {
		hit.Holders = append(hit.Holders, *h)
	}
	return hit, nil
}

// remainsWalk goes through a damaged batch.
type remainsWalk struct {
	entry.Remains
	tail    *Tail
	fx      *Effects
	payload []byte
	at, end int // the next op, and the end of its submission; they are equal if a submission begins next

	holders    map[entry.QueueID]*Holder
	hasUnknown bool
}

// reader returns a reader of the bytes between two offsets, which counts from the payload's beginning.
func (w *remainsWalk) reader(from, to int) varint.Reader {
	r := varint.NewReader(w.payload[:to])
	r.Take(uint64(from))
	return r
}

// beginSubmission skips a repeated submission. One whose head is lost counts as new, so its messages may come twice.
func (w *remainsWalk) beginSubmission() {
	r := w.reader(w.at, w.FirstLost(w.at))
	session, seq, size := entry.SessionID(r.Uint64()), r.Uvarint(), r.AtMost(uint64(len(w.payload)))
	if r.Failed() || r.Offset()+int(size) > len(w.payload) {
		w.skipToMark(w.at)
		return
	}
	w.at, w.end = r.Offset(), r.Offset()+int(size)
	if !w.tail.machine.sessions.accept(session, seq) {
		w.at = w.end
	}
}

// skipToMark goes on with the first known op or submission after a lost part, which begins at the given offset.
func (w *remainsWalk) skipToMark(lost int) {
	w.hasUnknown = true
	at, tag, found := w.NextMark(lost + 1)
	for found && tag&inAppend != 0 {
		at, tag, found = w.NextMark(at + 1)
	}
	if !found {
		at, tag = len(w.payload), 0
	}
	w.at, w.end = at, min(at+int(tag>>1), len(w.payload))
}

// nextOp applies an op, or what is left of it.
func (w *remainsWalk) nextOp() error {
	b, op := &w.tail.machine.current.batch, &w.tail.machine.op
	b.ops = w.reader(w.at, w.end)
	b.readAhead()
	kind, sound := b.nextKind, w.FirstLost(w.at)
	isRead := sound > w.at && b.NextOp(op) // It may read wrong bytes.
	switch {
	case isRead && b.ops.Offset() <= sound:
		err := w.tail.applyOp(0, op, w.fx)
		w.at = b.ops.Offset() // The op may have ended its submission.
		return err
	case isRead && op.enqueues() && int(op.Offset) <= sound:
		for i := range op.Queues() {
			w.lose(op.QueueAt(i), 1, Message{Ref: entry.Ref{Index: w.tail.machine.current.index, Offset: op.Offset, Size: op.Size}})
		}
		w.at = b.ops.Offset()
	case kind == Append || kind == AppendClaimed:
		return w.applyHitAppend()
	default:
		w.skipToMark(w.at)
	}
	return nil
}

// applyHitAppend applies the sound entries of an op Append or AppendClaimed, unless its head is lost.
func (w *remainsWalk) applyHitAppend() error {
	start := w.at
	r := w.reader(start, w.FirstLost(start))
	op := Op{Kind: Kind(r.Byte()), Queue: entry.QueueID(r.Uint64()), name: r.Take(r.AtMost(MaxStreamName))}
	if op.Kind == AppendClaimed {
		op.Number = r.Uvarint()
	}
	left := r.Uvarint()
	if r.Failed() {
		w.skipToMark(start)
		return nil
	}
	w.hasUnknown = true // A lost entry may have been a batch of messages.
	for left > 0 {
		from := r.Offset()
		readPublished(&r)
		if !r.Failed() {
			op.published = append(op.published, w.payload[from:r.Offset()]...)
			w.at = r.Offset()
			left--
			continue
		}
		at, tag, found := w.NextMark(from + 1)
		if !found || tag&inAppend == 0 || at-int(tag>>distanceShift) != start {
			w.lose(op.Queue, left)
			w.skipToMark(from)
			break
		}
		behind := tag >> 1 & maxEntriesLeft
		w.lose(op.Queue, left-behind)
		r, left = w.reader(at, w.FirstLost(at)), behind
	}
	return w.tail.applyOp(0, &op, w.fx)
}

func (w *remainsWalk) lose(id entry.QueueID, count uint64, messages ...Message) {
	q := w.tail.machine.queues.find(id)
	if q == nil {
		return
	}
	if w.holders[id] == nil {
		base.Put(&w.holders, id, &Holder{Queue: id, Vhost: q.settings.Vhost, Name: q.settings.Name})
	}
	h := w.holders[id]
	h.Count += count
	h.Messages = append(h.Messages, messages...)
}
