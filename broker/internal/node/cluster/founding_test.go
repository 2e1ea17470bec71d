package cluster

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAFounderWaitsForEachListedBroker(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b2 := n["b1"], n["b2"]
	b1.Founding.Begin()
	b1.meet("b2")
	b2.meet("b1")
	b2.Applied.Announce(0, 0, peers.PhaseStarts)
	if a := b1.Peers.Acceptance(); !slices.Equal(a.Agreed, []string{"b2"}) || !slices.Equal(a.Missing, []string{"b3"}) {
		t.Errorf("the acceptance is %+v, want b2 agreed and b3 missing", a)
	}
	testsupport.Must(t, b1.Founding.End())
	if b1.Founding.IsActive() {
		t.Error("b1 is still founding after End, want it to vote")
	}
}
