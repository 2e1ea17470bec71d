package log

import "encoding/binary"

// batch encodes the records of one group commit, and assigns each record a segment and an offset. A
// segment ends with the record that brings it to or beyond the segment size.
type batch struct {
	limit int64  // segment size in bytes
	bytes []byte // the records with their length prefixes, as they are written
	rolls []roll // the points at which this batch starts a new segment

	// These fields hold the position of the next record. The position carries over to the next batch.
	segment  uint32 // segment.id
	first    uint64 // segment.first: the sequence number of the segment's first record
	offset   int64
	sequence uint64
}

// roll is the point in a batch where a new segment begins.
type roll struct {
	at    int    // offset in batch.bytes
	first uint64 // the sequence number of the new segment's first record
}

// add encodes a record, sets its size and offset, and returns the id of its segment. This is the
// only place where the write path copies the payload.
func (b *batch) add(r *record, payload []byte) (segment uint32) {
	r.size = headerSize + int64(len(payload))
	r.offset = b.offset + int64(prefixLen(r.size))
	b.bytes = binary.AppendUvarint(b.bytes, uint64(r.size))
	start := len(b.bytes)
	b.bytes = append(appendHeader(b.bytes, *r), payload...)
	seal(b.bytes[start:], b.first, r.offset)

	segment = b.segment
	b.sequence++
	if b.offset = r.offset + r.size; b.offset >= b.limit {
		b.segment, b.first, b.offset = b.segment+1, b.sequence, 0
		b.rolls = append(b.rolls, roll{len(b.bytes), b.first})
	}
	return segment
}

// reset empties the batch. It frees the buffer if a large body has enlarged the buffer.
func (b *batch) reset() {
	if len(b.bytes) > keepBytes {
		b.bytes = nil
	}
	b.bytes, b.rolls = b.bytes[:0], b.rolls[:0]
}
