package leaders

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestABrokerWatchesOnlyItsLeadersOnceAllKnowQuietPairs(t *testing.T) {
	all := []string{"b1", "b2", "b3", "b4"}
	b := newBroker(t, "b1", all...)
	expect := func(when string, want ...string) {
		t.Helper()
		if got, enabled := b.Watched(); !slices.Equal(got, want) || enabled != (want != nil) {
			t.Errorf("%s: Watched() = %v, %v; want %v", when, got, enabled, want)
		}
	}
	e := &election{}
	b.byGroup.Put(entry.Topology, e)
	for i, name := range all {
		b.Peers.Up(name, uint64(i+1))
		b.Peers.SetLevel(name, topology.LowestLevel, 1)
	}
	b.formatLevel = topology.LowestLevel - 1
	expect("during an upgrade")
	b.formatLevel = topology.LowestLevel
	expect("without a leader", all...)
	e.followed.Store("b2")
	expect("with a leader", "b2")
	b.Peers.SetLevel("b4", topology.LowestLevel-1, 1)
	expect("beside an older release", all...)
}
