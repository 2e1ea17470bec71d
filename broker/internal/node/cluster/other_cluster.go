package cluster

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// refuseOtherCluster compares the member list in a MsgWiped with this broker's, and reports whether the
// sender belongs to another cluster. The sender then counts as wiped. So it gets a MsgWiped in return,
// and comes to the same result.
//
// A cluster gets its id once all founders have met. Until then, its id counts as 0.
func (c *Cluster) refuseOtherCluster(name string, members *topology.Members) bool {
	own, other := c.Layout.Members().Cluster, uint64(0)
	if members != nil {
		other = members.Cluster
	}
	if own == other || !c.hasEntries(entry.Topology) {
		return false
	}
	if c.peers.markForeign(name) {
		c.Logger.Error("a listed broker belongs to another cluster: choose the cluster to keep, and empty the data directories of the other",
			"broker", name, "its cluster", fmt.Sprintf("%016x", other), "this cluster", fmt.Sprintf("%016x", own))
		c.ApplyAlarms()
	}
	return true
}

// markForeign stops trusting a connected broker, and reports whether the mark is new.
func (p *peers) markForeign(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.mu.byName[name]
	if peer == nil || peer.state == peerAway || peer.isForeign {
		return false
	}
	peer.state, peer.isForeign, peer.level = peerWiped, true, 0
	return true
}
