package cluster

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const otherClusterText = "a listed broker belongs to another cluster: choose the cluster to keep, and empty the data directories of the other"

// refuseOtherCluster compares the member list in a MsgWiped with this broker's, and reports whether the
// sender belongs to another cluster. The sender then counts as wiped. So it gets a MsgWiped in return,
// and comes to the same result.
//
// A cluster gets its id with its first member list. Until then, its id counts as 0.
func (c *Cluster) refuseOtherCluster(name string, members *topology.Members) bool {
	own, other := c.Layout.Members().Cluster, uint64(0)
	if members != nil {
		other = members.Cluster
	}
	if own == other || !c.hasEntries(entry.Topology) {
		return false
	}
	if c.peers.markForeign(name) {
		c.Logger.Error(otherClusterText,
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

// HasMet reports whether this broker knows another one's data directory, also from an earlier run.
func (c *Cluster) HasMet(name string) bool { return c.peers.knownIncarnations()[name] != 0 }

// NoteOtherFounders records whether an absent broker runs in a cluster with other founders. That only informs
// operators: the broker still counts as away.
func (c *Cluster) NoteOtherFounders(name string, has bool) {
	if c.peers.markOtherFounders(name, has) {
		c.Logger.Error(otherClusterText, "broker", name)
	}
}

// markOtherFounders sets or clears the mark, and reports whether it is newly set.
func (p *peers) markOtherFounders(name string, has bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.mu.byName[name]
	if peer == nil || peer.state != peerAway || peer.hasOtherFounders == has {
		return false
	}
	peer.hasOtherFounders = has
	return has
}
