package amqp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/buffers"
)

// ErrProtocolHeader is returned by Reader.ProtocolHeader for a client that
// speaks another protocol or version.
var ErrProtocolHeader = errors.New("amqp: not the protocol header of AMQP 0-9-1")

// Reader reads frames from a stream. It is not safe for concurrent use.
type Reader struct {
	buffers.Reader
	// maxPayload is the longest payload that is accepted.
	maxPayload uint32
	// err is a sticky error: a malformed frame, or the end of the stream.
	err error
}

// NewReader returns a Reader of r that accepts frames of up to maxFrame octets; 0 means no limit.
// Like RabbitMQ (rabbit_reader, FRAME_SIZE_FUDGE), the Reader accepts frames that exceed the limit by
// up to eight octets, because a peer may not count the frame's header and end marker.
func NewReader(r io.Reader, maxFrame uint32) *Reader {
	f := new(Reader)
	f.Open(r)
	f.SetMaxFrame(maxFrame)
	return f
}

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
		b := r.Unread()
		if len(b) >= len(ProtocolHeader) {
			switch string(b[:len(ProtocolHeader)]) {
			case ProtocolHeader, "AMQP\x01\x01\x00\x09", "AMQP\x01\x01\x09\x01":
				r.Discard(len(ProtocolHeader))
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
		frame, size, err := cutFrame(r.Unread(), r.maxPayload)
		if err != nil {
			return Frame{}, r.stop(err)
		}
		if size > 0 {
			r.Discard(size)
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
	_, size, err := cutFrame(r.Unread(), r.maxPayload)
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

// fill reads once, and makes the end of the stream sticky.
func (r *Reader) fill() error {
	if r.err != nil {
		return r.err
	}
	err := r.Fill()
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return r.stop(err)
	}
	return err
}

// stop makes err sticky and releases the buffer.
func (r *Reader) stop(err error) error {
	r.err = err
	r.Release()
	return err
}
