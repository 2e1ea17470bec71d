package cluster

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// removed returns the members with the named broker marked as removed.
func removed(m *topology.Members, name string) *topology.Members {
	next := m.NextVersion()
	for i := range next.Brokers {
		if b := &next.Brokers[i]; b.Name == name {
			b.State = topology.Removed
		}
	}
	return next
}

func TestSlotsStayUniqueAcrossJoinsAndRemovals(t *testing.T) {
	m := foundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, 0).NextVersion()
	for identity := uint64(100); identity < 400; identity++ {
		name := fmt.Sprint("n", identity%7)
		if identity%10 == 0 {
			name = "b3"
		}
		m = removed(m, name)
		next, err := Join(m, name, "h:1", identity)
		if err != nil {
			t.Fatal(err)
		}
		m = next
		at := make(map[uint8]string)
		for i := range m.Brokers {
			b := &m.Brokers[i]
			if b.State == topology.Removed {
				continue
			}
			p := backboneSlot(m, b)
			if at[p] != "" || p >= slots || (p < 3) != (b.Name[0] == 'b') {
				t.Fatalf("%s has slot %d (held by %q), want a free slot, below 3 only for founders", b.Name, p, at[p])
			}
			at[p] = b.Name
		}
	}
	var err error
	for n := 0; err == nil && n < 2*slots; n++ {
		m, err = Join(m, fmt.Sprint("m", n), "h:1", uint64(1000+n))
	}
	if err == nil {
		t.Error("more brokers have joined than there are slots")
	}
}

// Regression: the other brokers remembered the removed broker's incarnation. So they assumed that a
// new broker with the same name was the old broker and had lost its data.
func TestRemovedBrokerMayRejoinWithNewData(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1 := n["b1"]
	b1.meet("b3")
	before := n["b3"].Layout.incarnation()
	m := b1.Layout.Members().NextVersion()
	m.Next = 4
	b1.SetMembers(removed(m, "b3"))
	if !slices.Equal(b1.Living(), []string{"b1"}) || !slices.Equal(b1.Serving(), []string{"b1", "b3"}) {
		t.Errorf("Living = %v, Serving = %v; want [b1] and [b1 b3]", b1.Living(), b1.Serving())
	}
	b1.PeerDown("b3")
	joined, err := Join(b1.Layout.Members(), "b3", "h:3", 99)
	if err != nil {
		t.Fatal(err)
	}
	b1.SetMembers(joined)
	b1.receiveIncarnation("b2", "b3", before) // b2 was down and missed the removal.
	for _, c := range []struct {
		incarnation uint64
		trusted     bool
	}{{99, true}, {before, false}, {98, false}} {
		b1.PeerUp("b3", c.incarnation)
		if b1.Trusted("b3") != c.trusted {
			t.Errorf("with incarnation %d, Trusted = %v, want %v", c.incarnation, !c.trusted, c.trusted)
		}
		b1.PeerDown("b3")
	}
}

// While b1 was down, b3 was removed and a new broker joined under the name b3. The new b3 may lead the
// topology, so b1 must accept raft messages from the new b3 to learn the current members.
func TestStaleBrokerAcceptsRaftFromARejoinedPeer(t *testing.T) {
	const identity = 99
	n := startNetwork(t, "b1", "b2", "b3")
	b1 := n["b1"]
	b1.meet("b3")
	b1.PeerDown("b3")
	b1.PeerUp("b3", identity)
	if b1.peers.hearsJoined("b3", joinedBits|identity+1) || b1.AcceptsRaft("b3") {
		t.Error("b1 accepts raft messages from a broker that has lost its data")
	}
	if !b1.peers.hearsJoined("b3", joinedBits|identity) || !b1.AcceptsRaft("b3") || b1.BrokerOf(joinedBits|identity) != "b3" || b1.Trusted("b3") {
		t.Error("want b1 to accept raft messages from the new b3 without trusting it yet")
	}
	m := removed(b1.Layout.Members(), "b3")
	m.Next = 4
	joined, err := Join(m, "b3", "h:3", identity)
	if err != nil {
		t.Fatal(err)
	}
	b1.SetMembers(joined)
	b1.admitReplacements(replicate.Members{})
	if !b1.Trusted("b3") {
		t.Error("b3 is not trusted although it is a member")
	}
}

