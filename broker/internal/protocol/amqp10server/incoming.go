package amqp10server

import (
	"context"
	"math"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/entry"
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

	// confirms holds the messages that are published, from the one whose confirm has the tag base+1 on.
	confirms struct {
		sync.Mutex
		waiting []sent
		base    uint64
	}
}

// sent is a message of the client.
type sent struct {
	id       uint32
	answered bool // the client needs no outcome, or has got it
}

// follows reports whether one disposition may cover both messages. Some clients can't read a range that wraps around.
func (s sent) follows(earlier sent) bool { return !s.answered && s.id == earlier.id+1 && s.id != 0 }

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
	l.delivery.answered = l.delivery.answered || f.Fields[4].IsTrue()
	size, most := len(l.parts)+len(f.Payload), l.conn.server.MaxMessage
	switch l.continues = f.Fields[5].IsTrue(); {
	case f.Fields[9].IsTrue(): // The client has aborted the message.
		l.dropParts()
		return nil
	case size > most:
		return faultf(ofLink, "link:message-size-exceeded", "message size (%d bytes) > maximum message size (%d bytes)", size, most)
	case l.settled && !l.continues && !l.delivery.answered:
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
	if err := l.BeginPublish(to.exchange, to.key, l.sendsToQueue() || !l.delivery.answered); l.target == nil && hasCode(err, amqp.CodeNotFound) {
		return l.reject(l.conn.explain(err))
	} else if hasCode(err, amqp.CodeNotFound) {
		return faultf(ofLink, "resource-deleted", "%s", l.conn.explain(err).description)
	} else if err != nil {
		return err
	}
	l.returned = false
	if !l.settled {
		l.confirms.Lock()
		l.confirms.waiting = append(l.confirms.waiting, l.delivery)
		l.confirms.Unlock()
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

// reject refuses the current message. If the client expects no outcome, only the link's end can tell it.
func (l *link) reject(f *fault) error {
	if l.delivery.answered {
		return f
	}
	id := l.delivery.id
	l.Send(func(dst []byte) []byte { return l.appendOutcome(dst, id, id, amqp10.Rejected, f) })
	return nil
}

func (l *link) appendOutcome(dst []byte, first, last uint32, outcome uint64, why *fault) []byte {
	if l.conn.closed.Load() {
		return dst
	}
	var room [4]byte
	state := amqp10.NewComposite(room[:0], outcome)
	if why != nil {
		state = state.Encoded(why.encoded())
	}
	return l.session.frame(dst, amqp10.Disposition).Bool(true).Uint(first).Uint(last).Bool(true).Encoded(state.End()).EndFrame()
}

// awaitsOutcomes reports whether a message of the link has no confirm yet.
func (l *link) awaitsOutcomes() bool {
	l.confirms.Lock()
	defer l.confirms.Unlock()
	return len(l.confirms.waiting) > 0
}

// answer appends the outcome of the publish with a tag, and with multiple that of all earlier ones that have
// none. One disposition covers consecutive delivery ids.
func (l *link) answer(dst []byte, tag uint64, multiple bool, outcome uint64, why *fault) []byte {
	c := &l.confirms
	c.Lock()
	defer c.Unlock()
	if tag <= c.base {
		return dst
	}
	covered := c.waiting[:tag-c.base]
	if !multiple {
		covered = covered[len(covered)-1:]
	}
	for i := 0; i < len(covered); i++ {
		if first := covered[i]; !first.answered {
			for covered[i].answered = true; i+1 < len(covered) && covered[i+1].follows(covered[i]); i++ {
				covered[i+1].answered = true
			}
			dst = l.appendOutcome(dst, first.id, covered[i].id, outcome, why)
		}
	}
	for len(c.waiting) > 0 && c.waiting[0].answered {
		c.waiting, c.base = c.waiting[1:], c.base+1
	}
	return dst
}

func (s sink) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	return s.answer(dst, tag, multiple, amqp10.Accepted, nil)
}

func (s sink) AppendNack(dst []byte, tag uint64) []byte {
	why := faultf(ofLink, "resource-limit-exceeded", "a queue is full, is deleted, or has had no leader in time: send the message again")
	return s.answer(dst, tag, false, amqp10.Rejected, why)
}

// AppendReturn releases the message that the reader is publishing. If the link's own queue is gone, the link's end
// takes the place of that outcome, so that the client's send fails.
func (s sink) AppendReturn(dst []byte, _ entry.Content) []byte {
	s.returned = true
	s.confirms.Lock()
	tag := s.confirms.base + uint64(len(s.confirms.waiting))
	s.confirms.Unlock()
	released := s.answer(dst, tag, false, amqp10.Released, nil)
	if !s.sendsToQueue() {
		return released
	}
	return dst
}
