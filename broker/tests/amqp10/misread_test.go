package amqp10

import (
	"slices"
	"testing"

	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// inTransaction returns the state of section 4.5.5, with the outcome accepted.
func inTransaction() []byte {
	const transactionalState = 0x34
	return wire.NewComposite(nil, transactionalState).Binary([]byte("t")).Encoded(wire.NewComposite(nil, wire.Accepted).End()).End()
}

func TestATransferThatIsTransactionalOrResumedIsRefused(t *testing.T) {
	b, old, _ := start(t)
	s := dialRaw(t, b).begin(0, wide)
	for _, state := range [][]byte{inTransaction(), nil} {
		l, _ := s.sender("/queues/q", unsettled)
		transfer := s.frame(wire.Transfer).Uint(l).Uint(s.next).Binary([]byte{1}).Null(4).Encoded(state).Bool(state == nil)
		s.write(wire.EndFrame(append(transfer.End(), data("sent")...), 0))
		s.next++
		s.expectError(wire.Detach, "not-implemented")
	}
	old.ExpectEmpty("q")
}

func TestAnUnknownOutcomeEndsTheSession(t *testing.T) {
	b, old, c := start(t)
	c.send("/queues/q", message("kept"))
	s := dialRaw(t, b).begin(0, wide)
	s.credit(s.receiver("/queues/q", unsettled), 0, 1, 0)
	s.expectMessage("kept")
	s.write(s.frame(wire.Disposition).Bool(true).Uint(0).Null(1).Bool(true).Encoded(inTransaction()).EndFrame())
	s.expectError(wire.End, "not-implemented")
	old.ExpectQueue("q", "kept")
}

func TestAnAddressOrASubjectThatIsNoTextIsRefused(t *testing.T) {
	b, _, _ := start(t)
	s := dialRaw(t, b).begin(0, wide)
	l, _ := s.sender("/exchange/amq.fanout", unsettled)
	properties := wire.NewComposite(nil, wire.SectionProperties).Null(3).Encoded(described(wire.AppendString(nil, "key"))).End()
	s.transfer(l, 0, slices.Concat(properties, data("sent")))
	s.expectOutcomes(0, 1, wire.Rejected)

	address := described(wire.AppendString(nil, "q"))
	s.attachSource(wire.NewComposite(nil, wire.Source).Encoded(address).End())
	s.expectError(wire.Detach, "invalid-field")
	target := wire.NewComposite(nil, wire.Target).Encoded(address).End()
	s.write(s.frame(wire.Attach).Text("link").Uint(s.handles).Bool(false).Null(3).Encoded(target).EndFrame())
	s.expect(wire.Attach)
	s.expectError(wire.Detach, "invalid-field")
}

// A browser of Qpid JMS asks for copies, and would empty the queue.
func TestOnlyAStreamCanBeBrowsed(t *testing.T) {
	b, old, _ := start(t)
	old.Declare("s", stream)
	copies := func(address string) wire.Builder {
		return wire.NewComposite(nil, wire.Source).Text(address).Null(5).Symbol("copy")
	}
	s := dialRaw(t, b).begin(0, wide)
	s.attachSource(copies("/queues/s").End())
	s.attachSource(copies("/topic/t").End())
	s.attachSource(copies("q").Null(3).Symbols("topic").End())
	s.sync()
	s.attachSource(copies("/queues/q").End())
	s.expectError(wire.Detach, "not-implemented")
}
