package amqpserver

import (
	"encoding/binary"
	"net"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

const (
	// Bodies of at least largeBody bytes are written without being copied.
	largeBody = 64 << 10
	// bodyFrames is how many frames of a large body are written at a time.
	bodyFrames = 8
	// An interrupted write continues if the client accepted at least leastTaken bytes of it.
	leastTaken = 64 << 10
	// frameHead is the size of a frame's header. One end byte follows the payload.
	frameHead = 7
)

// largeContent writes the buffer and a large content. The body isn't copied if the socket supports
// vectored writes.
func (w *writer) largeContent(d *delivery, properties, body []byte) error {
	channel, size := d.to.channel.number, len(body)
	w.buffer = amqp.AppendHeader(w.buffer, channel, uint64(size), properties)
	limit := amqp.MaxBody(w.conn.frameMax)
	write := w.gather
	if _, gathers := w.conn.socket.(*net.TCPConn); !gathers || limit < writeBytes {
		write = w.copyFrames
	}
	w.conn.interruption.gaveWay.Store(0)
	for len(body) > 0 {
		interrupted, err := write(channel, limit, &body)
		if interrupted {
			body, err = w.resumeBody(d, size, len(body))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// copyFrames appends frames of a body to the buffer, and writes it when it is full. If that was
// interrupted the rest stays in the buffer.
func (w *writer) copyFrames(channel uint16, limit int, body *[]byte) (interrupted bool, err error) {
	for len(*body) > 0 && len(w.buffer) < writeBytes {
		n := min(len(*body), limit)
		w.buffer = amqp.AppendFrame(w.buffer, amqp.FrameBody, channel, (*body)[:n])
		*body = (*body)[n:]
	}
	if len(w.buffer) < writeBytes {
		return false, nil
	}
	if _, plain := w.conn.socket.(*net.TCPConn); !plain {
		return false, w.flush() // TLS can't resume after a partial write.
	}
	w.large = append(w.large[:0], w.buffer)
	rest, err := w.writeLarge()
	w.buffer = w.buffer[:0]
	if len(rest) > 0 && err == nil {
		w.buffer, interrupted = append(w.buffer, rest[0]...), true
	}
	return interrupted, err
}

// gather writes the buffer and up to bodyFrames frames of a body in one call. If the write is
// interrupted, the buffer holds the rest of the current frame, and body starts after that frame.
func (w *writer) gather(channel uint16, limit int, body *[]byte) (interrupted bool, err error) {
	// The appends below must not reallocate the buffer, because w.large holds slices of it.
	if need := len(w.buffer) + bodyFrames*(frameHead+1); cap(w.buffer) < need {
		w.buffer = append(make([]byte, 0, need), w.buffer...)
	}
	w.large = w.large[:0]
	start, whole := 0, *body
	for frames := 0; frames < bodyFrames && len(*body) > 0; frames++ {
		n := min(len(*body), limit)
		w.buffer = append(w.buffer, amqp.FrameBody, byte(channel>>8), byte(channel))
		w.buffer = binary.BigEndian.AppendUint32(w.buffer, uint32(n))
		w.large = append(w.large, w.buffer[start:], (*body)[:n])
		start = len(w.buffer)
		w.buffer = append(w.buffer, amqp.FrameEnd)
		*body = (*body)[n:]
	}
	w.large = append(w.large, w.buffer[start:])
	rest, err := w.writeLarge()
	w.buffer = w.buffer[:0]
	if len(rest) > 0 && err == nil {
		frames := w.keepFrame(rest, len(w.large)-len(rest))
		*body, interrupted = whole[min(frames*limit, len(whole)):], true
	}
	clear(w.large)
	return interrupted, err
}

// keepFrame copies the unwritten part of the current frame to the buffer. gather's slices alternate
// between frame headers, which are in the buffer, and payloads. rest holds the unwritten slices,
// and at is the number of fully written ones. keepFrame returns the number of frames that are now
// written or copied.
func (w *writer) keepFrame(rest net.Buffers, at int) (frames int) {
	if at%2 == 0 {
		w.buffer = append(w.buffer, rest[0]...) // The end of a frame, and the next one's head, if there is one.
		rest, at = rest[1:], at+1
	}
	if len(rest) > 0 {
		w.buffer = append(append(w.buffer, rest[0]...), amqp.FrameEnd)
		at++
	}
	return at / 2
}

// writeLarge writes w.large, and returns the unwritten rest if it is interrupted. It ignores an
// interruption if the client accepted at least leastTaken bytes in that write.
func (w *writer) writeLarge() (left net.Buffers, err error) {
	left = w.large // WriteTo consumes its receiver.
	w.slot.End()
	defer w.slot.Begin()
	for {
		w.conn.interruption.begin()
		n, err := left.WriteTo(w.conn.socket)
		interrupted := w.conn.interruption.end(w.conn)
		w.conn.sent.Add(uint64(n))
		if !interrupted {
			return nil, err
		}
		if len(left) == 0 || n < leastTaken {
			return left, nil // If there is another error, the next write returns it too.
		}
	}
}

// resumeBody handles an interrupted write to a slow client. It frees the body's memory and finishes
// the current frame, however long that takes. It then waits for memory, loads the body again, and
// returns its last rest bytes.
func (w *writer) resumeBody(d *delivery, size, rest int) (body []byte, err error) {
	w.conn.interruption.gaveWay.Add(1)
	w.bodies.Rest()
	w.freeBodies()
	if err := w.flush(); err != nil || rest == 0 {
		return nil, err
	}
	if err := w.awaitBodies(size); err != nil {
		return nil, err
	}
	content, err := w.bodies.Content(d.to.channelQueue.buffer.id, d.ref)
	if err != nil {
		return nil, err // The client has part of the message, so the connection can't continue.
	}
	return content.Body[size-rest:], nil
}
