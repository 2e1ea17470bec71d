package bus

import (
	"encoding/binary"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// The parts of the backbone's frames that a tap reads. Package backbone documents them.
const (
	kindDatagram = 4
	kindData     = 5
	headBytes    = 1 + 1 + 8
	dataBytes    = headBytes + 4 + 4 + 1
	targetBytes  = 1 + 4 + 8
)

// Message is a datagram, or a message on a link, as one broker sends it to another.
type Message struct {
	From, To string // the brokers' names
	Class    backbone.Class
	Payload  []byte
}

// Tap makes the bus show messages when they are sent. It leaves out heartbeats, relayed messages, and those
// that need several frames. The sender calls see, which must neither block, use the bus, nor keep the payload.
func (b *Bus) Tap(see func(Message)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tap = see
}

// Traffic sums up the frames between all brokers, with their keepalives. The frames that take one route at
// one instant count as one packet.
type Traffic struct{ Packets, Bytes int }

// Traffic returns the sums so far.
func (b *Bus) Traffic() Traffic {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.traffic
}

// count requires Bus.mu.
func (r *route) count(frame []byte) {
	traffic := &r.from.bus.traffic
	traffic.Bytes += len(frame)
	if now := time.Now(); !now.Equal(r.lastSent) {
		r.lastSent = now
		traffic.Packets++
	}
}

// show requires Bus.mu.
func (r *route) show(frame []byte) {
	see := r.from.bus.tap
	if see == nil || len(frame) == 0 {
		return
	}
	if payload := payloadOf(frame); len(payload) > 0 {
		see(Message{From: r.from.Name, To: r.to.Name, Class: r.from.Class, Payload: payload})
	}
}

// payloadOf returns nil unless the frame holds a whole message.
func payloadOf(frame []byte) []byte {
	switch frame[0] {
	case kindDatagram:
		return frame[headBytes:]
	case kindData:
		payload := frame[dataBytes+int(frame[dataBytes-1])*targetBytes:]
		if total := binary.LittleEndian.Uint32(frame[headBytes:]); int(total) == len(payload) {
			return payload
		}
	}
	return nil
}
