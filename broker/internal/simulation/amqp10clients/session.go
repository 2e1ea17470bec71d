package amqp10clients

import (
	"math"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// wideWindow never stops the broker.
const wideWindow = 2048

// session is a client's session. All ids wrap around.
type session struct {
	*connection
	channel uint16
	links   map[uint32]*link

	begun, ending, ended bool // the broker's begin has come; the client has sent end; the broker's end has come

	nextOutgoing, outgoingLimit uint32 // the ids of the client's next transfer, and of the first beyond the broker's window
	nextDelivery                uint32
	awaited                     map[uint32]*outgoing // the whole messages without an outcome, by delivery-id

	window                      uint32 // what the client announces
	nextIncoming, incomingLimit uint32
	nextArrival                 uint32              // the lowest delivery-id that the broker may still use
	settling                    map[uint32]*arrival // the deliveries that the broker must settle, by delivery-id
}

// anyWindow returns a window that is often small enough to close within a message.
func anyWindow(a *stage.Actor) uint32 { return stage.Pick(a, []uint32{1, 3, 20, wideWindow}) }

// begin begins a session on the lowest free channel. Its ids wrap around soon.
func (c *connection) begin(window uint32) *session {
	s := &session{
		connection: c, window: window,
		links: map[uint32]*link{}, awaited: map[uint32]*outgoing{}, settling: map[uint32]*arrival{},
	}
	s.nextOutgoing = math.MaxUint32 - uint32(c.IntN(100))
	s.nextDelivery = s.nextOutgoing
	s.outgoingLimit = s.nextOutgoing
	for c.sessions[s.channel] != nil {
		s.channel++
	}
	c.sessions[s.channel] = s
	s.perform(wire.Begin, nil, s.nextOutgoing, window, uint32(math.MaxInt32))
	c.await("begin", func() bool { return s.begun })
	return s
}

// perform queues a frame without a payload.
func (s *session) perform(performative uint64, values ...any) {
	if !s.ending {
		s.write(wire.FrameAMQP, s.channel, composite(performative, values...), nil)
	}
}

// flow announces the window. The given fields concern a link.
func (s *session) flow(ofLink ...any) {
	s.incomingLimit = s.nextIncoming + s.window
	s.perform(wire.Flow, append(list{s.nextIncoming, s.window, s.nextOutgoing, uint32(math.MaxInt32)}, ofLink...)...)
}

// end ends the session in order.
func (s *session) end() {
	s.perform(wire.End)
	s.ending = true
	s.await("end", func() bool { return s.ended })
}

func (s *session) handle(f *wire.Frame) {
	if s.begun == (f.Descriptor == wire.Begin) {
		s.failf("got the performative %#x on channel %d; begin must come first, and once", f.Descriptor, s.channel)
		return
	}
	switch f.Descriptor {
	case wire.Begin:
		s.begun = true
		s.nextIncoming = f.Fields[beginNextOutgoingID].Or(0)
		s.incomingLimit = s.nextIncoming + s.window
		s.outgoingLimit += f.Fields[beginIncomingWindow].Or(0)
	case wire.End:
		s.judgeEnd(wire.End, f.Fields[0], s.ending)
		s.perform(wire.End)
		s.ending = true
		s.ended = true
		delete(s.sessions, s.channel)
	case wire.Flow:
		s.handleFlow(f)
	case wire.Disposition:
		s.handleDisposition(&f.Fields)
	case wire.Transfer:
		s.countTransfer()
		s.pass(f, transferHandle, (*link).handleTransfer)
	case wire.Attach:
		s.pass(f, attachHandle, (*link).handleAttach)
	case wire.Detach:
		s.pass(f, detachHandle, (*link).handleDetach)
	default:
		s.failf("got the performative %#x", f.Descriptor)
	}
}

// pass gives a frame to the link whose handle it has at the position. The broker uses the client's handles.
func (s *session) pass(f *wire.Frame, position int, handle func(*link, *wire.Frame)) {
	l := s.links[f.Fields[position].Or(math.MaxUint32)]
	if l == nil || l.attached == (f.Descriptor == wire.Attach) {
		s.failf("got the performative %#x for the handle %d, which doesn't expect it", f.Descriptor, f.Fields[position].Uint())
		return
	}
	handle(l, f)
}

func (s *session) countTransfer() {
	if s.nextIncoming == s.incomingLimit {
		s.failf("got a transfer beyond the session's window of %d", s.window)
	}
	s.nextIncoming++
	if s.incomingLimit-s.nextIncoming <= s.window/2 {
		s.flow()
	}
}

func (s *session) handleFlow(f *wire.Frame) {
	if next := f.Fields[flowNextOutgoingID].Or(0); next != s.nextIncoming {
		s.failf("a flow has the next-outgoing-id %d, want %d", next, s.nextIncoming)
	}
	s.outgoingLimit = f.Fields[flowNextIncomingID].Or(0) + f.Fields[flowIncomingWindow].Or(0)
	if f.Fields[flowHandle].Kind != wire.Null {
		s.pass(f, flowHandle, (*link).handleFlow)
	}
}

func (s *session) handleDisposition(f *wire.Fields) {
	first := f[dispositionFirst].Or(0)
	last := f[dispositionLast].Or(first)
	if !f[dispositionSettled].IsTrue() {
		s.failf("the disposition of %d to %d is not settled", first, last)
	}
	for id := first; !s.over; id++ {
		if f[dispositionIsReceiver].IsTrue() {
			s.handleOutcome(id, f[dispositionState])
		} else {
			s.handleSettlement(id)
		}
		if id == last {
			return
		}
	}
}

// isBefore compares two numbers that wrap around.
func isBefore(a, b uint32) bool { return int32(b-a) > 0 }
