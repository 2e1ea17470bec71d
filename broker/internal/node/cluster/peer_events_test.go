package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
)

// While a virtual machine is paused, the broker in it sees no time pass. Afterwards the broker only
// finds that all peers have disconnected.
func TestLanesThatAllBreakAtOnceCountAsAPause(t *testing.T) {
	for name, c := range map[string]struct {
		between time.Duration
		want    uint32
	}{"links break at the same time": {0, 1}, "links break one after the other": {2 * peers.LanesBreakWithin, 0}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startNetwork(t, "b1", "b2", "b3")
				b := n["b1"]
				b.meet("b2", "b3")
				n.tick(2 * peers.LanesBreakWithin)
				b.PeerDown("b2")
				b.meet("b2")
				n.tick(c.between)
				b.PeerDown("b3")
				if got := b.Pause.Epoch(); got != c.want {
					t.Errorf("the broker counted %d pauses, want %d", got, c.want)
				}
			})
		})
	}
}

func TestTicksCarryTheReportsOfABrokenRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		n["b1"].meet("b2", "b3")
		n["b2"].meet("b1")
		n["b3"].meet("b1")
		n.tick(3 * time.Second)
		if !n["b2"].Routes.Lives("b3") {
			t.Error("b2 considers b3 dead, want it to hear from b1 that b3 is alive")
		}
	})
}
