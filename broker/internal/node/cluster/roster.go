package cluster

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// removedGrace is how long a removed broker stays connected, so that it learns of its removal.
const removedGrace = 3 * time.Second

// Roster owns the backbone's list of peers and their addresses. It keeps that list in step with the cluster's members.
//
// A new member becomes a peer at once. A removed broker stays a peer for a while, because its vote may still be needed:
//
//  1. SetMembers sees the removal. startDisconnect lists the broker in "disconnecting", and starts a goroutine.
//  2. That goroutine waits until the broker has left the topology's raft group (awaitRemoval).
//  3. It drops the peer, and takes the broker off the list (finishDisconnect).
//
// The backbone has one peer for each name, but a new broker may take a removed one's name. Only their numbers tell the
// two apart. Suppose that broker 3, called "c", is at step 2 when broker 4 joins as "c". Then connectPeer skips broker
// 4, and step 3 connects it. If broker 4 is removed before that, it replaces broker 3 in "disconnecting". Step 3
// notices the other number, and the same goroutine goes back to step 2 for broker 4.
type Roster struct {
	base.Runtime
	layout    *placement.Layout
	peers     *peers.Table
	lanes     *lanes.Lanes
	elections *leaders.Elections

	// settings is the current backbone configuration.
	settings atomic.Pointer[backbone.Config]
	// given holds the backbone addresses that the operator has listed, by broker name.
	given map[string]string
	// atFormerAddress is true if this broker was started at one of its former addresses. The other brokers may then be
	// back at theirs too, so addressOf uses an address that the operator has listed even if it is a former one.
	atFormerAddress bool

	// changingPeers is held while the backbone's peers change.
	changingPeers sync.Mutex
	// disconnecting holds the brokers that were removed from the cluster, but are still peers.
	disconnecting map[string]memberlist.Member
}

// start registers the members with which this broker starts.
func (r *Roster) start(settings backbone.Config) {
	r.settings.Store(&settings)
	r.disconnecting = make(map[string]memberlist.Member)
	if _, self := r.member(r.layout.Self()); self != nil {
		r.atFormerAddress = placement.IsFormerAddress(self, r.given[self.Name])
	}
	for _, name := range r.layout.BothSites() {
		r.addPeer(name)
	}
}

// awaitRemoval waits until a removed broker has left the topology's raft group; until then that
// broker's vote may be needed. The wait lasts at least removedGrace, so that all brokers learn of the
// removal.
//
// It returns an error if this broker stops, or the topology's loop has ended.
func (r *Roster) awaitRemoval(b memberlist.Member) error {
	for {
		if err := base.Sleep(r.Context, removedGrace); err != nil {
			return err
		}
		loop, replica := r.elections.Replica(entry.Topology)
		votes, err := raftgroup.Ask(r.Context, loop, func() bool { return replica.Node().Members().Has(b.RaftID()) })
		if err != nil || !votes {
			return err
		}
	}
}

// Parting reports whether the vote of a removed broker may still be needed. The removed broker may be
// this broker itself. Package membership doesn't persist the member list while that is so.
func (r *Roster) Parting() bool {
	r.changingPeers.Lock()
	defer r.changingPeers.Unlock()
	return len(r.disconnecting) > 0 || !r.IsMember()
}

// SetMembers switches to a new version of the member list. It connects to brokers that joined and
// starts disconnecting from removed ones. It must not be called concurrently.
func (r *Roster) SetMembers(m *memberlist.Members) {
	r.changingPeers.Lock()
	defer r.changingPeers.Unlock()
	before := r.layout.Members()
	for i := range before.Brokers {
		b := &before.Brokers[i]
		updated := m.Member(b.Number)
		isNewlyRemoved := b.State != memberlist.Removed && updated != nil && updated.State == memberlist.Removed
		if isNewlyRemoved {
			r.startDisconnect(*b)
		}
	}
	for i := range m.Brokers {
		if b := &m.Brokers[i]; b.State != memberlist.Removed {
			r.addPeer(b.Name)
			r.connectPeer(m, b)
		}
	}
	r.layout.Update(m)
	for _, name := range r.peers.ShutOutAbandoned() {
		r.elections.PeerDown(name)
	}
	r.peers.NoteChange()
	r.elections.RouseAll() // The groups may need membership changes.
}

// connectPeer adds a broker to the backbone's peers. If a removed broker of the same name is still a
// peer, connectPeer does nothing; finishDisconnect calls connectPeer again later.
// REQUIRES: changingPeers held.
func (r *Roster) connectPeer(m *memberlist.Members, b *memberlist.Member) {
	if b.Name == r.layout.Self() || r.isDisconnecting(b.Name) {
		return
	}
	latest := r.latestRecord(m, b)
	if latest.State == memberlist.Removed {
		// A newer list has removed the broker, so don't connect: nothing would end the connection. That would keep the
		// removed broker running, because a broker asks whether it was removed only when it can't reach a majority.
		return
	}
	if err := r.lanes.Backbone().AddPeer(b.Name, placement.BackboneSlot(m, b), r.addressOf(latest)); err != nil {
		r.Logger.Error("another broker can't be reached", "broker", b.Name, "err", err)
	}
}

