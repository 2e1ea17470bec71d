package chunks

import (
	"encoding/binary"
	"iter"
)

// A broker that begins a new cluster from its own data may lack a stream's last messages, and readers may have seen
// their offsets. If new messages got those offsets, such a reader would skip them. So the stream's offsets jump.

// JumpSize is the least number of offsets that a jump leaves out. It fits the count of one chunk, and a longer jump takes
// several chunks.
const JumpSize = 4_000_000_000

// jumpType is the second byte of a jump's chunk.
const jumpType = 1

// Jump returns a chunk that takes offsets of a jump. It has the form of a lost chunk, but readers pass it.
// REQUIRES: size > 0.
func Jump(first uint64, size uint32, millis int64) Chunk {
	b := Builder{data: make([]byte, HeaderSize), records: size}
	b.data[1] = jumpType
	return b.Seal(first, millis)
}

// IsJump reports whether the chunk takes offsets of a jump.
func (c Chunk) IsJump() bool { return c.IsLost() && c[1] == jumpType }

// Jumps lists a stream's jumps in ascending order, each with its first offset and the one after its last. It is a string,
// so that it can be shared and compared.
type Jumps string

// jumpBytes is the size of one jump in Jumps.
const jumpBytes = 16

// With returns the list with one more jump. It extends the last jump if that ends where the new one begins.
// REQUIRES: it begins after the others.
func (js Jumps) With(first, next uint64) Jumps {
	if last := js.Len() - 1; last >= 0 {
		if from, to := js.at(last); to == first {
			js, first = js[:last*jumpBytes], from
		}
	}
	return js + Jumps(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, first), next))
}

// Len returns the number of jumps.
func (js Jumps) Len() int { return len(js) / jumpBytes }

func (js Jumps) at(i int) (first, next uint64) {
	b := []byte(js[i*jumpBytes : (i+1)*jumpBytes])
	return binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
}

// All yields the first offset of each jump, and the one after its last.
func (js Jumps) All() iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		for i := range js.Len() {
			if !yield(js.at(i)) {
				return
			}
		}
	}
}

// Messages returns how many offsets from "first" up to, but excluding, "next" belong to no jump.
func (js Jumps) Messages(first, next uint64) uint64 {
	n := next - min(first, next)
	for begin, end := range js.All() {
		if from, to := max(first, begin), min(next, end); from < to {
			n -= to - from
		}
	}
	return n
}

// Skip returns the lowest offset from the given one on that belongs to no jump.
func (js Jumps) Skip(offset uint64) uint64 {
	for begin, end := range js.All() {
		if begin <= offset && offset < end {
			return end
		}
	}
	return offset
}
