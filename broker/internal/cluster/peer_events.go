package cluster

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// What the backbone tells of the other brokers and of the links to them. With messages.go this
// implements backbone.Handler.

// PeerUp says that a broker can be reached.
func (c *Cluster) PeerUp(name string, incarnation uint64) {
	c.starting.Wait()
	trusted, known := c.peers.up(name, incarnation)
	switch {
	case trusted:
		c.welcome(name)
	case known == 0:
		// This one has lost its own data: only the topology says whether the other was let in.
		c.Logger.Info("a broker that has replaced another takes part here once this one knows the members", "broker", name)
	default:
		c.Logger.Error("a broker has come back without its data: it can't take part, since it has forgotten what it promised",
			"broker", name, "was", known, "is", incarnation, "to let it in", "mirrormq replace "+name)
	}
}

// welcome tells a broker that takes part from now on what is known here, and all parts of this
// broker that it is there.
func (c *Cluster) welcome(name string) {
	c.shareIncarnations(name)
	c.announceStatus(name)
	c.ApplyAlarms()
	c.OnPeerUp()
	now := time.Now()
	for _, e := range c.elections.All() {
		e.loop.CallUrgent(func() {
			e.loop.Rouse()
			e.elector.PeerUp(now, name)
		})
	}
	if w := c.Gateways.Get(c.Layout.VolatileGroup(name)); w != nil { // The broker leads its in-memory queues.
		w.SetLeader(name, 1)
		w.LinkRestored(name)
	}
}

// PeerDown says that a broker can't be reached. What its consumers held is given to others, and
// the groups that it led elect other leaders.
func (c *Cluster) PeerDown(name string) {
	c.starting.Wait()
	c.peers.down(name)
	if c.allLinksBroke() {
		c.Pause.Assume()
	}
	c.statuses.setAlarm(name, "")
	c.statuses.setUses(name, nil)
	c.mu.Lock()
	delete(c.mu.mismatches, name)
	delete(c.mu.refusals, name) // The gateways of its next process miss nothing.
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
		c.suspendSessions(name) // Another broker will lead, and its clients keep what they have.
	} else {
		for _, t := range c.Servers.All() {
			t.OnLoop(func() { t.BrokerLost(name) })
		}
	}
	for _, w := range c.Gateways.All() {
		w.LinkBroken(name)
	}
	c.links.Get(name).clear()
	c.bodies.LinkBroken(name)
	c.OnPeerDown(name)
}

// linksBreakWithin is how far apart links may break and still count as broken at once. The first
// may be back before the last one breaks.
const linksBreakWithin = time.Second

// allLinksBroke reports whether no link to another broker has lasted through the last moment. A
// paused virtual machine sees nothing else of its pause.
func (c *Cluster) allLinksBroke() bool {
	return !slices.ContainsFunc(c.others(), func(name string) bool {
		return time.Since(c.peers.get(name).since) > linksBreakWithin
	})
}

// LinkReset says that messages from a broker are missing.
func (c *Cluster) LinkReset(class backbone.Class, from string) {
	c.starting.Wait()
	switch class {
	case backbone.Gateway:
		c.suspendSessions(from)
		c.bodies.LinkBroken(from)
		c.resumeGateways(from)
	case backbone.Transfer:
		c.transfers.LinkBroken(from)
	}
}

// LinkBroken says that what was sent to a broker may be lost.
func (c *Cluster) LinkBroken(class backbone.Class, to string) {
	c.starting.Wait()
	switch class {
	case backbone.Replication:
		for _, e := range c.elections.All() {
			e.reportUnreachable(to)
		}
	case backbone.Transfer:
		c.transfers.LinkBroken(to)
	case backbone.Gateway:
		c.suspendSessions(to)
		c.bodies.LinkBroken(to)
		for _, w := range c.Gateways.All() {
			w.LinkBroken(to)
		}
		c.links.Get(to).clear()
		c.backbone.Reopen(class, to)
		c.resumeGateways(to)
	}
}

// LinkWritable says that a link has room again.
func (c *Cluster) LinkWritable(class backbone.Class, to string) {
	c.starting.Wait()
	switch class {
	case backbone.Transfer:
		c.transfers.Writable(to)
	case backbone.Gateway:
		if !c.links.Get(to).drain(c.backbone, to) {
			return
		}
		for _, w := range c.Gateways.All() {
			w.Writable(to)
		}
	}
}

// suspendSessions has the groups here deliver nothing to a broker's gateways until they
// resume.
func (c *Cluster) suspendSessions(name string) {
	for _, t := range c.Servers.All() {
		t.OnLoop(func() { t.LinkBroken(name) })
	}
}

// resumeGateways has this broker's gateways tell a broker again what they have of the groups
// that it leads.
func (c *Cluster) resumeGateways(name string) {
	c.announceStatus(name)
	c.OnPeerUp()
	for _, w := range c.Gateways.All() {
		w.LinkBroken(name)
		w.LinkRestored(name)
	}
}