// A newly joined broker gets MsgWiped from a peer that remembers an earlier broker with the same name.
func TestJoinedBrokerIgnoresStaleMsgWiped(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b3 := n["b3"]
	joined, err := Join(removed(b3.Layout.Members(), "b3"), "b3", "h:3", b3.Layout.identity)
	if err != nil {
		t.Fatal(err)
	}
	b3.Layout.Update(joined)
	b3.receiveWiped("b1", gateway.NewWiped(b3.Layout.incarnation(), 3, 1, nil))
	if b3.failure != nil {
		t.Errorf("b3 stopped with %v, want it to keep running", b3.failure)
	}
}

// Regression: a new broker joined under the name of a broker that had just been removed. The new broker
// lost its lanes when the other brokers disconnected the removed broker.
func TestDisconnectingARemovedBrokerKeepsItsSuccessor(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1 := n["b1"]
	before := *b1.Layout.Members().Member(3)
	b1.disconnecting["b3"] = before // This entry keeps SetMembers from starting a goroutine.
	b1.SetMembers(removed(b1.Layout.Members(), "b3"))
	joined, err := Join(b1.Layout.Members(), "b3", "h:3", 99)
	if err != nil {
		t.Fatal(err)
	}
	b1.SetMembers(joined)
	if _, ends := b1.finishDisconnect(before); !ends || len(b1.forgotten) > 0 {
		t.Errorf("finishDisconnect = %v and dropped the peers %v, want true and none", ends, b1.forgotten)
	}
	b1.SetMembers(removed(joined, "b3"))
	if next, ends := b1.finishDisconnect(before); ends || next.Number != 4 || len(b1.forgotten) > 0 {
		t.Errorf("with the successor removed too, finishDisconnect = %v with broker %d and dropped %v; want false, 4 and none", ends, next.Number, b1.forgotten)
	}
	if _, ends := b1.finishDisconnect(*joined.Member(4)); !ends || !slices.Equal(b1.forgotten, []string{"b3"}) {
		t.Errorf("the last finishDisconnect = %v and dropped the peers %v, want true and b3", ends, b1.forgotten)
	}
}

// Regression: a restarted broker replayed an older member list, and connected to a removed broker for
// good. The removed broker then reached a majority, so it never asked whether it was removed.
func TestReplayedMembersDoNotReconnectARemovedBroker(t *testing.T) {
	b1 := startNetwork(t, "b1", "b2", "b3")["b1"]
	older := b1.Layout.Members().NextVersion()
	b1.Layout.Update(removed(older, "b3")) // b1 starts with this list.
	b1.SetMembers(older)
	if !slices.Equal(b1.added, []string{"b2"}) {
		t.Errorf("b1 connected to %v, want only b2", b1.added)
	}
}

// Once a broker has left, broker numbers are no longer indexes into the list of names.
func TestBrokenRouteReportsUseBrokerNumbers(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3", "b4")
	b2 := n["b2"]
	b2.SetMembers(removed(b2.Layout.Members(), "b1"))
	b2.receiveMissed(time.Now(), "b3", elect.Message{Kind: elect.LeaderMissing, Group: VolatileGroup(4), Name: "b3"})
	b2.receiveMissed(time.Now(), "b3", elect.Message{Kind: elect.LeaderMissing, Group: VolatileGroup(1), Name: "b3"})
	links := slices.Collect(maps.Keys(b2.missed.mu.routes))
	if len(links) != 1 || links[0] != (brokenRoute{"b3", "b4"}) {
		t.Errorf("the cut links are %v, want only b3 to b4", links)
	}
}
