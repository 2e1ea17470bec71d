package log

import (
	"encoding/binary"
	"hash/crc32"
	"iter"
)

// borrowBytes is the size from which a payload is written from its own memory. Copying a smaller one
// costs less than the two system calls that the copy saves.
const borrowBytes = 64 << 10

// batch encodes the records of one group commit, and assigns each record a segment and an offset. A
// segment ends with the record that brings it to or beyond the segment size, or with the check record after that.
type batch struct {
	limit    int64      // segment size in bytes
	bytes    []byte     // the records with their length prefixes, without the borrowed payloads
	borrowed []borrowed // in the order of their records
	size     int        // bytes to write, with the borrowed payloads
	rolls    []roll     // the points at which this batch starts a new segment

	// These fields hold the position of the next record. The position carries over to the next batch.
	segment  uint32 // segment.id
	first    uint64 // segment.first: the sequence number of the segment's first record
	offset   int64
	sequence uint64

	// If the batch has check records (correct.go), these fields describe the bytes that the next one will cover.
	hasChecks bool
	unchecked int64
	secondSum uint32
}

// borrowed is a large payload that the batch has not copied.
type borrowed struct {
	at      int // the offset in batch.bytes at which the record's header ends
	payload []byte
}

// roll is the point in a batch where a new segment begins.
type roll struct {
	at    int    // offset in batch.bytes
	first uint64 // the sequence number of the new segment's first record
}

// add encodes a record, sets its size and offset, and returns the id of its segment. The payload
// must not change until reset.
func (b *batch) add(r *record, payload []byte) (segment uint32) {
	r.size = headerSize + int64(len(payload))
	r.offset = b.offset + int64(prefixLen(r.size))
	prefix := len(b.bytes)
	b.bytes = binary.AppendUvarint(b.bytes, uint64(r.size))
	start := len(b.bytes)
	b.bytes = appendHeader(b.bytes, *r)
	if len(payload) < borrowBytes {
		b.bytes, payload = append(b.bytes, payload...), nil
	} else {
		b.borrowed = append(b.borrowed, borrowed{len(b.bytes), payload})
	}
	seal(b.bytes[start:], payload, b.first, r.offset)
	b.size += int(r.offset + r.size - b.offset)

	if r.isCheck() {
		b.unchecked, b.secondSum = 0, 0
	} else if b.hasChecks && r.kind != kindSynced { // A synced record comes first in its batch, and needs no check.
		b.unchecked += framed(r.size)
		b.secondSum = crc32.Update(crc32.Update(b.secondSum, crc32.IEEETable, b.bytes[prefix:]), crc32.IEEETable, payload)
	}

	segment = b.segment
	b.sequence++
	if b.offset = r.offset + r.size; b.offset >= b.limit && b.unchecked == 0 {
		b.endSegment()
	}
	return segment
}

// endSegment lets the next record begin a segment, unless it does so anyway.
func (b *batch) endSegment() {
	if b.offset > 0 {
		b.segment, b.first, b.offset = b.segment+1, b.sequence, 0
		b.rolls = append(b.rolls, roll{len(b.bytes), b.first})
	}
}

// pieces yields what must be written for the records between two offsets of b.bytes.
func (b *batch) pieces(from, to int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, large := range b.borrowed {
			if large.at <= from || large.at > to {
				continue
			}
			if !yield(b.bytes[from:large.at]) || !yield(large.payload) {
				return
			}
			from = large.at
		}
		if from < to {
			yield(b.bytes[from:to])
		}
	}
}

// reset empties the batch, and keeps its buffers.
func (b *batch) reset() {
	clear(b.borrowed)
	b.bytes, b.borrowed, b.size, b.rolls = b.bytes[:0], b.borrowed[:0], 0, b.rolls[:0]
}
