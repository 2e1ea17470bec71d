package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// joinedBits are set in the raft id of a broker that joined an existing cluster. Initial and
// replacement ids never have both bits set.
const joinedBits = 0b11 << 62

// ErrNameTaken is returned when the name of a joining broker belongs to a member that has a
// different data directory.
var ErrNameTaken = errors.New("the cluster has a broker of that name, with other data")

// Join adds a joining broker and returns the new member list, or nil if that broker is already a member.
// identity is the id of the broker's data directory.
func Join(m *topology.Members, name, address string, identity uint64) (*topology.Members, error) {
	id := joinedBits | identity&identityMask
	taken := make(map[uint64]bool)
	for i := range m.Brokers {
		b := &m.Brokers[i]
		switch {
		case b.State == topology.Removed && slices.Contains(b.RaftIDs, id):
			return nil, fmt.Errorf("the data directory belongs to %s, which was removed from the cluster: empty the data directory", b.Name)
		case b.State == topology.Removed:
		case b.Name == name && b.RaftID() == id:
			return nil, nil
		case b.Name == name:
			return nil, ErrNameTaken
		default:
			taken[slot(b.Number)] = true
		}
	}
	next := m.NextVersion()
	number := next.Next
	for taken[slot(number)] || slot(number) < uint64(len(m.Founders)) { // The founders' slots (see backboneSlot) are reserved.
		if number++; number == next.Next+slots {
			return nil, fmt.Errorf("the cluster has %d brokers, and can't have more", len(taken))
		}
	}
	next.Next = number + 1
	next.Brokers = append(next.Brokers, topology.Member{Number: number, Name: name, State: topology.Joining, RaftIDs: []uint64{id}, Backbone: address})
	all := &next.Groups[0]
	all.Brokers = append(slices.Clone(all.Brokers), number)
	return next, nil
}

// JoinAs stores the member list received from a cluster, so that this broker starts as a member. If
// the member with this name had a different data directory, this broker starts as that member's
// replacement.
func JoinAs(data Directory, name string, members *topology.Members, identity uint64) error {
	m := NewLayout(LayoutConfig{Self: name}, members, identity)
	own := members.Member(m.number)
	switch {
	case own == nil:
		return fmt.Errorf("%s is not a member of the cluster", name)
	case own.RaftID() == joinedBits|identity&identityMask:
		return writeMembers(data, members)
	}
	return m.becomeReplacement(data, members, 0, 0)
}

// removedGrace is how long a removed broker stays connected, so that it learns of its removal.
const removedGrace = 3 * time.Second

// awaitRemoval waits until a removed broker has left the topology's raft group; until then that
// broker's vote may be needed. The wait lasts at least removedGrace, so that all brokers learn of the
// removal.
//
// It returns the same errors as raftgroup.Ask.
func (c *Cluster) awaitRemoval(b topology.Member) error {
	for {
		if err := base.Sleep(c.Context, removedGrace); err != nil {
			return err
		}
		e := c.elections.Get(entry.Topology)
		votes, err := raftgroup.Ask(c.Context, e.loop, func() bool { return e.node.Members().Has(b.RaftID()) })
		if err != nil || !votes {
			return err
		}
	}
}

// Parting reports whether the vote of a removed broker may still be needed. The removed broker may be
// this broker itself.
func (c *Cluster) Parting() bool {
	c.changingPeers.Lock()
	defer c.changingPeers.Unlock()
	return len(c.disconnecting) > 0 || !c.IsMember()
}

// SetMembers switches to a new version of the member list. It connects to brokers that joined and
// starts disconnecting from removed ones. It must not be called concurrently.
func (c *Cluster) SetMembers(m *topology.Members) {
	c.changingPeers.Lock()
	defer c.changingPeers.Unlock()
	before := c.Layout.Members()
	for i := range before.Brokers {
		b := &before.Brokers[i]
		if now := m.Member(b.Number); b.State != topology.Removed && now != nil && now.State == topology.Removed {
			c.startDisconnect(*b)
		}
	}
	for i := range m.Brokers {
		if b := &m.Brokers[i]; b.State != topology.Removed {
			c.addPeer(b.Name)
			c.connectPeer(m, b)
		}
	}
	c.Layout.Update(m)
	c.changed.Notify()
	for _, e := range c.elections.All() { // The groups may need membership changes.
		e.loop.CallUrgent(e.loop.Rouse)
	}
}

