package backbone

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// frame is one encoded data frame, shared by all links that send it. Its buffer returns to the pool
// when the last link has written the frame. Invariant: the bytes of a queued frame do not change.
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

func (f *frame) release() {
	if f.refs.Add(-1) <= 0 {
		putBuffer(f.buffer)
		f.buffer, f.bytes = nil, nil
	}
}

// Buffers are pooled by powers of two from 4 KiB to 16 MiB. The sizes of frames differ
// widely: with a single pool a small message could get a buffer of 8 MiB.
const (
	smallestClass = 12
	largestClass  = 24
)

var buffers [largestClass - smallestClass + 1]sync.Pool

// getBuffer returns an empty buffer with a capacity of at least size bytes.
func getBuffer(size int) []byte {
	class := max(bits.Len(uint(size-1)), smallestClass)
	if class > largestClass {
		return make([]byte, 0, size)
	}
	if b, ok := buffers[class-smallestClass].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, 1<<class)
}

func putBuffer(b []byte) {
	class := bits.Len(uint(cap(b))) - 1
	if class < smallestClass || class > largestClass || cap(b) != 1<<class {
		return
	}
	buffers[class-smallestClass].Put(&b)
}

// gather copies a message's pieces into frames. Each frame has at most "part" bytes of payload, with
// "room" bytes left free in front of the payload. An empty message becomes one frame.
func gather(payload [][]byte, total, part, room int) []*frame {
	frames := make([]*frame, 0, 1+max(total-1, 0)/part)
	piece := 0
	var rest []byte
	for left := total; len(frames) == 0 || left > 0; {
		n := min(left, part)
		b := getBuffer(room + n + len(lineEnd))[:room]
		for len(b) < room+n {
			if len(rest) == 0 {
				rest, piece = payload[piece], piece+1
				continue
			}
			k := min(len(rest), room+n-len(b))
			b, rest = append(b, rest[:k]...), rest[k:]
		}
		frames = append(frames, &frame{buffer: b, payload: n})
		left -= n
	}
	return frames
}
