package queue

import (
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Only an op's predecessor tells where it begins. So the log keeps a mark for each sector, at the first submission, op
// or entry of an op Append that begins there. The mark's tag describes all that begins in the sector, also in later
// batches. It lets remains.go go on behind a lost sector, and count the messages in it. From its lowest bit on:
//
//	entries 7 | ops 6 | messages 6 | has others 1 | queue 18

// sectorTag is a decoded tag. A sector begins with its entries, which are followed by its ops, and those by submissions.
type sectorTag struct {
	entries   uint64 // of an op Append that has begun in an earlier sector
	ops       uint64 // of a submission that has begun in an earlier sector
	messages  uint64 // of the first queue that gets any
	hasOthers bool   // further messages begin in the sector
	queue     uint64 // the shortID of that first queue
}

const (
	// No sector has room for that many entries or ops. The highest number of entries is left to entry.MarkThin.
	maxTagEntries = 1<<7 - 2
	maxTagCount   = 1<<6 - 1
	shortIDBits   = 18
)

func shortID(id entry.QueueID) uint64 { return uint64(id) * 0x9e3779b97f4a7c15 >> (64 - shortIDBits) }

func parseTag(tag uint64) sectorTag {
	return sectorTag{tag % (1 << 7), tag >> 7 & maxTagCount, tag >> 13 & maxTagCount, tag>>19&1 != 0, tag >> 20}
}

func (t sectorTag) encode() uint64 {
	tag := min(t.entries, maxTagEntries) | min(t.ops, maxTagCount)<<7 | min(t.messages, maxTagCount)<<13 | t.queue<<20
	if t.hasOthers || t.messages > maxTagCount {
		tag |= 1 << 19
	}
	return tag
}

func (t *sectorTag) count(id entry.QueueID, messages uint64) {
	if t.messages == 0 {
		t.queue = shortID(id)
	}
	if t.queue == shortID(id) {
		t.messages += messages
	} else {
		t.hasOthers = true
	}
}

// marking passes the parts of a batch to a marker, in their order. Its offsets count from the batch's beginning.
type marking struct {
	to       entry.Marker
	position int64 // of the batch

	from, end int // the present sector
	tag       sectorTag
	isOpen    bool // the marker has yet to get that tag
}

// begin notes that a part begins at an offset.
func (m *marking) begin(at int) {
	if at < m.end {
		return
	}
	m.flush()
	position := m.position + int64(at)
	m.from = at - int(position%entry.SectorBytes)
	m.end = m.from + entry.SectorBytes
	earlier := m.to.Mark(position, 0)
	m.tag, m.isOpen = parseTag(earlier), !entry.IsThinTag(earlier)
}

func (m *marking) flush() {
	if m.isOpen {
		m.to.Retag(m.position+int64(max(m.from, 0)), m.tag.encode())
	}
	m.isOpen = false
}

// addMessages counts the messages of an op that lies between two offsets.
func (m *marking) addMessages(op *Op, at, end int) {
	m.begin(at)
	switch {
	case op.enqueues():
		for i := range op.Queues() {
			m.tag.count(op.QueueAt(i), 1)
		}
	case op.Kind == Append || op.Kind == AppendClaimed:
		for r := varint.NewReader(op.published); r.Len() > 0; {
			m.begin(end - r.Len())
			if at < m.from {
				m.tag.entries++
			}
			m.tag.count(op.Queue, uint64(readPublished(&r).Entry.Records()))
		}
	case op.Kind == RestoreStream || op.Kind == Copy || op.Kind == HandOver:
		m.tag.hasOthers = true
	}
}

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
	m := marking{to: to, position: position}
	_ = b.Open(payload) // After an error, there is no submission.
	for submission := b.submissions.Offset(); b.NextSubmission(); submission = b.submissions.Offset() {
		m.begin(submission)
		for at := b.ops.Offset(); b.NextOp(op); at = b.ops.Offset() {
			m.begin(at)
			if submission < m.from {
				m.tag.ops++
			}
			m.addMessages(op, at, b.ops.Offset())
		}
	}
	m.flush()
	b.close()
	*op = Op{}
	opDecoders.Put(d)
}
