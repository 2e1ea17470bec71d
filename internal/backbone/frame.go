package backbone

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// frame is one encoded data frame, shared by all lanes that send it. It returns to the pool
// when the last lane has written it. Invariant: the bytes of a queued frame do not change.
type frame struct {
	buffer  []byte // room for NATS's PUB line and a header, then the payload, then room for lineEnd
	bytes   []byte // the part of the buffer that is sent
	payload int    // bytes after the header
	refs    atomic.Int32
}

// setHeader puts the header in front of the payload. REQUIRES: the header fits into the space that
// was reserved by the function gather.
func (f *frame) setHeader(header []byte) {
	start := len(f.buffer) - f.payload - len(header)
	copy(f.buffer[start:], header)
	f.bytes = f.buffer[start:]
}

const (
	// publishRoom is the space reserved in front of a frame's header for the NATS protocol's PUB line.
	// The constant lineEnd is written after the payload.
	publishRoom = 256
	lineEnd     = "\r\n"
)

// published returns the PUB line, the frame and lineEnd as one slice, valid until the next call. It
// returns false if the line does not fit in front of the frame. Only the writer's goroutine may
// call it.
func (f *frame) published(line []byte) (whole []byte, ok bool) {
	start := len(f.buffer) - len(f.bytes) - len(line)
	if start < 0 {
		return nil, false
	}
	copy(f.buffer[start:], line)
	return append(f.buffer, lineEnd...)[start:], true
}

// release gives up one reference. The last one returns the frame to its pool.
func (f *frame) release() {
	if class := sizeClass(cap(f.buffer)); f.refs.Add(-1) <= 0 && class <= largestClass {
		framePools[class-smallestClass].Put(f)
	}
}

// Frames are pooled by the size of their buffers, in powers of two from 4 KiB to 16 MiB. The sizes of
// frames differ widely: with a single pool a small message could get a buffer of 8 MiB.
const (
	smallestClass = 12
	largestClass  = 24
)

var framePools [largestClass - smallestClass + 1]sync.Pool

func sizeClass(size int) int { return max(bits.Len(uint(size-1)), smallestClass) }

// newFrame returns a frame whose buffer has a capacity of at least size bytes.
func newFrame(size int) *frame {
	class := sizeClass(size)
	if class > largestClass {
		return &frame{buffer: make([]byte, 0, size)}
	}
	if f, ok := framePools[class-smallestClass].Get().(*frame); ok {
		return f
	}
	return &frame{buffer: make([]byte, 0, 1<<class)}
}

// gather copies a message's pieces into frames, and appends them to the slice. Each frame has at most
// "part" bytes of payload, with "room" bytes left free in front of the payload. An empty message becomes
// one frame. REQUIRES: the slice is empty.
func gather(frames []*frame, payload [][]byte, total, part, room int) []*frame {
	piece := 0
	var rest []byte
	for left := total; len(frames) == 0 || left > 0; {
		n := min(left, part)
		f := newFrame(room + n + len(lineEnd))
		b := f.buffer[:room]
		for len(b) < room+n {
			if len(rest) == 0 {
				rest, piece = payload[piece], piece+1
				continue
			}
			k := min(len(rest), room+n-len(b))
			b, rest = append(b, rest[:k]...), rest[k:]
		}
		f.buffer, f.bytes, f.payload = b, nil, n
		frames = append(frames, f)
		left -= n
	}
	return frames
}
