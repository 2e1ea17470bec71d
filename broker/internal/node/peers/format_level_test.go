package peers

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestABrokerThatIsKeptOutRaisesNoFormatLevel(t *testing.T) {
	b := startNetwork(t, "a", "b", "c")["a"]
	b.meet("b", "c")
	b.peers.SetLevel("b", topology.FormatLevel, 1)
	b.peers.Down("c")

	const empty = 99 // the incarnation of a new data directory
	b.peers.Up("c", empty)
	b.peers.SetLevel("c", topology.FormatLevel, 1)
	if level := b.peers.FormatLevel(); level != 0 {
		t.Errorf("the cluster may rise to level %d, want none while the data of c may return with an older release", level)
	}
	b.peers.Admit(replicate.Members{Voters: []uint64{empty}})
	if level := b.peers.FormatLevel(); level != topology.FormatLevel {
		t.Errorf("after the replacement, the cluster may rise to level %d, want %d", level, topology.FormatLevel)
	}
}
