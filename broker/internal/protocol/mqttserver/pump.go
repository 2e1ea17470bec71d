package mqttserver

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A message passes these states in sender.mu.waiting. It never overtakes another one. A message's flight is its
// packet id, and the state of that id until the client's last acknowledgement.
//
//	state      means                                              until
//	offered    it has no packet id yet                            the client's window has room; QoS 0 needs none
//	admitted   it has a flight, unless its QoS is 0               the reader has saved the flight: see sender.finish
//	ready      it is admitted and saved, and its properties fit   fewer than writeSize bytes wait for the socket
//	written    its packet is in the output, and it leaves the list
//
// Only a flight of QoS 2 in a persistent session needs a save. If its PUBLISH went first, the next connection could
// repeat the message under another id, and the client would take it twice.
//
// A message's properties are copied into each client's packet. They "fit" if the budget for output has room for that
// copy. The budget bounds the memory of the messages that wait for all clients of this broker.
//
// All methods of this file require that the sender's mutex is held.

// pump moves the waiting messages on as far as they can go. Each event that ends a wait must call it: a new message,
// an acknowledgement, a save, a write to the socket, and the end of a pause. The messages would otherwise stay.
func (s *sender) pump() {
	defer s.holdOutput() // It reports the sender's memory to the broker's budget for output.
	if s.mu.unwritten == 0 {
		s.mu.maxProperties = 0 // No packet waits for the socket, so no properties take memory.
	}
	for s.isSending() && len(s.mu.waiting) > 0 {
		if s.mu.unwritten == 0 {
			s.mu.writeSize = s.conn.WriteSize()
		}
		s.admitOffered()
		if s.mu.unwritten >= s.mu.writeSize || !s.isReady(0) {
			return
		}
		s.holdProperties(&s.mu.waiting[0])
		written := s.writeReady()
		if written == 0 { // The connection takes no more output.
			return
		}
		s.removeWritten(written)
	}
}

func (s *sender) isSending() bool {
	return !s.mu.paused && !s.mu.closed && s.conn.State() == messaging.Running
}

// admitOffered admits messages until the window is full. An entry may stand for a long list of retained messages,
// from which takeStep unpacks listStep messages at a time. To bound their memory, the next step waits until fewer
// than listStep admitted messages are unwritten.
func (s *sender) admitOffered() {
	for s.mu.admitted < len(s.mu.waiting) {
		next := &s.mu.waiting[s.mu.admitted]
		switch {
		case next.qos > 0 && s.mu.active >= s.window: // A retained list waits too, because unpacking it takes memory.
			return
		case next.retained != nil && s.mu.admitted >= listStep:
			return
		case next.retained != nil:
			s.takeStep(next.retained)
		default:
			s.admit(next)
			s.mu.admitted++
		}
	}
}

// admit gives a message the flight that it needs. If the client must not get it, its entry stays in the list
// without the message, and writeReady skips it.
func (s *sender) admit(o *outgoing) {
	if earlier := s.earlierFlightOf(o); earlier != nil { // A redelivery keeps its packet id.
		s.rejoin(o, earlier)
		return
	}
	if reason, drops := s.dropReason(o); drops {
		s.conn.server.dropped[reason].Add(1)
		s.settleSoon(o.from, withheldFor[reason])
		o.message = nil
		return
	}
	if o.qos > 0 {
		o.flight = s.newFlight(o)
	}
}

// isReady reports whether the waiting message at an index is ready.
func (s *sender) isReady(i int) bool {
	if i >= s.mu.admitted {
		return false
	}
	f := s.mu.waiting[i].flight
	return (f == nil || f.isSaved) && s.hasRoomFor(&s.mu.waiting[i])
}

// hasRoomFor reports whether the broker's budget for output lets the sender copy a message's properties. If not, it
// arranges a later call of pump.
//
// The result is always true while messages from a queue wait in the sender. Those messages count against the same
// budget until they are written. If the sender waited for the budget, it could be waiting for bytes that only its own
// writes can free.
func (s *sender) hasRoomFor(o *outgoing) bool {
	// Packets before MQTT 5 have no properties.
	if o.message == nil || s.mu.queued > 0 || s.conn.version < mqtt.V5 {
		return true
	}
	// The sender has charged the budget for properties of up to maxProperties bytes already.
	if size := len(o.properties); size <= s.mu.maxProperties || s.conn.HasRoomForHeaders(size) {
		return true
	}
	s.mu.stuck = time.Time{} // The wait is not the client's fault, so isStuck must not blame the client for it.
	if !s.mu.awaitsRoom {
		s.mu.awaitsRoom = true
		// Use a callback instead of waiting. The caller may be the hub, which passes messages to all clean sessions of
		// a vhost, and so must not block.
		s.conn.AfterRoomForHeaders(func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.mu.awaitsRoom = false
			s.pump()
		})
	}
	return false
}

// holdProperties charges a message's properties to the budget before they are copied. Charging afterwards would be
// too late. The copy's allocation may wait for the garbage collector, and meanwhile thousands of other senders would
// find room in the budget, and begin their copies too.
func (s *sender) holdProperties(o *outgoing) {
	if o.message != nil && s.conn.version == mqtt.V5 && len(o.properties) > s.mu.maxProperties {
		s.mu.maxProperties = len(o.properties)
		s.holdOutput()
	}
}

// isLarge reports whether a payload is sent without a copy, after its packet's head. o.kept stands for a large payload
// that is still in its queue.
func (s *sender) isLarge(o *outgoing) bool {
	return o.message != nil && (o.kept != nil || len(o.payload) >= s.mu.writeSize)
}

// writeReady appends ready messages to the connection's output while that has room. It returns their number.
// A large message goes alone.
func (s *sender) writeReady() (written int) {
	if first := &s.mu.waiting[0]; s.isLarge(first) {
		s.writeLarge(first)
		return 1
	}
	s.conn.send(func(dst []byte) []byte {
		dst = slices.Grow(dst, s.expectedOutput())
		for s.isReady(written) && s.mu.unwritten < s.mu.writeSize && !s.isLarge(&s.mu.waiting[written]) {
			o := &s.mu.waiting[written]
			if o.message != nil {
				before := len(dst)
				dst = s.appendPublish(dst, o)
				s.mu.unwritten += len(dst) - before
			}
			s.uncount(o)
			written++
		}
		return dst
	})
	return written
}

// expectedOutput guesses how many bytes writeReady appends, so that the output grows only once.
func (s *sender) expectedOutput() int {
	const packetHead = 32 // a guess for a packet's bytes beside its properties and its payload
	// The waiting bytes include the overhead outgoingSize for each message.
	contents := s.mu.bytes - len(s.mu.waiting)*outgoingSize
	return min(contents+len(s.mu.waiting)*packetHead, s.mu.writeSize)
}

// removeWritten removes the first n messages from the list. If none remains, it gives a grown slice to the pool
// spareLists, so that many idle clients hold no memory.
func (s *sender) removeWritten(n int) {
	clear(s.mu.waiting[:n])
	s.mu.admitted -= n
	s.mu.stuck = time.Time{} // The client takes messages, so isStuck begins to count anew.
	switch {
	case n < len(s.mu.waiting):
		s.mu.waiting = s.mu.waiting[n:]
	case cap(s.mu.waiting) > 1:
		spareLists.Put(new(s.mu.waiting[:0]))
		s.mu.waiting = nil
	default:
		s.mu.waiting = s.mu.waiting[:0]
	}
}
