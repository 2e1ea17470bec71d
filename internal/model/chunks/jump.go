package chunks

import (
	"encoding/binary"
	"iter"
)

// A broker that begins a new cluster from its own data may lack a stream's last messages, and readers may have seen
// their offsets. If new messages got those offsets, such a reader would skip them. So the stream's offsets jump.

// JumpSize is the number of offsets that a jump leaves out. It fits the count of one chunk.
const JumpSize = 4_000_000_000

// Jump returns the chunk that takes the offsets of a jump. It has the form of a lost chunk, but readers pass it.
func Jump(first uint64, millis int64) Chunk { return Lost(first, JumpSize, millis) }

// IsJump reports whether the chunk takes the offsets of a jump.
func (c Chunk) IsJump() bool { return c.IsLost() && c.Records() == JumpSize }

// Jumps lists the first offsets of a stream's jumps, in ascending order. It is a string, so that it can be shared
// and compared. Each offset has 8 bytes.
type Jumps string

// With returns the list with one more jump. REQUIRES: it begins after the others.
func (js Jumps) With(first uint64) Jumps {
	return js + Jumps(binary.BigEndian.AppendUint64(nil, first))
}

// Len returns the number of jumps.
func (js Jumps) Len() int { return len(js) / 8 }

// All yields the first offset of each jump.
func (js Jumps) All() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range js.Len() {
			if !yield(binary.BigEndian.Uint64([]byte(js[8*i : 8*i+8]))) {
				return
			}
		}
	}
}

// Messages returns how many offsets from "first" up to, but excluding, "next" belong to no jump.
func (js Jumps) Messages(first, next uint64) uint64 {
	n := next - min(first, next)
	for jump := range js.All() {
		if from, to := max(first, jump), min(next, jump+JumpSize); from < to {
			n -= to - from
		}
	}
	return n
}

// Skip returns the lowest offset from the given one on that belongs to no jump.
func (js Jumps) Skip(offset uint64) uint64 {
	for jump := range js.All() {
		if jump <= offset && offset < jump+JumpSize {
			offset = jump + JumpSize
		}
	}
	return offset
}
