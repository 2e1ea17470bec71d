package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// A broker that has lost its data is called "wiped". It becomes a "replacement" when it restarts with
// a new raft id. The package documentation lists the steps that replace a wiped broker.

const (
	// notifyInterval is how often a broker is told that it has lost its data.
	notifyInterval = time.Second
	// replaceTimeout is how long an operator's replace command stays valid. Only the topology group
	// needs the command; the other groups then admit the replacement automatically.
	replaceTimeout = 30 * time.Second
)

// ErrDataLost stops a broker that learns that it has lost its data.
var ErrDataLost = errors.New("broker: this broker has lost its data, and restarts as a new member")

// AcceptsRaft reports whether a broker's raft messages are passed to raft. That is the case if the
// sender is trusted, is a replacement, or has joined under a former member's name. In the last two
// cases the sender need not be trusted, because its raft id is new. Refusing its messages would also
// do harm: the sender may already lead the topology, while this broker has been down and has not yet
// learned that the sender is a member.
func (c *Cluster) AcceptsRaft(from string) bool {
	p := c.peers.get(from)
	return p.state == peerTrusted || (p.state == peerWiped && (IsReplacement(p.incarnation) || p.joined))
}

// mayReceiveRaft reports whether raft messages may be sent to a broker. A wiped broker that still
// has its initial raft id must get no messages, or it would act as a member.
func (c *Cluster) mayReceiveRaft(name string) bool {
	p := c.peers.get(name)
	return p.state != peerWiped || IsReplacement(p.incarnation) || p.joined
}

// notifyWiped tells brokers that they have lost their data.
func (c *Cluster) notifyWiped() {
	for name, incarnation := range c.peers.toNotify() {
		c.SendTo(name, gateway.ToGateway, gateway.NewWiped(incarnation, c.Layout.Replicas(), c.Layout.Groups(), encodeMembers(c.Layout.Members())))
	}
}

// toNotify returns the brokers that need a MsgWiped now, as a map from name to incarnation (the id of
// the data directory). These are the wiped brokers that still have their initial raft id.
func (p *peers) toNotify() map[string]uint64 {
	incarnations := make(map[string]uint64)
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for name, peer := range p.mu.byName {
		if peer.state == peerWiped && !IsReplacement(peer.incarnation) && !peer.joined && now.Sub(peer.notified) >= notifyInterval {
			peer.notified = now
			incarnations[name] = peer.incarnation
		}
	}
	return incarnations
}

// receiveWiped handles MsgWiped, which says that the sender remembers this broker with a different
// data directory. The message carries the member list or, before format level 1, the numbers of replicas
// and groups.
//
// If the local log is empty, this broker stops and becomes a replacement at its next start. If the
// log has entries, only an operator may discard the data. A broker that joined with its current data
// ignores the message: the sender has not yet learned that the earlier broker of this name was
// removed.
func (c *Cluster) receiveWiped(from string, m *gateway.Message) {
	incarnation, replicas, groups, encoded := m.Wiped()
	if c.Layout.replaced || incarnation != c.Layout.incarnation() || c.Layout.joinedIncarnation(c.Layout.self) == incarnation {
		return
	}
	members, err := decodeMembers(encoded)
	if err == nil && c.refuseOtherCluster(from, members) {
		return
	}
	if c.hasAnyEntries() {
		c.Logger.Error("this broker is kept out because another broker knows it with different data: start it with its original data directory, or an empty one",
			"reported by", from, "data", c.Data.Path)
		return
	}
	if err == nil {
		err = c.rewrite(func() error { return c.Layout.becomeReplacement(c.Data, members, replicas, groups) })
	}
	if errors.Is(err, ErrDataLost) {
		c.Logger.Warn("this broker has lost its data", "reported by", from)
	}
	c.Broker.Fail(err)
}

// AwaitsReplace reports whether this broker is a replacement that has received nothing yet.
func (c *Cluster) AwaitsReplace() bool { return c.Layout.replaced && !c.hasEntries(entry.Topology) }

// WarnIfNotMember logs a warning if this broker is a replacement that is not admitted yet.
// Called before the groups' loops run.
func (c *Cluster) WarnIfNotMember() {
	if c.AwaitsReplace() {
		c.Logger.Warn("this broker has lost its data, and waits until it is let in as a new member",
			"command", "mirrormq replace "+c.Layout.self+" --api URL of another broker")
	}
}

// Replace tells all living brokers to accept a replacement for the named broker.
func (c *Cluster) Replace(name string, replacement uint64) {
	c.Logger.Warn("replacing a broker that has lost its data", "broker", name, "replacement id", replacement)
	for _, other := range c.Living() {
		if other == c.Layout.self {
			c.peers.replace(name, replacement)
		} else {
			c.SendTo(other, gateway.ToGateway, gateway.NewReplace(name, replacement))
		}
	}
}

// replace records an operator's replace command.
func (p *peers) replace(name string, replacement uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.mu.byName[name]; peer != nil {
		peer.replacement, peer.replacementUntil = replacement, time.Now().Add(replaceTimeout)
	}
}

// replacements returns the ids of the reachable replacements that should be members of the groups, by
// broker name. Each of these replacements is already trusted, or an operator has approved it.
func (p *peers) replacements(now time.Time) map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ids map[string]uint64 // Allocated lazily: this runs at every tick and usually finds none.
	for name, peer := range p.mu.byName {
		ordered := peer.replacement == peer.incarnation && now.Before(peer.replacementUntil)
		if IsReplacement(peer.incarnation) && (peer.state == peerTrusted || ordered) {
			if ids == nil {
				ids = make(map[string]uint64)
			}
			ids[name] = peer.incarnation
		}
	}
	return ids
}

// admitReplacements trusts the replacements that are members of the topology group. Called on that
// group's loop.
func (c *Cluster) admitReplacements(m replicate.Members) {
	admitted := c.peers.admit(m)
	if len(admitted) > 0 {
		c.Spawn(c.peers.save) // If a crash interrupts the save, these brokers are admitted again.
	}
	for _, name := range admitted {
		c.Logger.Warn("a broker with a new data directory was admitted as a new member", "broker", name)
		c.welcome(name)
	}
}

// AwaitVote waits until this broker, if it is a replacement, is a voter in all groups. Until then,
// the cluster cannot survive the loss of another broker.
func (c *Cluster) AwaitVote(ctx context.Context) error {
	if !c.Layout.replaced {
		return nil
	}
	return c.AwaitMembers(ctx, c.Layout.self, func(m replicate.Members) bool { return slices.Contains(m.Voters, c.Layout.id) })
}

// AwaitMembers waits until the callback returns true for every group that has a replica on both this
// broker and the named broker.
func (c *Cluster) AwaitMembers(ctx context.Context, name string, wanted func(replicate.Members) bool) error {
	for _, e := range c.elections.All() {
		shared := func() bool { return c.Layout.HasReplica(c.Layout.self, e.group) && c.Layout.HasReplica(name, e.group) }
		var failure error
		err := base.Await(ctx, c.NextChange, func() (done bool) {
			if !shared() { // A rebalancing may take either replica away meanwhile.
				return true
			}
			done, failure = raftgroup.Ask(ctx, e.loop, func() bool { return wanted(e.node.Members()) })
			return done || failure != nil
		})
		if err = cmp.Or(err, failure); err != nil && shared() {
			return fmt.Errorf("group %d: %w", e.group, err)
		}
	}
	return nil
}
