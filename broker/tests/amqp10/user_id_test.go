package amqp10

import (
	"slices"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// described gives an encoded value a descriptor that no client knows.
func described(value []byte) []byte {
	return append(wire.AppendSymbol([]byte{0}, "com.example:any"), value...)
}

func TestNoEncodingHidesAUserIDFromItsCheck(t *testing.T) {
	b, old, _ := start(t)
	from := func(user []byte) []byte {
		return slices.Concat(wire.NewComposite(nil, wire.SectionProperties).Null(1).Encoded(user).End(), data("sent"))
	}
	admin := wire.AppendBinary(nil, []byte("admin"))
	list, first := wire.BeginCompound(nil)
	s := dialRaw(t, b).begin(0, wide)
	for _, user := range [][]byte{admin, wire.AppendString(nil, "admin"), described(admin), described(described(admin))} {
		l, _ := s.sender("/queues/q", unsettled)
		s.transfer(l, 0, from(user))
		s.expectError(wire.Detach, "unauthorized-access")
	}
	l, _ := s.sender("/queues/q", unsettled)
	for _, user := range [][]byte{
		wire.EndList(wire.AppendString(list, "admin"), first, 1), wire.AppendUint(nil, 1000), wire.AppendString(nil, strings.Repeat("a", 256)),
	} {
		s.transfer(l, 0, from(user))
		s.expectOutcomes(s.next-1, 1, wire.Rejected)
	}
	old.ExpectEmpty("q")
	s.transfer(l, 0, from(described(wire.AppendBinary(nil, []byte("guest")))))
	s.expectOutcomes(s.next-1, 1, wire.Accepted)
	if got := bt.Next(t, old.Subscribe("q")).UserId; got != "guest" {
		t.Errorf("the user_id is %q, want guest", got)
	}
}
