package cluster

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/replicate"
)

// Regression: the other brokers remembered the removed broker's incarnation. So they assumed that a
// new broker with the same name was the old broker and had lost its data.
func TestRemovedBrokerMayRejoinWithNewData(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1 := n["b1"]
	b1.meet("b3")
	before := n["b3"].Layout.Incarnation()
	m := b1.Layout.Members().NextVersion()
	m.Next = 4
	b1.Roster.SetMembers(removed(m, "b3"))
	if !slices.Equal(b1.Peers.Living(), []string{"b1"}) || !slices.Equal(b1.Peers.Serving(), []string{"b1", "b3"}) {
		t.Errorf("Living = %v, Serving = %v; want [b1] and [b1 b3]", b1.Peers.Living(), b1.Peers.Serving())
	}
	b1.PeerDown("b3")
	joined, err := placement.Join(b1.Layout.Members(), "b3", "h:3", 99)
	if err != nil {
		t.Fatal(err)
	}
	b1.Roster.SetMembers(joined)
	b1.Replacements.receiveIncarnation("b2", "b3", before) // b2 was down and missed the removal.
	for _, c := range []struct {
		incarnation uint64
		trusted     bool
	}{{99, true}, {before, false}, {98, false}} {
		b1.PeerUp("b3", c.incarnation)
		if b1.Peers.Trusted("b3") != c.trusted {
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
	if b1.Peers.HearsJoined("b3", placement.JoinedID(identity)+1) || b1.Peers.AcceptsRaft("b3") {
		t.Error("b1 accepts raft messages from a broker that has lost its data")
	}
	if !b1.Peers.HearsJoined("b3", placement.JoinedID(identity)) || !b1.Peers.AcceptsRaft("b3") || b1.Peers.BrokerOf(placement.JoinedID(identity)) != "b3" || b1.Peers.Trusted("b3") {
		t.Error("want b1 to accept raft messages from the new b3 without trusting it yet")
	}
	m := removed(b1.Layout.Members(), "b3")
	m.Next = 4
	joined, err := placement.Join(m, "b3", "h:3", identity)
	if err != nil {
		t.Fatal(err)
	}
	b1.Roster.SetMembers(joined)
	b1.admitReplacements(replicate.Members{})
	if !b1.Peers.Trusted("b3") {
		t.Error("b3 is not trusted although it is a member")
	}
}

// A newly joined broker gets peermsg.Wiped from a peer that remembers an earlier broker with the same name.
func TestJoinedBrokerIgnoresStaleMsgWiped(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b3 := n["b3"]
	joined, err := placement.Join(removed(b3.Layout.Members(), "b3"), "b3", "h:3", b3.Layout.Identity())
	if err != nil {
		t.Fatal(err)
	}
	b3.Layout.Update(joined)
	b3.Replacements.receiveWiped("b1", peermsg.Wiped{Incarnation: b3.Layout.Incarnation(), Replicas: 3, Groups: 1})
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
	b1.Roster.disconnecting["b3"] = before // This entry keeps SetMembers from starting a goroutine.
	b1.Roster.SetMembers(removed(b1.Layout.Members(), "b3"))
	joined, err := placement.Join(b1.Layout.Members(), "b3", "h:3", 99)
	if err != nil {
		t.Fatal(err)
	}
	b1.Roster.SetMembers(joined)
	if _, ends := b1.Roster.finishDisconnect(before); !ends || len(b1.forgotten) > 0 {
		t.Errorf("finishDisconnect = %v and dropped the peers %v, want true and none", ends, b1.forgotten)
	}
	b1.Roster.SetMembers(removed(joined, "b3"))
	if next, ends := b1.Roster.finishDisconnect(before); ends || next.Number != 4 || len(b1.forgotten) > 0 {
		t.Errorf("with the successor removed too, finishDisconnect = %v with broker %d and dropped %v; want false, 4 and none", ends, next.Number, b1.forgotten)
	}
	if _, ends := b1.Roster.finishDisconnect(*joined.Member(4)); !ends || !slices.Equal(b1.forgotten, []string{"b3"}) {
		t.Errorf("the last finishDisconnect = %v and dropped the peers %v, want true and b3", ends, b1.forgotten)
	}
}

// Regression: a restarted broker replayed an older member list, and connected to a removed broker for
// good. The removed broker then reached a majority, so it never asked whether it was removed.
func TestReplayedMembersDoNotReconnectARemovedBroker(t *testing.T) {
	b1 := startNetwork(t, "b1", "b2", "b3")["b1"]
	older := b1.Layout.Members().NextVersion()
	b1.Layout.Update(removed(older, "b3")) // b1 starts with this list.
	b1.Roster.SetMembers(older)
	if !slices.Equal(b1.added, []string{"b2"}) {
		t.Errorf("b1 connected to %v, want only b2", b1.added)
	}
}
