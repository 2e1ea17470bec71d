package cluster

import (
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/replicate"
)

// This file handles the backbone's events about peers and lanes. Together with messages.go it
// implements backbone.Handler. A "replacement" is a broker that has lost its data, and has restarted with a new raft
// id.
//
// Each callback first waits for c.starting, because the backbone may call before Cluster.Start has returned.
//
// A lane of the class Gateway serves two roles of this broker. Its gateways (c.Gateways) use the groups that the peer
// leads, and its servers (c.Servers) serve the peer's gateways in the groups that this broker leads. A loss in either
// direction may have hit both roles. So LaneReset (incoming) and LaneBroken (outgoing) take the same three steps:
//
//  1. suspendSessions: the servers stop delivering to the peer, until its gateways have resumed their sessions.
//  2. failRequests: the requests outside of sessions fail, because their answers may never come.
//  3. resumeGateways: this broker's gateways send their state to the peer again.

// PeerUp is called when a broker becomes reachable. A peer may take part only if it is "trusted". That depends on its
// incarnation, the id of its data directory, and on the incarnation that this broker has on record for the name:
//
//	on record     the peer               outcome
//	the same      has kept its data      trusted
//	none          is no replacement      trusted, and recorded: this is the first contact
//	none          is a replacement       not trusted until the member list shows it: see admitReplacements
//	another one   has lost its data      not trusted; the log line tells the operator what to do
//
// The third case occurs if this broker has lost its own data too. It must then learn from the topology whether an
// operator has admitted the peer.
func (c *Cluster) PeerUp(name string, incarnation uint64) {
	c.starting.Wait()
	defer c.Peers.NoteChange()
	trusted, expected := c.Peers.Up(name, incarnation)
	switch {
	case trusted:
		c.welcome(name)
		c.Founding.wake() // If this broker waits to found a cluster, it has just accepted another founder.
	case c.Peers.IsAbandoned(name):
		c.Logger.Warn("a broker has come back with data that a recovery has given up, and is told to stop", "broker", name)
	case expected == 0: // The peer is a replacement, and has no incarnation on record.
		c.Logger.Info("a replacement broker has connected: it will be trusted once this broker has received the member list", "broker", name)
	case c.Layout.IsStandby(name):
		c.Logger.Error("a standby has come back without its data: start it empty, with --standby --join", "broker", name)
	default:
		c.Logger.Error("a broker has come back without its data: it can't take part, since it has lost its votes and acks",
			"broker", name, "old incarnation", expected, "new incarnation", incarnation, "to let it in", "mirrormq replace "+name,
			"if a group has lost its majority", "mirrormq recover")
	}
}

// welcome sends this broker's state to a newly trusted broker, and notifies the local components.
func (c *Cluster) welcome(name string) {
	defer c.Peers.NoteChange()
	c.Replacements.shareIncarnations(name)
	c.Statuses.Announce(name)
	c.Statuses.ApplyAlarms()
	c.Broker.OnPeerUp()
	c.Elections.PeerUp(name)
	// The group of the peer's in-memory queues has no elections: the peer always leads it, in term 1.
	if w := c.Gateways.Get(c.Layout.VolatileGroup(name)); w != nil {
		w.SetLeader(name, 1)
		w.LaneRestored(name)
	}
}

// PeerDown is called when a broker becomes unreachable.
func (c *Cluster) PeerDown(name string) {
	c.starting.Wait()
	defer c.Lanes.NoteRoom() // Wake the senders that wait for room on a lane to the peer.
	defer c.Peers.NoteChange()
	c.Peers.Down(name)
	if c.mayHaveBeenPaused(name) {
		c.Pause.Assume() // Other brokers may lead by now, so act as after a measured pause.
	}
	c.forgetReports(name)
	c.Elections.PeerDown(name)
	if c.Routes.Lives(name) {
		// Only the route is broken. It will be back, or the groups will get leaders that reach the peer. So its clients
		// can keep their unacked deliveries.
		c.suspendSessions(name)
	} else {
		c.reportLoss(name)
	}
	c.disconnectGateways(name)
	c.Lanes.Clear(name)
	c.failRequests(name)
	c.Broker.OnPeerDown(name)
}

// mayHaveBeenPaused reports whether the loss of a peer may be this broker's own fault. If the lanes to all brokers
// broke at once, this process may have been paused without its clock showing it.
func (c *Cluster) mayHaveBeenPaused(lost string) bool {
	isWithinActiveSite := !c.Layout.IsStandby(lost) && !c.Layout.StandsBy()
	return isWithinActiveSite && c.Peers.AllLanesBroke()
}

// forgetReports forgets what a peer has reported, such as its alarm, which may have blocked this broker's publishers.
func (c *Cluster) forgetReports(name string) {
	c.Statuses.PeerDown(name)
	c.Compatibility.forget(name)
	c.Lanes.ForgetRefusals(name)
	c.Applied.PeerDown(name)
	c.Health.Forget(name)
	c.Statuses.ApplyAlarms()
}

// reportLoss tells the local groups that a broker is lost. They normally requeue its clients' unacked deliveries.
func (c *Cluster) reportLoss(name string) {
	for _, t := range c.Servers.All() {
		t.OnLoop(func() { t.BrokerLost(name) })
	}
}

// disconnectGateways tells the local gateways that their lane to the named broker is broken.
func (c *Cluster) disconnectGateways(name string) {
	for _, w := range c.Gateways.All() {
		w.LaneBroken(name)
	}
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
	defer c.Lanes.NoteRoom()
	switch class {
	case backbone.Replication:
		c.Elections.ReportUnreachable(to)
	case backbone.Transfer:
		c.transfers.LaneBroken(to)
	case backbone.Gateway:
		c.suspendSessions(to)
		c.failRequests(to)
		c.disconnectGateways(to)
		// The lane refuses messages until it is reopened, so that none overtakes a lost one. The queued messages
		// must not overtake either, so drop them first.
		c.Lanes.Clear(to)
		c.Lanes.Backbone().Reopen(class, to)
		c.resumeGateways(to)
	}
}

// LaneWritable is called when a lane has room again.
func (c *Cluster) LaneWritable(class backbone.Class, to string) {
	c.starting.Wait()
	defer c.Lanes.NoteRoom()
	switch class {
	case backbone.Transfer:
		c.transfers.Writable(to)
	case backbone.Gateway:
		if !c.Lanes.Drain(to) { // The queued messages go first, and may fill the lane again.
			return
		}
		for _, w := range c.Gateways.All() {
			w.Writable(to)
		}
	}
}

// failRequests ends the pending requests between this broker and the named one, such as fetches of message bodies.
// Requests within a gateway's session are not affected.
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

// resumeGateways makes the local gateways resend their state for the groups that the named broker leads. It also
// repeats this broker's announcements, which may have been lost.
func (c *Cluster) resumeGateways(name string) {
	c.Statuses.Announce(name)
	c.Broker.OnPeerUp()
	for _, w := range c.Gateways.All() {
		w.LaneBroken(name) // Only a disconnected gateway resumes, so disconnect it first.
		w.LaneRestored(name)
	}
}

// admitReplacements trusts the replacements that are members of the topology group. Called on that
// group's loop.
func (c *Cluster) admitReplacements(m replicate.Members) {
	admitted := c.Peers.Admit(m)
	if len(admitted) > 0 {
		c.Spawn(c.Peers.Save) // If a crash interrupts the save, these brokers are admitted again.
	}
	for _, name := range admitted {
		c.Logger.Warn("a broker with a new data directory was admitted as a new member", "broker", name)
		c.welcome(name)
	}
}
