package amqp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
)

// ErrProtocolHeader is returned by Reader.ProtocolHeader for a client that
// speaks another protocol or version.
var ErrProtocolHeader = errors.New("amqp: not the protocol header of AMQP 0-9-1")

// Reader reads frames from a stream. It is not safe for concurrent use.
//
// An idle connection uses little memory, and a busy one gets many frames per read. Buffers are
// pooled in three sizes (buffer.go). The Reader takes a larger buffer whenever a read fills the
// current one, and releases the buffer when the stream is idle. A TCP or Unix connection on a Unix
// system holds no buffer while it waits (source_unix.go); any other stream holds a buffer of the
// smallest size.
//
// Memory grows with the bytes received, never with the size that a frame claims.
type Reader struct {
	source source
	// buffer.bytes[start:end] has been read from the stream but not yet returned to the caller. The
	// buffer may be nil when it is empty.
	buffer     *buffer
	start, end int
	// tier is the index in bufferSizes of the size that suits the recent reads.
	tier int
	// maxPayload is the longest payload that is accepted.
	maxPayload uint32
	// err is a sticky error: a malformed frame, or the end of the stream.
	err  error
	slot Slot
	// received counts the bytes read, including partial frames.
	received atomic.Uint64
}

// NewReader returns a Reader of r that accepts frames of up to maxFrame octets; 0 means no limit.
// Like RabbitMQ (rabbit_reader, FRAME_SIZE_FUDGE), the Reader accepts frames that exceed the limit by
// up to eight octets, because a peer may not count the frame's header and end marker.
//
// The Reader may read a *net.TCPConn or *net.UnixConn through its file descriptor. Deadlines and
// Close work as usual.
func NewReader(r io.Reader, maxFrame uint32) *Reader {
	f := &Reader{source: newSource(r), slot: noSlot{}}
	f.SetMaxFrame(maxFrame)
	return f
}

// SetSlot gives the Reader a slot (a permission to run), which it releases while it waits for data.
// The Reader also releases and retakes the slot before each read, so that a busy peer can't monopolize
// the slot. The caller must hold the slot when it calls SetSlot, and holds it again after every Next.
func (r *Reader) SetSlot(slot Slot) { r.slot = slot }

// Received returns the number of bytes read so far. Safe from any goroutine.
func (r *Reader) Received() uint64 { return r.received.Load() }

// Pending returns the bytes that were read, but not consumed. They are valid until the next call.
func (r *Reader) Pending() []byte { return r.unread() }

// SetMaxFrame sets the size limit for later frames, after connection.tune.
func (r *Reader) SetMaxFrame(maxFrame uint32) {
	if maxFrame == 0 {
		maxFrame = math.MaxUint32
	}
	r.maxPayload = maxFrame
}

// ProtocolHeader reads the client's protocol header. Call it before Next. Like RabbitMQ, it also
// accepts the two AMQP 0-9 headers. It returns ErrProtocolHeader for any other header. If the read
// fails, it returns the same errors as Next.
func (r *Reader) ProtocolHeader() error {
	for {
		b := r.unread()
		if len(b) >= len(ProtocolHeader) {
			switch string(b[:len(ProtocolHeader)]) {
			case ProtocolHeader, "AMQP\x01\x01\x00\x09", "AMQP\x01\x01\x09\x01":
				r.start += len(ProtocolHeader)
				return nil
			}
			return ErrProtocolHeader
		}
		if err := r.fill(); err != nil {
			return err
		}
	}
}

// Next returns the next frame. Its payload aliases the reader's buffer and is
// valid until the next call.
//
// Errors:
//   - io.EOF if the stream ends between frames, io.ErrUnexpectedEOF within a frame.
//   - An *Error for a malformed frame: 501, or 505 for a heartbeat on a channel other than 0. All
//     later calls return the same error.
//   - Any other error from the stream's Read. If the stream can continue, as after a deadline, Next
//     may be called again and no byte is lost.
func (r *Reader) Next() (Frame, error) {
	for {
		if r.err != nil {
			return Frame{}, r.err
		}
		frame, size, err := cutFrame(r.unread(), r.maxPayload)
		if err != nil {
			return Frame{}, r.stop(err)
		}
		if size > 0 {
			r.start += size
			return frame, nil
		}
		if err := r.fill(); err != nil {
			return Frame{}, err
		}
	}
}

// Buffered reports whether Next can return a frame or an error without reading. While it is true
// the caller can keep batching. When it is false Next may block.
func (r *Reader) Buffered() bool {
	if r.err != nil {
		return true
	}
	_, size, err := cutFrame(r.unread(), r.maxPayload)
	return size > 0 || err != nil
}

