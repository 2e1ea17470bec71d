package peers

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// Regression: at the end of a switch, a move didn't wait for the former site. A publish from there reached the queue's
// old group after it had dropped the queue, and was confirmed.
func TestAMoveWaitsForAStandbyThatStillServes(t *testing.T) {
	b := startNetwork(t, "b1", "b2")["b1"]
	b.meet("b2")
	b.applied.Set("b1", 9, 9, PhaseServes)
	b.applied.Set("b2", 5, 5, PhaseServes)
	members := *b.layout.Members()
	members.Version++
	members.Brokers = slices.Clone(members.Brokers)
	members.Brokers[1].State = memberlist.Standby
	b.layout.Update(&members)

	expect := func(when string, want ...string) {
		t.Helper()
		if got := b.applied.Unflushed(9); !slices.Equal(got, want) {
			t.Errorf("%s, a move waits for %q, want %q", when, got, want)
		}
	}
	expect("while the standby serves", "b2")
	b.applied.PeerDown("b2")
	expect("after it has stopped")
	b.applied.Set("b2", 5, 5, PhaseStarts)
	expect("after its start as a standby")
}
