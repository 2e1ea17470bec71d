package cluster

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// This file handles the backbone's events about peers and lanes. Together with messages.go it
// implements backbone.Handler.

// PeerUp is called when a broker becomes reachable.
func (c *Cluster) PeerUp(name string, incarnation uint64) {
	c.starting.Wait()
	defer c.changed.Notify()
	trusted, known := c.peers.up(name, incarnation)
	switch {
	case trusted:
		c.welcome(name)
		c.founding.wake()
	case known == 0:
		// This broker has lost its own data, so it needs the topology to tell whether the peer was admitted.
		c.Logger.Info("a replacement broker has connected: it will be trusted once this broker has received the member list", "broker", name)
	case c.Layout.IsStandby(name):
		c.Logger.Error("a standby has come back without its data: start it empty, with --standby --join", "broker", name)
	default:
		c.Logger.Error("a broker has come back without its data: it can't take part, since it has lost its votes and acks",
			"broker", name, "old incarnation", known, "new incarnation", incarnation, "to let it in", "mirrormq replace "+name)
	}
}

// welcome sends this broker's state to a newly trusted broker, and notifies the local components.
func (c *Cluster) welcome(name string) {
	defer c.changed.Notify()
	c.shareIncarnations(name)
	c.announceStatus(name)
	c.ApplyAlarms()
	c.Broker.OnPeerUp()
	now := time.Now()
	for _, e := range c.elections.All() {
		e.loop.CallUrgent(func() {
			e.loop.Rouse()
			e.elector.PeerUp(now, name)
		})
	}
	if w := c.Gateways.Get(c.Layout.VolatileGroup(name)); w != nil { // The peer leads its own in-memory queues.
		w.SetLeader(name, 1)
		w.LaneRestored(name)
	}
}

// PeerDown is called when a broker becomes unreachable. Its consumers' unacked deliveries are
// requeued, and the groups that it led elect new leaders.
func (c *Cluster) PeerDown(name string) {
	c.starting.Wait()
	defer c.room.Notify()
	defer c.changed.Notify()
	c.peers.down(name)
	if !c.Layout.IsStandby(name) && !c.Layout.StandsBy() && c.allLanesBroke() {
		c.Pause.Assume()
	}
	c.statuses.setAlarm(name, "")
	c.statuses.setUses(name, nil)
	c.mu.Lock()
	delete(c.mu.mismatches, name)
	delete(c.mu.refusals, name) // The peer's gateways start afresh after a restart.
	c.mu.Unlock()
	c.applied.peerLost(name)
	c.ApplyAlarms()
	now := time.Now()
	for _, e := range c.elections.All() {
		e.loop.CallUrgent(func() {
			e.loop.Rouse()
			e.elector.PeerDown(now, name)
			e.node.PeerDown(e.voterID(name))
		})
	}
	if c.Lives(name) {
		c.suspendSessions(name) // The peer is alive: leadership will be transferred, and its clients keep their deliveries.
	} else {
		for _, t := range c.Servers.All() {
			t.OnLoop(func() { t.BrokerLost(name) })
		}
	}
	for _, w := range c.Gateways.All() {
		w.LaneBroken(name)
	}
	c.links.Get(name).clear()
	c.failRequests(name)
	c.Broker.OnPeerDown(name)
}

// lanesBreakWithin is the longest time between two lane failures that count as simultaneous. The
// failures count as simultaneous even if the first lane recovers before the last one breaks.
const lanesBreakWithin = time.Second

// allLanesBroke reports whether every lane to another broker was down at some time in the last
// second (lanesBreakWithin). For a broker in a virtual machine that was paused and resumed, this is
// the only sign of the pause.
func (c *Cluster) allLanesBroke() bool {
	return !slices.ContainsFunc(c.others(), func(name string) bool {
		return time.Since(c.peers.get(name).since) > lanesBreakWithin
	})
}

// LaneReset is called when messages from a broker were lost.
func (c *Cluster) LaneReset(class backbone.Class, from string) {
	c.starting.Wait()
	switch class {
	case backbone.Gateway:
		c.suspendSessions(from)
		c.failRequests(from)
		c.resumeGateways(from)
	case backbone.Transfer:
		c.transfers.LaneBroken(from)
	}
}

// LaneBroken is called when messages to a broker may have been lost.
func (c *Cluster) LaneBroken(class backbone.Class, to string) {
	c.starting.Wait()
	defer c.room.Notify()
	switch class {
	case backbone.Replication:
		for _, e := range c.elections.All() {
			e.reportUnreachable(to)
		}
	case backbone.Transfer:
		c.transfers.LaneBroken(to)
	case backbone.Gateway:
		c.suspendSessions(to)
		c.failRequests(to)
		for _, w := range c.Gateways.All() {
			w.LaneBroken(to)
		}
		c.links.Get(to).clear()
		c.backbone().Reopen(class, to)
		c.resumeGateways(to)
	}
}

// LaneWritable is called when a lane has room again.
func (c *Cluster) LaneWritable(class backbone.Class, to string) {
	c.starting.Wait()
	defer c.room.Notify()
	switch class {
	case backbone.Transfer:
		c.transfers.Writable(to)
	case backbone.Gateway:
		if !c.links.Get(to).drain(c.backbone(), to) {
			return
		}
		for _, w := range c.Gateways.All() {
			w.Writable(to)
		}
	}
}

// failRequests ends the requests from and to a broker that belong to no session.
func (c *Cluster) failRequests(name string) {
	c.bodies.LaneBroken(name)
	c.asker.LaneBroken(name)
}

// suspendSessions stops deliveries from local groups to the named broker's gateways, until those
// gateways resume their sessions.
func (c *Cluster) suspendSessions(name string) {
	for _, t := range c.Servers.All() {
		t.OnLoop(func() { t.LaneBroken(name) })
	}
}

// resumeGateways makes the local gateways resend their state for the groups that the named broker
// leads.
func (c *Cluster) resumeGateways(name string) {
	c.announceStatus(name)
	c.Broker.OnPeerUp()
	for _, w := range c.Gateways.All() {
		w.LaneBroken(name)
		w.LaneRestored(name)
	}
}