// cutFrame parses the first frame in b. The returned size is 0 if more bytes are needed. A bad frame
// header is rejected as soon as its seven octets have arrived.
func cutFrame(b []byte, maxPayload uint32) (frame Frame, size int, err error) {
	if len(b) < frameHeadSize {
		return Frame{}, 0, nil
	}
	frame = Frame{Type: b[0], Channel: binary.BigEndian.Uint16(b[1:])}
	n := binary.BigEndian.Uint32(b[3:])
	if n > maxPayload {
		limit := max(int64(maxPayload)-frameOverhead, 0)
		return Frame{}, 0, malformed(frame, fmt.Sprintf("{frame_too_large,%d,%d}", n, limit))
	}
	switch frame.Type {
	case FrameMethod, FrameHeader, FrameBody:
	case FrameHeartbeat:
		if n != 0 {
			return Frame{}, 0, malformed(frame, "unknown_frame")
		}
		if frame.Channel != 0 {
			return Frame{}, 0, UnexpectedFrame("type %d, all octets = <<>>", frame.Type)
		}
	default:
		return Frame{}, 0, malformed(frame, "unknown_frame")
	}
	if uint64(len(b)) < uint64(n)+frameOverhead {
		return Frame{}, 0, nil
	}
	end := frameHeadSize + int(n)
	frame.Payload = b[frameHeadSize:end:end]
	if b[end] != FrameEnd {
		return Frame{}, 0, malformed(frame, fmt.Sprintf("{invalid_frame_end_marker,%d}", b[end]))
	}
	return frame, end + 1, nil
}

// malformed returns the error 501 for a frame, with RabbitMQ's text.
func malformed(frame Frame, why string) *Error {
	all, octets := "all", frame.Payload
	if len(octets) > 16 {
		all, octets = "first 16", octets[:16]
	}
	return FrameError("type %d, %s octets = %s: %s", frame.Type, all, erlangBinary(octets), why)
}

// erlangBinary formats octets as Erlang does, to match RabbitMQ's texts: as a string if all are
// printable, otherwise as numbers.
func erlangBinary(b []byte) string {
	text, numbers := len(b) > 0, make([]string, 0, len(b))
	for _, c := range b {
		text = text && c >= ' ' && c <= '~'
		numbers = append(numbers, strconv.Itoa(int(c)))
	}
	if text {
		return fmt.Sprintf("<<%q>>", b)
	}
	return "<<" + strings.Join(numbers, ",") + ">>"
}

func (r *Reader) unread() []byte {
	if r.buffer == nil {
		return nil
	}
	return r.buffer.bytes[r.start:r.end]
}

// fill reads once. It gets at least one byte or returns an error.
func (r *Reader) fill() error {
	if r.err != nil {
		return r.err
	}
	r.slot.End()
	r.slot.Begin()
	n, err := r.source.read(r)
	if n > 0 {
		// If the read also failed, the next read returns the error again.
		return nil
	}
	if err == io.EOF {
		if r.end > r.start {
			err = io.ErrUnexpectedEOF
		}
		return r.stop(err)
	}
	return err
}

// stop makes err sticky and releases the buffer.
func (r *Reader) stop(err error) error {
	r.err = err
	r.release()
	return err
}

// readSpace returns the non-empty space for the next read, in a buffer whose tier is at least r.tier.
// If brief is set, the caller expects few bytes or a long wait, and gets the smallest buffer
// instead. But a partial frame that is too long for the smallest buffer stays where it is. Without
// this exception, a peer that sends byte by byte would cause a copy back and forth for each byte.
func (r *Reader) readSpace(brief bool) []byte {
	unread := r.end - r.start
	tier := r.tier
	if brief = brief && unread < bufferSizes[0]; brief {
		tier = 0
	}
	for tier < largestTier && bufferSizes[tier] <= unread {
		tier++
	}
	switch {
	case r.buffer == nil:
		r.buffer = takeBuffer(tier)
	case unread == len(r.buffer.bytes):
		r.move(r.buffer.larger())
	case r.buffer.tier < tier || brief && r.buffer.tier > 0:
		r.move(takeBuffer(tier))
	case unread == 0:
		r.start, r.end = 0, 0
	case len(r.buffer.bytes)-r.end < len(r.buffer.bytes)/2 && r.start > 0:
		// Keep half of the buffer free, so that reads stay large. This copies less than one frame, and
		// no frame is copied twice.
		copy(r.buffer.bytes, r.buffer.bytes[r.start:r.end])
		r.start, r.end = 0, unread
	}
	return r.buffer.bytes[r.end:]
}

// move copies the unread bytes to another buffer and releases the old one.
func (r *Reader) move(to *buffer) {
	n := copy(to.bytes, r.buffer.bytes[r.start:r.end])
	r.buffer.give()
	r.buffer, r.start, r.end = to, 0, n
}

// shrink releases or shrinks the buffer while the stream is idle.
func (r *Reader) shrink() {
	switch unread := r.end - r.start; {
	case r.buffer == nil:
	case unread == 0:
		r.release()
	case unread < bufferSizes[0] && r.buffer.tier > 0:
		r.move(takeBuffer(0))
	}
}

// release returns the buffer to its pool and drops any unread bytes.
func (r *Reader) release() {
	if r.buffer != nil {
		r.buffer.give()
		r.buffer, r.start, r.end = nil, 0, 0
	}
}

// recordRead records that a read put n bytes into a space of the given size, and adjusts the tier of
// the next buffer. It reports whether the stream may have more bytes.
func (r *Reader) recordRead(n, room int) (more bool) {
	r.end += n
	r.received.Add(uint64(n))
	if n == room {
		r.tier = min(r.tier+1, largestTier)
		return true
	}
	if r.tier > 0 && n < bufferSizes[r.tier-1]/2 {
		r.tier--
	}
	return false
}
