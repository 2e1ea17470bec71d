package amqp10server

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// incoming is the part of a link on which the client sends. The reader owns it, except for the field unconfirmed.
type incoming struct {
	target *address // nil if each message names its own
	count  uint32   // the link's delivery-count, which each message raises
	credit uint32   // the messages that the client may still begin

	// These fields describe the current message.
	arrival    arrival
	delivery   sent
	parts      messaging.Assembly // the payloads so far
	returned   bool               // it has reached no queue
	overflowed bool               // see overflow

	unconfirmed transport.Unconfirmed[sent] // empty if all messages of the link are settled by their sender
}

// arrival is the state of the machine that joins a link's transfer frames to messages. Each frame takes one step:
//
//	the frame is    the step is       the next state is
//	aborted         resetMessage      betweenMessages
//	not the last    continueMessage   withinMessage
//	the last        endMessage        betweenMessages
//
// In the state betweenMessages, beginMessage comes before that step. A step's fault leads to failed.
// For a message that has overflowed during an alarm, skipOverflowed replaces the last two steps.
type arrival uint8

const (
	betweenMessages arrival = iota // the next frame begins a message
	withinMessage                  // the next frame belongs to the current message
	// failed drops all frames. Usually the fault's report detaches the link too. But a closing connection reports
	// nothing, and would otherwise store the rest of a refused message as a message.
	failed
)

// sent is a message of the client.
type sent struct {
	id      uint32 // the delivery-id
	settled bool   // the client wants no outcome
}

// transfer handles a frame with a message, or with a part of one. With an error it returns the frame's link, or nil.
func (s *session) transfer(ctx context.Context, f *amqp10.Frame) (*link, error) {
	if s.nextIncoming == s.incomingLimit {
		return nil, faultf(ofSession, "session:window-violation", "the client has sent more transfers than the session's window allows")
	}
	overflows := s.countDuringAlarm(len(f.Payload))
	s.nextIncoming++
	s.grant.note(len(f.Payload))
	l, err := s.link(f.Fields[transferHandle])
	switch {
	case err != nil: // The frame names no link.
	case l.consumes:
		err = faultf(ofSession, "illegal-state", "the link with the handle %d only sends to the client", l.handle)
	case l.takesMessages():
		err = l.receive(ctx, f, overflows)
		if err != nil {
			l.resetMessage()
			l.arrival = failed
		}
	}
	switch {
	case err == nil && l.needsCredit():
		s.sendFlow(l) // This renews the session's window too.
	case s.needsWindow(): // A frame that has failed has used the window too.
		s.sendFlow(nil)
	}
	return l, err
}

// takesMessages reports whether the link handles transfers. Otherwise it is ending, and drops them.
func (l *link) takesMessages() bool {
	if l.detached || l.arrival == failed {
		return false
	}
	return l.IsOpen() || (l.TakesLatePublishes() && !l.manages)
}

// needsCredit reports whether the client has used half of the link's credit.
func (l *link) needsCredit() bool { return !l.detached && l.credit <= window/2 }

// needsWindow reports whether an alarm has begun or ended, or the session's window must be renewed.
func (s *session) needsWindow() bool {
	if s.windowClosed != s.mustCloseWindow() {
		return true
	}
	return !s.windowClosed && s.grant.isDue(s.nextIncoming, s.conn.windowBytes())
}

// receive takes a transfer frame through one step of the machine that the type arrival describes.
func (l *link) receive(ctx context.Context, f *amqp10.Frame, overflows bool) error {
	if bad := checkTransfer(&f.Fields); bad != nil {
		return bad
	}
	if l.arrival == betweenMessages {
		if err := l.beginMessage(&f.Fields); err != nil {
			return err
		}
	}
	if f.Fields[transferSettled].IsTrue() { // Any frame may settle its message, and no later frame undoes that.
		l.delivery.settled = true
	}
	if overflows {
		l.overflow()
	}
	switch {
	case f.Fields[transferAborted].IsTrue():
		l.resetMessage()
		return nil
	case l.overflowed:
		return l.skipOverflowed(f.Fields[transferMore].IsTrue())
	case f.Fields[transferMore].IsTrue():
		return l.continueMessage(f.Payload)
	default:
		return l.endMessage(ctx, f.Payload)
	}
}

// beginMessage reads the fields that only a message's first frame must have. The message uses credit even if the
// client aborts it, because the client counts it too.
func (l *link) beginMessage(first *amqp10.Fields) error {
	id := first[transferDeliveryID]
	if id.Kind != amqp10.Uint {
		return faultf(ofLink, "invalid-field", "a message's first transfer has no delivery-id")
	}
	if format := first[transferMessageFormat].Or(0); format != 0 {
		return faultf(ofLink, "not-implemented", "the message-format %d is not supported", format)
	}
	l.delivery = sent{id: id.Or(0)}
	l.count++
	l.credit-- // It never reaches 0, because transfer renews it at half.
	return nil
}

// continueMessage keeps the payload of a frame that is not its message's last.
func (l *link) continueMessage(payload []byte) error {
	l.arrival = withinMessage
	if err := l.checkSize(payload); err != nil {
		return err
	}
	l.conn.Assemble(&l.parts, payload)
	if !l.parts.IsExpected() {
		l.conn.Expect(&l.parts, l.expectedSize())
	}
	return nil
}

// expectedSize guesses the size of the current message, which no frame announces. Usually one section holds nearly
// all of it. Otherwise the client sends a stream of sections, and may use the whole limit.
func (l *link) expectedSize() int {
	from, to := amqp10.UnfinishedSection(l.parts.Bytes())
	if to-from > from {
		return min(to, l.conn.server.MaxMessage)
	}
	return l.conn.server.MaxMessage
}

// endMessage takes the payload of a message's last frame, and publishes the message.
func (l *link) endMessage(ctx context.Context, payload []byte) error {
	l.arrival = betweenMessages
	if err := l.checkSize(payload); err != nil {
		return err
	}
	if l.presettled && !l.delivery.settled { // Such a link has no confirms, so the client would wait for ever.
		return faultf(ofLink, "not-allowed", "the link's snd-settle-mode is settled, but a message is not")
	}
	if l.parts.Bytes() == nil { // Most messages have one frame, and need no copy.
		return l.publish(ctx, payload)
	}
	l.conn.Assemble(&l.parts, payload)
	err := l.publish(ctx, l.parts.Bytes())
	l.resetMessage()
	return err
}

// resetMessage frees the parts of the current message. The end of the link must call it too, or their memory
// would count as held for ever.
func (l *link) resetMessage() {
	l.conn.Discard(&l.parts)
	l.overflowed = false
	l.arrival = betweenMessages
}

// checkSize returns a fault if a payload makes the current message too large.
func (l *link) checkSize(payload []byte) error {
	size, limit := len(l.parts.Bytes())+len(payload), l.conn.server.MaxMessage
	if size > limit {
		return faultf(ofLink, "link:message-size-exceeded", "message size (%d bytes) > maximum message size (%d bytes)", size, limit)
	}
	return nil
}
