package queue

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// From format level 7 on, a queue moves from group A to group B in these steps. At each instant, at most one of the
// two groups has the queue without a freeze, and only that group serves it.
//
//	group A                               group B
//	serves the queue                      Copy stores each message's content, outside any queue
//	Freeze
//	                                      Copy stores the last contents
//	                                      HandOver creates the frozen queue, with all its state
//	                                      Arrived thaws it: B serves the queue
//	Vacate removes the frozen queue
//	refuses late publishes: see movedAway
//
// A frozen queue delivers nothing, takes no client's publish, and lets no message expire, die or become due. The
// brokers send it nothing else during a hold. So the state
// that HandOver has taken from A stays true. To cancel a move, A gets an Unseal, which thaws the queue, and B a Vacate.
//
// Each op names an epoch, so that a late one does no harm: see handover.go. move_export.go writes the op HandOver, and
// move_import.go applies it. The ops have these layouts, in the notation of doc.go:
//
//	Copy     65 | queue(8) | epoch(8) | id(v) | content size(v) | content
//	Freeze   66 | queue(8) | epoch(8)
//	HandOver 67 | queue(8) | epoch(8) | settings size(v) | settings | state size(v) | state
//
//	state   = epoch of the copying(v) | the old group's time(8) |
//	          runs(v) | { first id - previous id(v) | last id - first id(v) | deliveries(v) }… |
//	          has delayed(1) | delayed (optional) | arrival | level… |
//	          { id - previous id(v) | expiry - previous expiry(z) }… | 0 |
//	          body sizes | 0 | 0 | 0 | deaths | received | sections, as in a checkpoint
//	delayed = last id(v) | messages(v) | { id - previous id(v) | when - previous when(z) | deliveries(v) }… |
//	          details | stamps, as in a checkpoint; "when" is the due time in ms << 8 + rank

// AppendCopy appends the start of an op Copy, which stores the content of a message for a later HandOver. The caller
// appends the content, which has the given size. The epoch identifies the copying. A higher one makes the group drop
// the contents that it has for the queue, and a lower one is ignored.
//
// REQUIRES: the delayed messages are copied in the order of their ids.
func AppendCopy(dst []byte, q entry.QueueID, epoch uint64, id entry.MessageID, size int) []byte {
	dst = binary.AppendUvarint(appendStep(dst, Copy, q, epoch), uint64(id))
	return binary.AppendUvarint(dst, uint64(size))
}

func (o *Op) readCopy(r *varint.Reader) {
	o.Number, o.UpTo = r.Uint64(), entry.MessageID(r.AtMost(maxDelayedID))
	o.Size = uint32(len(r.Bytes()))
	o.Offset = uint32(r.Offset()) - o.Size
	if o.Number == 0 || o.UpTo == 0 {
		r.Fail("epoch or id of a copy")
	}
}

// AppendFreeze appends the op Freeze, which does nothing unless the epoch is higher than the queue's.
func AppendFreeze(dst []byte, q entry.QueueID, epoch uint64) []byte {
	return appendStep(dst, Freeze, q, epoch)
}

// IsFrozen reports whether a queue exists and is frozen.
func (m *Machine) IsFrozen(id entry.QueueID) bool {
	q := m.queues.find(id)
	return q != nil && q.fence.frozen
}

// thaw lets a frozen queue serve its clients.
func (q *queueState) thaw(fx *Effects) {
	if !q.fence.frozen {
		return
	}
	q.fence.frozen, q.fence.sealed = false, false
	fx.Thawed = append(fx.Thawed, q.id)
	fx.DueChanged = append(fx.DueChanged, q.id)
	if q.arriving() {
		q.arrival.complete = true
		q.arrival.arrivedIDs = idset.Set{}
		fx.Arrived = append(fx.Arrived, q.id)
	}
}

// copies owns the contents that other groups have copied to this one. The contents of each queue are held like the
// messages of a queue without settings, whose fence has the epoch of the copying. No op but Copy, HandOver and Vacate
// finds them.
type copies struct {
	current *currentEntry
	entries *liveEntries
	held    queueSet
}

