package backbone

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// A window that a reset widens would not bound the receiver's memory. One that it narrows would close for good.
func TestABacklogTakesItsPartOfTheWindowAcrossResetsUntilItIsConsumed(t *testing.T) {
	t.Parallel()
	const size = 1000
	c := newCluster(t, 2, nil)
	c.startAll(func(r *recorder) { r.take = false })
	b1, b2 := c.live["b1"], c.live["b2"]
	for range 3 {
		testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2"}, make([]byte, size)))
	}
	b2.awaitCount(t, "message", "b1", 3)
	out := b1.b.conns[Gateway].out
	for _, step := range []struct {
		consumed int   // bytes
		left     int64 // messages
	}{{0, 3}, {size + size/2, 2}, {size / 2, 1}, {size, 0}} {
		b2.b.Consumed(Gateway, "b1", step.consumed)
		out.lostAll("the test resets the link")
		b1.awaitOpen(t, Gateway, "b2")
		got := out.status(b1.b.roster().numbers["b2"]).Waiting
		if want := step.left * (size + messageCost); got != want {
			t.Fatalf("%d unconsumed messages take %d bytes of the window after a reset, want %d", step.left, got, want)
		}
	}
}
