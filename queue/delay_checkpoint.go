package queue

import (
	"container/heap"
	"encoding/binary"
	"math"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file writes and reads the checkpoint section for a queue's delayed messages. "Delayed messages" in doc.go
// has the layout, and delayed_messages.go explains the fields.

// delayedImage is a snapshot of a queue's delayed messages.
type delayedImage struct {
	last, bytes        uint64
	messages           tableImage[delayedRecord]
	details            tableImage[delayDetails]
	stamps, readySince tableImage[int64]
}

func (d *delayedMessages) snapshot() *delayedImage {
	return &delayedImage{d.last, d.bytes, imageOf(&d.messages), imageOf(&d.details), imageOf(&d.stamps), imageOf(&d.readySince)}
}

func (d *delayedImage) tag() byte { return sectionDelayed }

func (d *delayedImage) append(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(out.flush(b), d.last)
	b = d.details.append(out, b, appendDelayDetails)
	var previousIndex uint64
	b = d.messages.append(out, b, func(b []byte, r delayedRecord) []byte {
		b = appendDelayedRecord(b, r, previousIndex)
		previousIndex = r.index()
		return b
	})
	b = d.stamps.append(out, b, appendTime)
	return d.readySince.append(out, b, appendTime)
}

// makesRoomFlag stores delayDetails.makesRoom in the bit above the body's size.
const makesRoomFlag = 1 << 32

func appendDelayDetails(b []byte, details delayDetails) []byte {
	sizeAndFlag := uint64(details.bodySize)
	if details.makesRoom {
		sizeAndFlag |= makesRoomFlag
	}
	b = binary.AppendUvarint(b, details.lifetime)
	b = binary.AppendUvarint(b, sizeAndFlag)
	return binary.AppendUvarint(b, details.orderKey)
}

func readDelayDetails(in *blockReader) delayDetails {
	lifetime := in.atMost(maxTTLMillis + 1)
	sizeAndFlag := in.atMost(makesRoomFlag | math.MaxUint32)
	return delayDetails{
		lifetime:  lifetime,
		bodySize:  uint32(sizeAndFlag),
		makesRoom: sizeAndFlag&makesRoomFlag != 0,
		orderKey:  in.uvarint(),
	}
}

// appendDelayedRecord stores the index of a message's entry as a difference from the previous message's.
func appendDelayedRecord(b []byte, r delayedRecord, previousIndex uint64) []byte {
	b = binary.AppendUvarint(b, r.index()-previousIndex)
	// Eight fixed bytes are read faster than two varints.
	b = binary.LittleEndian.AppendUint64(b, uint64(r.offset)<<32|uint64(r.size))
	b = binary.AppendUvarint(b, uint64(r.deliveries()))
	return binary.LittleEndian.AppendUint64(b, uint64(r.when))
}

// readDelayedRecord reads what appendDelayedRecord wrote. It accepts no index above lastIndex.
func readDelayedRecord(r *varint.Reader, previousIndex, lastIndex uint64) delayedRecord {
	index := previousIndex + r.AtMost(lastIndex-previousIndex)
	offsetAndSize := r.Uint64()
	deliveries := r.AtMost(maxDeliveries - 1)
	offset, size := uint32(offsetAndSize>>32), uint32(offsetAndSize)
	message := record{place: packPlace(index, deliveries), offset: offset, size: size}
	return delayedRecord{record: message, when: int64(r.Uint64())}
}

// validIn reports whether a message from a checkpoint has an entry, a possible due time, and one of the queue's ranks.
func (r delayedRecord) validIn(q *queueState) bool {
	return r.index() > 0 && r.due() > 0 && r.due() <= lastMillisecond && r.rank() <= len(q.lower)
}

// restore reads what delayedImage.append wrote.
func (dl *delayer) restore(in *blockReader, q *queueState) {
	d := dl.newDelayed(q)
	q.delayed = d
	anyKey := func(uint64) bool { return true }
	lastIssued := in.atMost(maxDelayedID) // Its message may be gone.

	// The details come before their messages, so they wait in a temporary table.
	details := table[delayDetails]{pool: d.details.pool}
	readTable(in, &details, anyKey, func() delayDetails { return readDelayDetails(in) })
	dl.restoreMessages(in, q, &details)
	hasStrayDetails := details.live != d.details.live
	if lastIssued < d.last || hasStrayDetails {
		in.fail("delayed messages")
	}
	d.skipTo(lastIssued)

	readTable(in, &d.stamps, anyKey, func() int64 { return min(in.time(), lastMillisecond) })
	readTable(in, &d.readySince, q.has, in.time)
}

// restoreMessages reads the delayed messages. The same pass rebuilds three things that the checkpoint doesn't store:
// the references to log entries, the list of crowded entries, and the heap.
func (dl *delayer) restoreMessages(in *blockReader, q *queueState, details *table[delayDetails]) {
	d := q.delayed
	references := referenceRun{entries: dl.entries}
	var id uint64
	for range in.uvarint() {
		r := in.next()
		id += r.Uvarint()
		message := readDelayedRecord(r, references.index, dl.current.index)
		if r.Failed() || id <= d.last || !message.validIn(q) {
			in.fail("delayed message")
			return
		}
		references.add(message.index())
		dl.noteCrowded(message.index(), message.offset)
		var ownDetails delayDetails
		if details.live > 0 {
			ownDetails, _ = details.get(id)
		}
		d.addUnsorted(id, message, ownDetails)
	}
	heap.Init(&d.earliest)
	references.flush()
}

// addUnsorted is like add, but the caller must sort the heap at the end, which is faster for many messages. Until
// then, d.earliest has one element for each block, in the order of the blocks.
func (d *delayedMessages) addUnsorted(id uint64, r delayedRecord, details delayDetails) {
	beginsBlock := len(d.earliest) == 0 || blockOf(id) != blockOf(d.last)
	if beginsBlock {
		d.earliest = append(d.earliest, dueMessage{r.due(), id})
		d.lastDue = r.due()
	} else if r.due() < d.lastDue {
		d.earliest[len(d.earliest)-1] = dueMessage{r.due(), id}
		d.lastDue = r.due()
	}
	d.store(id, r, details)
}

// skipTo records that the ids up to "last" were given out, although their messages are gone.
func (d *delayedMessages) skipTo(last uint64) {
	if blockOf(last) != blockOf(d.last) {
		d.lastDue = never // The newest block is empty, so its next message must get into the heap.
	}
	d.last = last
}

// referenceRun collects consecutive references to one log entry, so that a single call retains them all.
type referenceRun struct {
	entries *liveEntries
	index   uint64 // the entry of the latest reference
	count   uint32 // the references that are not retained yet
}

func (run *referenceRun) add(index uint64) {
	if index != run.index {
		run.flush()
		run.index = index
	}
	run.count++
}

func (run *referenceRun) flush() {
	if run.count > 0 {
		run.entries.retain(run.index, run.count)
		run.count = 0
	}
}
