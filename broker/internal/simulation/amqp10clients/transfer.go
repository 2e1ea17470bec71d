package amqp10clients

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/base"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// maxPayload keeps a transfer within the broker's largest frame.
const maxPayload = 127 << 10

// outgoing is a message that the client sends.
type outgoing struct {
	rest  []byte // what is not written yet
	piece int    // the payload of one frame, in bytes
	// aborts makes the client abort the message after all its bytes, so a broker could mistake it for a whole one.
	aborts bool
	// These functions, unless they are nil, are called before the last frame is sent, and when the outcome comes.
	onWhole, onOutcome func()

	id           uint32
	begun, whole bool   // its first frame is written; its last one too
	outcome      uint64 // 0 until it comes
	condition    string // of the outcome rejected
}

// arrival is a message that the client receives.
type arrival struct {
	wire.Message
	id      uint32
	encoded []byte
	// onSettled, unless it is nil, is called when the broker settles the client's outcome.
	onSettled func()
}

// The outcomes that a receiver sends.
var (
	accepted      = composite(wire.Accepted)
	rejected      = composite(wire.Rejected)
	released      = composite(wire.Released)
	modified      = composite(wire.Modified)
	failed        = composite(wire.Modified, true, false, symbols{"x-opt-why": "busy"})
	undeliverable = composite(wire.Modified, false, true)
)

// send queues a message. It sometimes gets several frames.
func (l *link) send(sections ...any) *outgoing {
	m := &outgoing{rest: encode(nil, sections...), piece: maxPayload}
	if l.Chance(5) {
		m.piece = min(1+len(m.rest)/(2+l.IntN(4)), maxPayload)
	}
	l.outbox = append(l.outbox, m)
	return m
}

// writeTransfers writes what the window and the credits allow. It mixes the frames of the links.
func (s *session) writeTransfers() {
	for !s.over && !s.closing && !s.ending && isBefore(s.nextOutgoing, s.outgoingLimit) {
		var ready []*link
		for _, l := range base.InKeyOrder(s.links) {
			if len(l.outbox) > 0 && !l.detaching && (l.outbox[0].begun || l.credit() > 0) {
				ready = append(ready, l)
			}
		}
		if len(ready) == 0 {
			return
		}
		stage.Pick(s.Actor, ready).writeTransfer()
	}
}

// writeTransfer writes the next frame of the link's oldest message.
func (l *link) writeTransfer() {
	m := l.outbox[0]
	head := list{l.handle, nil, nil, nil, nil} // Only the first frame needs these fields.
	if !m.begun {
		m.begun = true
		m.id = l.nextDelivery
		l.nextDelivery++
		l.count++
		head = list{l.handle, m.id, binary.BigEndian.AppendUint32(nil, m.id), uint32(0), l.presettled}
	}
	payload := m.rest[:min(m.piece, len(m.rest))]
	m.rest = m.rest[len(payload):]
	abort := m.aborts && len(payload) == 0
	more := !abort && (m.aborts || len(m.rest) > 0)
	l.write(wire.FrameAMQP, l.channel, section(wire.Transfer, append(head, more, nil, nil, nil, abort)), payload)
	l.nextOutgoing++
	if more {
		return
	}
	l.outbox = l.outbox[1:]
	if abort {
		return
	}
	m.whole = true
	if m.onWhole != nil {
		m.onWhole()
	}
	if !l.presettled {
		l.awaited[m.id] = m
	}
}

func (s *session) handleOutcome(id uint32, state wire.Value) {
	m := s.awaited[id]
	if m == nil {
		s.failf("got an outcome for the delivery %d, which is unfinished, aborted or settled", id)
		return
	}
	delete(s.awaited, id)
	var details wire.Fields
	m.outcome = state.Composite(&details)
	m.condition, _ = errorIn(details[0])
	if m.onOutcome != nil {
		m.onOutcome()
	}
}

// wasNacked reports whether a queue of the message was full, or had no leader in time.
func (m *outgoing) wasNacked() bool {
	return m.outcome == wire.Rejected && m.condition == "amqp:resource-limit-exceeded"
}

func (l *link) handleTransfer(f *wire.Frame) {
	if l.partial == nil {
		l.beginArrival(&f.Fields)
	}
	m := l.partial
	if id := f.Fields[transferDeliveryID].Or(m.id); id != m.id {
		l.failf("the delivery %d has begun within the delivery %d", id, m.id)
	}
	m.encoded = append(m.encoded, f.Payload...)
	if f.Fields[transferMore].IsTrue() {
		return
	}
	l.partial = nil
	if !m.Parse(m.encoded) || !m.Ordered {
		l.failf("got a malformed message: %.100q", m.encoded)
		return
	}
	l.inbox = append(l.inbox, m)
}

func (l *link) beginArrival(first *wire.Fields) {
	id := first[transferDeliveryID].Or(0)
	switch {
	case !l.receives || l.credit() == 0:
		l.failf("link %d got a message without credit", l.handle)
	case isBefore(id, l.nextArrival):
		l.failf("got the delivery-id %d, want at least %d", id, l.nextArrival)
	case first[transferSettled].IsTrue() != l.presettled:
		l.failf("link %d got a message against its snd-settle-mode", l.handle)
	}
	l.count++
	l.nextArrival = id + 1
	l.partial = &arrival{id: id}
}

// take empties the inbox.
func (l *link) take() []*arrival {
	taken := l.inbox
	l.inbox = nil
	return taken
}

func (m *arrival) isRedelivered() bool { return !element(m.Header, headerFirstAcquirer).IsTrue() }

// settle sends an outcome for deliveries with consecutive ids.
func (s *session) settle(outcome described, run ...*arrival) {
	s.perform(wire.Disposition, true, run[0].id, run[len(run)-1].id, true, outcome)
}

// propose is like settle, but leaves it to the broker to settle.
func (s *session) propose(outcome described, run ...*arrival) {
	for _, m := range run {
		s.settling[m.id] = m
	}
	s.perform(wire.Disposition, true, run[0].id, run[len(run)-1].id, false, outcome)
}

func (s *session) handleSettlement(id uint32) {
	m := s.settling[id]
	if m == nil {
		s.failf("the broker settles the delivery %d, which doesn't wait for that", id)
		return
	}
	delete(s.settling, id)
	if m.onSettled != nil {
		m.onSettled()
	}
}

func (s *session) awaitSettlements() {
	s.await("the broker to settle", func() bool { return len(s.settling) == 0 })
}