// store applies the op Copy, whose field UpTo is the message's id.
func (cs *copies) store(op *Op, fx *Effects) {
	cs.drop(op.Queue, op.Number-1, fx)
	c := cs.held.find(op.Queue)
	if c == nil {
		c = cs.held.add(op.Queue, Settings{})
		c.fence.epoch = op.Number
	}
	if c.fence.epoch != op.Number || c.has(uint64(op.UpTo)) {
		return
	}
	c.putRecord(uint64(op.UpTo), cs.current.recordOf(op, 0))
	c.bytes += uint64(op.Size)
	cs.entries.retainCurrent()
}

// drop removes a queue's copied contents, unless they have a higher epoch than the given one.
func (cs *copies) drop(id entry.QueueID, epoch uint64, fx *Effects) {
	if c := cs.held.find(id); c != nil && c.fence.epoch <= epoch {
		cs.entries.removeRanges(c, []entry.Range{{Last: maxDelayedID}}, fx)
		c.messages.clear()
		cs.held.remove(id)
	}
}

// removeRanges removes the records in ascending ranges. It leaves the queue's other tables alone.
func (es *liveEntries) removeRanges(q *queueState, ranges []entry.Range, fx *Effects) {
	es.removeInBulk(q, ranges)
	for _, r := range ranges {
		es.removeMessages(q, uint64(r.First), uint64(r.Last), fx)
	}
}

// Copies returns the queues for which the group holds copied contents, each with the epoch of its copying.
func (m *Machine) Copies() map[entry.QueueID]uint64 {
	epochs := make(map[entry.QueueID]uint64, len(m.copies.held.byID))
	for id, c := range m.copies.held.byID {
		epochs[id] = c.fence.epoch
	}
	return epochs
}

// snapshot returns the copies in the order of their queues' ids.
func (cs *copies) snapshot() (images []queueImage) {
	for _, id := range cs.held.sortedIDs() {
		c := cs.held.byID[id]
		image := queueImage{count: c.messages.live, chunks: c.messages.snapshot()}
		image.id, image.fence = id, c.fence
		images = append(images, image)
	}
	return images
}

func appendCopies(out *blockWriter, b []byte, images []queueImage) []byte {
	b = binary.AppendUvarint(out.flush(b), uint64(len(images)))
	for i := range images {
		c := &images[i]
		b = binary.LittleEndian.AppendUint64(out.flush(b), uint64(c.id))
		b = binary.AppendUvarint(b, c.fence.epoch)
		b = c.appendMessages(out, b)
	}
	return b
}

// restore reads what appendCopies wrote.
func (cs *copies) restore(in *blockReader) {
	for range in.uvarint() {
		id, epoch := entry.QueueID(in.uint64()), in.uvarint()
		if in.failed() || epoch == 0 || cs.held.find(id) != nil {
			in.fail("copied contents")
			return
		}
		c := cs.held.add(id, Settings{})
		c.fence.epoch, c.Last = epoch, maxDelayedID
		cs.entries.restoreMessages(in, c, copiesVersion)
	}
}

// movedAway holds the queues that a move has taken from this group, and that have not come back. The group refuses
// publishes to them. A queue that is merely missing counts as deleted, and a publish to it is confirmed.
//
// A move waits until no member has a publish in flight to the old group. But a broker may have been removed, or have
// become a standby, while it was partitioned. Its publish may arrive at any later time, so the group never forgets an id.
type movedAway map[entry.QueueID]bool

func (away movedAway) snapshot() []entry.QueueID { return slices.Collect(maps.Keys(away)) }

// appendMovedAway sorts the ids, and appends them to a checkpoint.
func appendMovedAway(out *blockWriter, b []byte, ids []entry.QueueID) []byte {
	slices.Sort(ids)
	b = binary.AppendUvarint(out.flush(b), uint64(len(ids)))
	for _, id := range ids {
		b = binary.LittleEndian.AppendUint64(out.flush(b), uint64(id))
	}
	return b
}

// restoreMovedAway reads what appendMovedAway wrote. REQUIRES: the queues are restored.
func (qs *queueSet) restoreMovedAway(in *blockReader) {
	for range in.uvarint() {
		id := entry.QueueID(in.uint64())
		if in.failed() || qs.movedAway[id] || qs.find(id) != nil {
			in.fail("queue that has moved away")
			return
		}
		qs.movedAway[id] = true
	}
}