// latestRecord returns the newest known record of a broker from the list m. At startup, the log replays member lists
// that are older than the layout's.
func (r *Roster) latestRecord(m *memberlist.Members, b *memberlist.Member) *memberlist.Member {
	if known := r.layout.Members(); known.Version > m.Version {
		return cmp.Or(known.Member(b.Number), b)
	}
	return b
}

func (r *Roster) isDisconnecting(name string) bool {
	_, isDisconnecting := r.disconnecting[name]
	return isDisconnecting
}

// startDisconnect drops a removed broker from the backbone, in the background, once awaitRemoval has returned.
// REQUIRES: changingPeers held.
func (r *Roster) startDisconnect(removed memberlist.Member) {
	if removed.Name == r.layout.Self() {
		return
	}
	isDisconnecting := r.isDisconnecting(removed.Name)
	r.disconnecting[removed.Name] = removed
	if isDisconnecting {
		return // A goroutine is already disconnecting an earlier broker of this name, and will handle both.
	}
	r.Spawn(func() { r.disconnect(removed) })
}

// disconnect waits for a broker's removal, and drops its peer. It repeats both if another broker of that name was
// removed meanwhile. It gives up if this broker stops.
func (r *Roster) disconnect(removed memberlist.Member) {
	for r.awaitRemoval(removed) == nil {
		next, isDone := r.finishDisconnect(removed)
		if isDone {
			return
		}
		removed = next
	}
}

// finishDisconnect drops a removed broker from the backbone, and connects to a new member of the same name, if any.
// If another broker of that name was removed meanwhile, the results are that other broker and false.
func (r *Roster) finishDisconnect(removed memberlist.Member) (next memberlist.Member, isDone bool) {
	name := removed.Name
	r.changingPeers.Lock()
	defer r.changingPeers.Unlock()
	if !r.isSuperseded(removed) && !r.successorKeepsPeer(removed) {
		r.removePeer(name)
	}
	next = r.disconnecting[name]
	if r.isSuperseded(removed) { // This may have changed while removePeer released the lock.
		return next, false
	}
	delete(r.disconnecting, name)
	if m, b := r.member(name); b != nil {
		r.connectPeer(m, b)
	}
	return next, true
}

// isSuperseded reports whether a later broker of the same name has been removed too. REQUIRES: changingPeers held.
func (r *Roster) isSuperseded(removed memberlist.Member) bool {
	return r.disconnecting[removed.Name].Number != removed.Number
}

// successorKeepsPeer reports whether a new member takes over a removed broker's connection. The backbone knows a peer
// by its name and by a small number, its slot, so the new member must have both.
func (r *Roster) successorKeepsPeer(removed memberlist.Member) bool {
	members, successor := r.member(removed.Name)
	return successor != nil && placement.BackboneSlot(members, successor) == placement.BackboneSlot(members, &removed)
}

// removePeer drops a peer from the backbone. It releases changingPeers meanwhile, because a backbone callback may be
// waiting for that lock. REQUIRES: changingPeers held.
func (r *Roster) removePeer(name string) {
	r.changingPeers.Unlock()
	defer r.changingPeers.Lock()
	r.lanes.Backbone().RemovePeer(name)
}

// member returns the current member list and the broker with the given name. The broker is nil if no
// member has that name.
func (r *Roster) member(name string) (*memberlist.Members, *memberlist.Member) {
	m := r.layout.Members()
	return m, m.Named(name)
}

// addPeer creates the local state for a broker, unless it exists. Unlike connectPeer, it doesn't touch the
// backbone.
func (r *Roster) addPeer(name string) {
	r.lanes.Add(name)
	r.peers.Add(name)
}

// backboneConfig returns the backbone's configuration with the current members as peers.
func (r *Roster) backboneConfig() backbone.Config {
	r.changingPeers.Lock() // The groups run already, so the topology may remove a broker meanwhile.
	defer r.changingPeers.Unlock()
	config, members := *r.settings.Load(), r.layout.Members()
	config.Founders = slices.Clone(members.Founders)
	config.Peers, config.Slots = make(map[string]string), make(map[string]uint8)
	for i := range members.Brokers {
		b := &members.Brokers[i]
		isPeer := b.State != memberlist.Removed || b.Name == r.layout.Self() || r.isDisconnecting(b.Name)
		if !isPeer {
			continue
		}
		config.Peers[b.Name] = r.addressOf(b)
		if !slices.Contains(members.Founders, b.Name) { // The backbone derives the founders' slots from their names.
			config.Slots[b.Name] = placement.BackboneSlot(members, b)
		}
	}
	return config
}

// IsMember reports whether this broker is a member of the cluster.
func (r *Roster) IsMember() bool { return slices.Contains(r.layout.BothSites(), r.layout.Self()) }
