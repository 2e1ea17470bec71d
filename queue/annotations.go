package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A consumer may annotate a message that it requeues or rejects. Other queues may share the message's content, so
// the machine leaves the content unchanged, and keeps the annotations separately in memory. Enqueuing a changed
// copy would need no memory, but would write the body again at each requeue.

// These sizes are in bytes. They decide what the op Annotate does, so only a new format level may change them.
const (
	maxQueueAnnotations = 4 << 20
	maxGroupAnnotations = 8 << 20
	annotatedBytes      = 32 // what an annotated message costs besides its annotations
)

// annotations holds the annotations of a queue's messages.
type annotations struct {
	byID  table[entry.Annotations]
	bytes int // the sum of their costs
}

func newAnnotations() *annotations {
	// The table gets its own pool of spare chunks. A spare chunk still refers to the annotations that it held, so a
	// pool that outlives the table would keep them in memory.
	return &annotations{byID: table[entry.Annotations]{pool: new(pool[entry.Annotations])}}
}

// costOf returns the bytes that a message's annotations count towards the limits.
func costOf(a entry.Annotations) int {
	if a == "" {
		return 0
	}
	return annotatedBytes + len(a)
}

// AppendAnnotate appends an op that merges annotations into those of a message. The op needs format level 5.
// REQUIRES: len(a) <= entry.MaxAnnotations.
func AppendAnnotate(dst []byte, q entry.QueueID, id entry.MessageID, a entry.Annotations) []byte {
	return appendAnnotations(binary.AppendUvarint(appendOp(dst, Annotate, q), uint64(id)), a)
}

func appendAnnotations(dst []byte, a entry.Annotations) []byte {
	return varint.AppendBytes(dst, string(a))
}

func readAnnotations(r *varint.Reader) entry.Annotations {
	return entry.Annotations(r.Take(r.AtMost(entry.MaxAnnotations)))
}

// Annotated returns a copy of a message's content that includes the annotations. Consumers, dead letters and
// backups get the message in this form.
func Annotated(c entry.Content, a entry.Annotations) entry.Content {
	if a == "" {
		return c
	}
	m := convert.Message{Properties: c.Properties, Sections: c.Sections}
	m.Annotate(a.All())
	c.Properties, c.Sections = m.Properties, m.Sections
	return c
}

// Annotations returns the annotations of a message, or "".
func (m *Machine) Annotations(q entry.QueueID, id entry.MessageID) entry.Annotations {
	if s := m.queues.find(q); s != nil {
		return s.annotationsOf(uint64(id))
	}
	return ""
}

func (q *queueState) annotationsOf(id uint64) (a entry.Annotations) {
	if q.annotations != nil {
		a, _ = q.annotations.byID.get(id)
	}
	return a
}

func (q *queueState) annotationBytes() int {
	if q.annotations == nil {
		return 0
	}
	return q.annotations.bytes
}

// annotator owns the annotations of all queues, and keeps them within their limits.
type annotator struct {
	bytes int // the sum of annotations.bytes in all queues
}

// annotate applies an Annotate. If the new annotations would exceed the queue's or the group's limit, the message
// keeps its former ones.
func (an *annotator) annotate(q *queueState, op *Op, fx *Effects) {
	// In this op, the field Number is the message's id.
	id := op.Number
	former := q.annotationsOf(id)
	// complete is false if Merge had to leave out annotations, because one message's annotations have a size limit
	// too.
	merged, complete := former.Merge(op.annotations)
	if merged == "" || !q.has(id) {
		return
	}
	growth := costOf(merged) - costOf(former)
	hasRoom := q.annotationBytes()+growth <= maxQueueAnnotations && an.bytes+growth <= maxGroupAnnotations
	if !hasRoom || !complete {
		fx.Unannotated = append(fx.Unannotated, q.id)
	}
	if !hasRoom {
		return
	}
	if q.annotations == nil {
		q.annotations = newAnnotations()
	}
	q.annotations.byID.put(id, merged)
	an.count(q, growth)
}

func (an *annotator) count(q *queueState, bytes int) {
	q.annotations.bytes += bytes
	an.bytes += bytes
}

// remove forgets the annotations of the messages first…last. REQUIRES: q.annotations is not nil.
func (an *annotator) remove(q *queueState, first, last uint64) {
	q.annotations.byID.deleteRange(first, last, func(_ uint64, a entry.Annotations) { an.count(q, -costOf(a)) })
	if q.annotations.byID.live == 0 {
		q.annotations = nil
	}
}

// annotationsImage is a snapshot of a queue's annotations, and a section of a checkpoint.
type annotationsImage struct{ byID tableImage[entry.Annotations] }

func (*annotationsImage) tag() byte { return sectionAnnotations }

func (a *annotationsImage) append(out *blockWriter, b []byte) []byte {
	return a.byID.append(out, b, appendAnnotations)
}

// annotationsOf is Machine.Annotations for a snapshot.
func (q *queueImage) annotationsOf(id uint64) (a entry.Annotations) {
	for _, s := range q.sections {
		if image, ok := s.(*annotationsImage); ok {
			a, _ = image.byID.find(id)
		}
	}
	return a
}

// restore reads what annotationsImage.append wrote.
func (an *annotator) restore(in *blockReader, q *queueState) {
	q.annotations = newAnnotations()
	readTable(in, &q.annotations.byID, q.has, func() entry.Annotations {
		a := readAnnotations(in.next())
		an.count(q, costOf(a))
		return a
	})
	if q.annotations.byID.live == 0 {
		in.fail("annotations")
	}
}
