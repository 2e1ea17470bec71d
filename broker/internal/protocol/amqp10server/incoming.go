package amqp10server

import (
	"context"
	"math"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// incoming is the part of a link on which the client sends.
type incoming struct {
	target        *address // nil if each message names its own
	count, credit uint32

	// The message whose frames are arriving. Its parts count as held memory.
	delivery  sent
	continues bool
	parts     []byte
	returned  bool // the message that is being published has reached no queue

	unconfirmed transport.Unconfirmed[sent]
}

// sent is a message of the client.
type sent struct {
	id      uint32
	settled bool // the client wants no outcome
}

// attachTarget attaches a link on which the client sends. It returns the target for the answer.
func (l *link) attachTarget(ctx context.Context, attach *amqp10.Fields) ([]byte, error) {
	var target amqp10.Fields
	answer := attach[6].Encoded()
	switch descriptor := attach[6].Composite(&target); {
	case descriptor == amqp10.Coordinator:
		return nil, faultf(ofLink, "not-implemented", "transactions are not supported over AMQP 1.0")
	case attach[4].Or(0) == modeSecond:
		return nil, faultf(ofLink, "not-implemented", "rcv-settle-mode second is not supported")
	case target[4].IsTrue():
		if err := l.declareOwn(ctx); err != nil {
			return nil, err
		}
		l.target, answer = &address{key: []byte(l.own), isQueue: true}, dynamicTerminus(amqp10.Target, l.own, temporaryQueue)
	case string(target[0].Bytes) == managementNode:
		l.manages, l.count = true, attach[9].Or(0)
		return answer, nil
	case len(target[0].Bytes) > 0 || !isTextOrNull(target[0]):
		if err := l.findTarget(ctx, &target); err != nil {
			return nil, err
		}
	}
	l.session.publishes = true
	l.conn.WillPublish() // During an alarm, the link's first credit comes with a closed window.
	l.count = attach[9].Or(0)
	if l.settled {
		return answer, nil
	}
	return answer, l.EnableConfirms()
}

// findTarget checks that a target exists, and that the user may send to it.
func (l *link) findTarget(ctx context.Context, target *amqp10.Fields) error {
	a, bad := l.addressIn(target)
	l.target = &a
	if bad != nil {
		return bad
	}
	if a.bySubject && len(a.exchange) > 0 {
		return l.FindExchange(string(a.exchange))
	}
	if a.declares {
		if err := l.declareMissing(ctx, string(a.key), target); err != nil {
			return err
		}
	}
	routed, err := l.IsRouted(a.exchange, a.key)
	if err == nil && a.isQueue && !routed {
		return faultf(ofLink, "not-found", "no queue '%s' in vhost '%s'", a.key, l.conn.vhost)
	}
	return err
}

// transfer handles a frame with a message, or with a part of one.
func (s *session) transfer(ctx context.Context, f *amqp10.Frame) (*link, error) {
	if s.nextIncoming == s.incomingLimit {
		return nil, faultf(ofSession, "session:window-violation", "the client has sent more transfers than the session's window allows")
	}
	s.nextIncoming++
	if s.shut {
		if s.conn.alarmBytes += len(f.Payload); s.conn.alarmBytes > maxAlarmBytes {
			s.conn.ReadDuringAlarms(false)
		}
	}
	l, err := s.link(f.Fields[0])
	switch {
	case err != nil:
	case l.consumes:
		err = faultf(ofSession, "illegal-state", "the link with the handle %d only sends to the client", l.handle)
	case !l.detached && (l.IsOpen() || l.TakesLatePublishes() && !l.manages):
		err = l.receive(ctx, f)
	}
	if err == nil && !l.detached && l.credit <= window/2 {
		s.sendFlow(l)
	} else if shut := s.mustShut(); shut != s.shut || !shut && s.incomingLimit-s.nextIncoming <= window/2 {
		s.sendFlow(nil)
	}
	return l, err
}

// receive collects a message's frames.
func (l *link) receive(ctx context.Context, f *amqp10.Frame) error {
	if bad := checkTransfer(&f.Fields); bad != nil {
		return bad
	}
	if !l.continues {
		if f.Fields[1].Kind != amqp10.Uint {
			return faultf(ofLink, "invalid-field", "a message's first transfer has no delivery-id")
		}
		if format := f.Fields[3].Or(0); format != 0 {
			return faultf(ofLink, "not-implemented", "the message-format %d is not supported", format)
		}
		l.delivery, l.count, l.credit = sent{id: f.Fields[1].Or(0)}, l.count+1, l.credit-1
	}
	l.delivery.settled = l.delivery.settled || f.Fields[4].IsTrue()
	size, most := len(l.parts)+len(f.Payload), l.conn.server.MaxMessage
	switch l.continues = f.Fields[5].IsTrue(); {
	case f.Fields[9].IsTrue(): // The client has aborted the message.
		l.dropParts()
		return nil
	case size > most:
		return faultf(ofLink, "link:message-size-exceeded", "message size (%d bytes) > maximum message size (%d bytes)", size, most)
	case l.settled && !l.continues && !l.delivery.settled:
		return faultf(ofLink, "not-allowed", "the link's snd-settle-mode is settled, but a message is not")
	case !l.continues && l.parts == nil:
		return l.publish(ctx, f.Payload)
	}
	before := cap(l.parts)
	if size > before { // Doubling leaves less garbage than the steps of append.
		l.parts = append(make([]byte, 0, min(2*size, most)), l.parts...)
	}
	l.parts = append(l.parts, f.Payload...)
	l.conn.Hold(cap(l.parts) - before)
	if l.continues {
		return nil
	}
	defer l.dropParts()
	return l.publish(ctx, l.parts)
}

func (l *link) dropParts() {
	l.conn.Hold(-cap(l.parts))
	l.parts, l.continues = nil, false
}

// publish publishes a whole message. A message that is wrong by itself is rejected, and the link goes on.
func (l *link) publish(ctx context.Context, encoded []byte) error {
	var sections amqp10.Message
	if !sections.Parse(encoded) || !sections.Ordered {
		return l.reject(faultf(ofLink, "decode-error", "the message's sections are malformed, or in the wrong order"))
	}
	if l.manages {
		return l.manage(ctx, &sections)
	}
	if convert.HidesUserID(&sections) {
		return l.reject(faultf(ofLink, "invalid-field", "the user-id must be a binary of at most 255 bytes"))
	}
	to, bad := l.addressOf(&sections)
	if bad != nil {
		return l.reject(bad)
	}
	if err := l.BeginPublish(to.exchange, to.key, l.sendsToQueue() || !l.delivery.settled); l.target == nil && hasCode(err, amqp.CodeNotFound) {
		return l.reject(l.conn.explain(err))
	} else if hasCode(err, amqp.CodeNotFound) {
		return faultf(ofLink, "resource-deleted", "%s", l.conn.explain(err).description)
	} else if err != nil {
		return err
	}
	l.returned = false
	if !l.settled {
		l.unconfirmed.Add(l.delivery)
	}
	m := l.conn.decoder.Publish(&sections)
	if len(m.Sections) > maxFrame { // The connection must not keep such a buffer.
		l.conn.decoder = convert.Decoder{}
	}
	err := l.SetPropertiesWith(m.Properties, m.Sections, uint64(len(m.Body)))
	if err == nil && len(m.Body) > 0 {
		err = l.AddBody(m.Body)
	}
	if err == nil && l.returned && l.sendsToQueue() {
		return faultf(ofLink, "resource-deleted", "queue '%s' in vhost '%s' is deleted", l.target.key, l.conn.vhost)
	}
	return err
}

func (l *link) sendsToQueue() bool { return l.target != nil && l.target.isQueue }

// addressOf returns where a message goes.
func (l *link) addressOf(m *amqp10.Message) (to address, bad *fault) {
	if l.target != nil && !l.target.bySubject {
		return *l.target, nil
	}
	r := m.Properties.Elements()
	_, _, named, subject := r.Next(), r.Next(), r.Next(), r.Next()
	switch {
	case l.target != nil:
		to = *l.target
	case named.Kind != amqp10.String:
		return to, faultf(ofLink, "precondition-failed", "anonymous terminus requires 'to' address to be set")
	default:
		if to, l.conn.route, bad = parseAddress(named.Bytes, l.conn.route); bad != nil {
			bad.condition = "amqp:precondition-failed"
		}
		l.conn.resolve(&to)
	}
	if to.bySubject {
		if to.key = subject.Bytes; len(to.key) > math.MaxUint8 || !isTextOrNull(subject) {
			bad = faultf(ofLink, "precondition-failed", "the subject is the routing key here, and must be a string of at most 255 bytes")
		}
	}
	return to, bad
}