// connectPeer adds a broker to the backbone's peers. If a removed broker of the same name is still a
// peer, connectPeer does nothing; finishDisconnect calls connectPeer again later.
// REQUIRES: changingPeers held.
func (c *Cluster) connectPeer(m *topology.Members, b *topology.Member) {
	if b.Name == c.Layout.self || c.isDisconnecting(b.Name) {
		return
	}
	latest := b
	if known := c.Layout.Members(); known.Version > m.Version { // At startup, the log replays older member lists.
		latest = cmp.Or(known.Member(b.Number), b)
	}
	if latest.State == topology.Removed {
		return // Nothing would disconnect it again, and while it reaches a majority it doesn't ask whether it was removed.
	}
	if err := c.backbone().AddPeer(b.Name, backboneSlot(m, b), c.addressOf(latest)); err != nil {
		c.Logger.Error("another broker can't be reached", "broker", b.Name, "err", err)
	}
}

func (c *Cluster) isDisconnecting(name string) bool {
	_, isDisconnecting := c.disconnecting[name]
	return isDisconnecting
}

// startDisconnect drops a removed broker from the backbone after removedGrace. REQUIRES: changingPeers held.
func (c *Cluster) startDisconnect(removed topology.Member) {
	if removed.Name == c.Layout.self {
		return
	}
	isDisconnecting := c.isDisconnecting(removed.Name)
	c.disconnecting[removed.Name] = removed
	if isDisconnecting {
		return // A goroutine is already disconnecting an earlier broker of this name, and will handle both.
	}
	c.Spawn(func() {
		for ends := false; !ends; removed, ends = c.finishDisconnect(removed) {
			if c.awaitRemoval(removed) != nil {
				return // This broker is stopping.
			}
		}
	})
}

// finishDisconnect finishes disconnecting a removed broker. If another broker of that name was
// removed meanwhile, the results are that other broker and false. If a new member with the same name
// and backbone slot is already connected, the new member keeps its connection.
func (c *Cluster) finishDisconnect(removed topology.Member) (next topology.Member, ends bool) {
	name := removed.Name
	c.changingPeers.Lock()
	defer c.changingPeers.Unlock()
	if next = c.disconnecting[name]; next.Number != removed.Number {
		return next, false
	}
	if m, b := c.member(name); b == nil || backboneSlot(m, b) != backboneSlot(m, &removed) {
		c.changingPeers.Unlock() // A backbone callback may be waiting for this lock.
		c.backbone().RemovePeer(name)
		c.changingPeers.Lock()
		if next = c.disconnecting[name]; next.Number != removed.Number {
			return next, false
		}
	}
	delete(c.disconnecting, name)
	if m, b := c.member(name); b != nil {
		c.connectPeer(m, b)
	}
	return next, true
}

// member returns the current member list and the broker with the given name. The broker is nil if no
// member has that name.
func (c *Cluster) member(name string) (*topology.Members, *topology.Member) {
	m := c.Layout.Members()
	return m, m.Named(name)
}

// backboneSlot returns a broker's slot, the number that identifies it in the backbone. A broker that
// has the name of one of the cluster's founders gets that founder's slot.
func backboneSlot(m *topology.Members, b *topology.Member) uint8 {
	if i, founder := slices.BinarySearch(m.Founders, b.Name); founder {
		return uint8(i)
	}
	return uint8(slot(b.Number))
}

func (c *Cluster) addPeer(name string) {
	if c.links.Get(name) == nil {
		c.links.Put(name, &link{})
	}
	c.peers.add(name)
}

// backboneConfig returns the backbone's configuration with the current members as peers.
func (c *Cluster) backboneConfig() backbone.Config {
	config, members := *c.settings.Load(), c.Layout.Members()
	config.Founders = slices.Clone(members.Founders)
	config.Peers, config.Slots = make(map[string]string), make(map[string]uint8)
	for i := range members.Brokers {
		b := &members.Brokers[i]
		if b.State == topology.Removed && b.Name != c.Layout.self && !c.isDisconnecting(b.Name) {
			continue
		}
		config.Peers[b.Name] = c.addressOf(b)
		if !slices.Contains(members.Founders, b.Name) {
			config.Slots[b.Name] = backboneSlot(members, b)
		}
	}
	config.Beat = c.quietBeat
	config.Watched = c.watched
	config.Line, config.Compresses = c.line, c.Layout.StandsBy()
	return config
}
