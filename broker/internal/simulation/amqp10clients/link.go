package amqp10clients

import (
	"fmt"
	"maps"

	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// link is a client's sender or receiver.
type link struct {
	*session
	handle     uint32
	receives   bool
	presettled bool
	terminus   wire.Fields // the broker's end, from its attach
	accepted   bool        // that attach has the terminus; otherwise an error follows it

	attached, detaching, detached bool // the broker's attach has come; the client has sent detach; the broker's has come

	count, limit uint32 // the delivery-count, and the count at which the credit ends
	asked        bool   // a receiver waits for the answer to a drain or an echo
	draining     bool

	outbox  []*outgoing // the messages that are not written in whole
	partial *arrival    // the message whose last frame has not come
	inbox   []*arrival
}

func address(to string) fields { return fields{terminusAddress: to} }

// sender attaches a link on which the client sends. The unusual fields of attach may be nil.
func (s *session) sender(target, unusual fields) *link {
	attach := fields{attachIsReceiver: false, attachTarget: section(wire.Target, target), attachInitialCount: uint32(0)}
	maps.Copy(attach, unusual)
	return s.attach(attach)
}

// receiver attaches a link without credit. The unusual fields of attach may be nil.
func (s *session) receiver(source, unusual fields) *link {
	attach := fields{attachIsReceiver: true, attachSource: section(wire.Source, source)}
	maps.Copy(attach, unusual)
	return s.attach(attach)
}

// attach uses the lowest free handle, so the broker sees handles and names again.
func (s *session) attach(given fields) *link {
	l := &link{session: s, receives: given[attachIsReceiver] == true, presettled: given[attachSndSettleMode] == modeSettled}
	for s.links[l.handle] != nil {
		l.handle++
	}
	s.links[l.handle] = l
	attach := fields{attachName: fmt.Sprintf("link-%d-%d", s.channel, l.handle), attachHandle: l.handle, attachSndSettleMode: modeUnsettled}
	maps.Copy(attach, given)
	s.write(wire.FrameAMQP, s.channel, section(wire.Attach, attach), nil)
	s.await("attach", func() bool { return l.accepted || l.detached || s.ended })
	return l
}

func (l *link) handleAttach(f *wire.Frame) {
	l.attached = true
	terminus := f.Fields[attachTarget]
	if l.receives {
		terminus = f.Fields[attachSource]
		l.count = f.Fields[attachInitialCount].Or(0)
		l.limit = l.count
	}
	l.accepted = terminus.Composite(&l.terminus) != 0
	if f.Fields[attachIsReceiver].IsTrue() == l.receives {
		l.failf("the broker has attached link %d in the client's role", l.handle)
	}
}

// detach ends the link in order.
func (l *link) detach() {
	l.sendDetach()
	l.await("detach", func() bool { return l.detached })
}

func (l *link) sendDetach() {
	if !l.detaching {
		l.perform(wire.Detach, l.handle, true)
	}
	l.detaching = true
}

func (l *link) handleDetach(f *wire.Frame) {
	l.judgeEnd(wire.Detach, f.Fields[detachError], l.detaching)
	l.sendDetach()
	l.detached = true
	delete(l.links, l.handle)
}

// credit returns how many more messages the link's sender may begin.
func (l *link) credit() uint32 { return uint32(max(int32(l.limit-l.count), 0)) }

// grant adds credit.
func (l *link) grant(n uint32) {
	l.limit += n
	l.flow(l.handle, l.count, l.credit())
}

// topUp renews the credit once half of it is used.
func (l *link) topUp(prefetch uint32) {
	if l.credit() <= prefetch/2 {
		l.grant(prefetch - l.credit())
	}
}

// drain adds credit, and waits until the broker has used it or given it up.
func (l *link) drain(n uint32) bool {
	l.limit += n
	l.draining = true
	l.flow(l.handle, l.count, l.credit(), nil, true)
	return l.awaitFlow("the end of a drain")
}

// stop takes the credit back, and waits until the messages in flight have come (section 2.6.10).
func (l *link) stop() {
	l.flow(l.handle, l.count, uint32(0), nil, false, true)
	l.awaitFlow("an echo")
}

func (l *link) awaitFlow(what string) bool {
	if l.over {
		return false
	}
	l.asked = true
	request := l.socket.Record.Asks()
	answered := l.await(what, func() bool { return !l.asked })
	if answered {
		request.Answered()
	}
	return answered
}

func (l *link) handleFlow(f *wire.Frame) {
	count, credit := f.Fields[flowDeliveryCount].Or(0), f.Fields[flowLinkCredit].Or(0)
	if !l.receives {
		l.limit = count + credit
		return
	}
	if f.Fields[flowProperties].Lookup("rabbitmq:active").Kind != wire.Null { // This flow answers nothing.
		if count != l.count || l.partial != nil {
			l.failf("link %d learns its activity with the count %d, want %d, and between two messages", l.handle, count, l.count)
		}
		return
	}
	want := l.count
	if l.draining {
		want = l.limit
	}
	switch {
	case !l.asked:
		l.failf("link %d got a flow that it has not asked for", l.handle)
	case l.partial != nil:
		l.failf("link %d got its flow in the middle of a message", l.handle)
	case count != want || credit != 0 || f.Fields[flowDrain].IsTrue() != l.draining:
		l.failf("link %d got a flow with the count %d and the credit %d, want %d and 0, and drain %t",
			l.handle, count, credit, want, l.draining)
	}
	l.count = count
	l.limit = count
	l.asked = false
	l.draining = false
}
