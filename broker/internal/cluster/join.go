package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// joinedBits mark the raft id of a broker that has joined: no initial and no replacement id has them.
const joinedBits = 0b11 << 62

// ErrNameTaken refuses a broker whose name is a member's that has other data.
var ErrNameTaken = errors.New("the cluster has a broker of that name, with other data")

// Join returns the members with a broker that has joined, nil if it is one already. identity is that of
// its data directory.
func Join(m *topology.Members, name, address string, identity uint64) (*topology.Members, error) {
	id := joinedBits | identity&identityMask
	taken := make(map[uint64]bool)
	for i := range m.Brokers {
		b := &m.Brokers[i]
		switch {
		case b.State == topology.Removed && slices.Contains(b.RaftIDs, id):
			return nil, fmt.Errorf("these are the data of %s, which was removed from the cluster: empty the data directory", b.Name)
		case b.State == topology.Removed:
		case b.Name == name && b.RaftID() == id:
			return nil, nil
		case b.Name == name:
			return nil, ErrNameTaken
		default:
			taken[place(b.Number)] = true
		}
	}
	next := m.Changed()
	number := next.Next
	for taken[place(number)] || place(number) < uint64(len(m.Founders)) { // Those of founders stay theirs.
		if number++; number == next.Next+places {
			return nil, fmt.Errorf("the cluster has %d brokers, and can't have more", len(taken))
		}
	}
	next.Next = number + 1
	next.Brokers = append(next.Brokers, topology.Member{Number: number, Name: name, State: topology.Joining, RaftIDs: []uint64{id}, Backbone: address})
	all := &next.Groups[0]
	all.Brokers = append(slices.Clone(all.Brokers), number)
	return next, nil
}

// JoinAs keeps the members that a cluster has told, so that this broker starts as one of them: as one that
// replaces another of its name if that has other data.
func JoinAs(data, name string, members *topology.Members, identity uint64) error {
	own := members.Member(NewLayout(LayoutConfig{Self: name}, members, identity).at.Load().number[name])
	switch {
	case own == nil:
		return fmt.Errorf("%s is none of the cluster's brokers", name)
	case own.RaftID() == joinedBits|identity&identityMask:
		return writeMembers(data, members)
	}
	m := NewLayout(LayoutConfig{Self: name}, members, identity)
	return m.becomeReplacement(data, members, 0, 0)
}

// removedGrace is how long a broker that was removed is still reached, so that it hears of it.
const removedGrace = 3 * time.Second

// awaitRemoval waits until the topology's group does without a broker that was removed: until then its vote
// may be needed. It returns after removedGrace at the earliest, so that all hear of it.
//
// Errors: as raftgroup.Ask.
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

// Parting reports whether a broker that was removed, or this one, may still be needed for its vote.
func (c *Cluster) Parting() bool {
	c.meeting.Lock()
	defer c.meeting.Unlock()
	return len(c.parting) > 0 || !c.IsMember()
}

// SetMembers goes on with other members. Those that have joined are met from now on, and those that were
// removed are met no more. One goroutine at a time.
func (c *Cluster) SetMembers(m *topology.Members) {
	c.meeting.Lock()
	defer c.meeting.Unlock()
	before := c.Layout.Members()
	for i := range before.Brokers {
		b := &before.Brokers[i]
		if now := m.Member(b.Number); b.State != topology.Removed && now != nil && now.State == topology.Removed {
			c.part(*b)
		}
	}
	for i := range m.Brokers {
		if b := &m.Brokers[i]; b.State != topology.Removed {
			c.addPeer(b.Name)
			c.meet(m, b)
		}
	}
	c.Layout.Update(m)
	for _, e := range c.elections.All() { // There may be members to change.
		e.loop.CallUrgent(e.loop.Rouse)
	}
}

// meet has the backbone reach another broker. Where one of its name has just been removed, that is for who
// parts with it. REQUIRES: meeting held.
func (c *Cluster) meet(m *topology.Members, b *topology.Member) {
	if c.backbone == nil || b.Name == c.Layout.self || c.parts(b.Name) {
		return
	}
	latest := b
	if known := c.Layout.Members(); known.Version > m.Version { // A start applies earlier members again.
		latest = cmp.Or(known.Member(b.Number), b)
	}
	if err := c.backbone.AddPeer(b.Name, backbonePlace(m, b), c.addressOf(latest)); err != nil {
		c.Logger.Error("another broker can't be reached", "broker", b.Name, "err", err)
	}
}

func (c *Cluster) parts(name string) bool {
	_, parts := c.parting[name]
	return parts
}

// part has the backbone forget a broker that was removed, after removedGrace. REQUIRES: meeting held.
func (c *Cluster) part(removed topology.Member) {
	if removed.Name == c.Layout.self {
		return
	}
	parts := c.parts(removed.Name)
	c.parting[removed.Name] = removed
	if parts {
		return // Who parts with the one before goes on with this one.
	}
	c.Spawn(func() {
		for ends := false; !ends; removed, ends = c.parted(removed) {
			if c.awaitRemoval(removed) != nil {
				return // This broker stops.
			}
		}
	})
}

// parted ends the parting of a broker, unless another of its name was removed meanwhile. One that has come in
// its place, and may be connected already, goes on as it is.
func (c *Cluster) parted(removed topology.Member) (next topology.Member, ends bool) {
	name := removed.Name
	c.meeting.Lock()
	defer c.meeting.Unlock()
	if next = c.parting[name]; next.Number != removed.Number {
		return next, false
	}
	if m, b := c.member(name); b == nil || backbonePlace(m, b) != backbonePlace(m, &removed) {
		c.meeting.Unlock() // The backbone may be telling something to who waits for it.
		c.backbone.RemovePeer(name)
		c.meeting.Lock()
		if next = c.parting[name]; next.Number != removed.Number {
			return next, false
		}
	}
	delete(c.parting, name)
	if m, b := c.member(name); b != nil {
		c.meet(m, b)
	}
	return next, true
}

// member is the broker that has a name now, nil for none.
func (c *Cluster) member(name string) (*topology.Members, *topology.Member) {
	v := c.Layout.at.Load()
	return v.members, v.members.Member(v.number[name])
}

// backbonePlace is where the backbone has a broker: who has a founder's name has that one's place.
func backbonePlace(m *topology.Members, b *topology.Member) uint8 {
	if i, founder := slices.BinarySearch(m.Founders, b.Name); founder {
		return uint8(i)
	}
	return uint8(place(b.Number))
}

func (c *Cluster) addPeer(name string) {
	if c.links.Get(name) == nil {
		c.links.Put(name, &link{})
	}
	c.peers.add(name)
}

// backboneConfig has the peers as the members are now.
func (c *Cluster) backboneConfig() backbone.Config {
	config, members := *c.link.Load(), c.Layout.Members()
	config.Founders = slices.Clone(members.Founders)
	config.Peers, config.Places = make(map[string]string), make(map[string]uint8)
	for i := range members.Brokers {
		b := &members.Brokers[i]
		if b.State == topology.Removed && b.Name != c.Layout.self && !c.parts(b.Name) {
			continue
		}
		config.Peers[b.Name] = c.addressOf(b)
		if !slices.Contains(members.Founders, b.Name) {
			config.Places[b.Name] = backbonePlace(members, b)
		}
	}
	config.Beat = c.quietBeat
	return config
}
