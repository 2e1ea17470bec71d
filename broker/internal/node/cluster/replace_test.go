package cluster

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestOnlyABrokerWithoutDataBecomesAReplacement(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b2 := n["b1"], n["b2"]
	b1.logged = 7
	b1.receiveWiped("b3", gateway.NewWiped(b1.Layout.incarnation(), 3, 1, nil))
	if b1.failure != nil {
		t.Errorf("a broker with data stopped with %v, want it to keep running", b1.failure)
	}
	b2.receiveWiped("b3", gateway.NewWiped(b2.Layout.incarnation()+1, 3, 2, nil))
	if b2.failure != nil {
		t.Errorf("MsgWiped for another incarnation stopped the broker: %v", b2.failure)
	}
	b2.receiveWiped("b3", gateway.NewWiped(b2.Layout.incarnation(), 3, 2, nil))
	if !errors.Is(b2.failure, ErrDataLost) {
		t.Errorf("a broker without data stopped with %v, want ErrDataLost", b2.failure)
	}
	again, err := OpenLayout(b2.Data, LayoutConfig{Self: "b2", Cluster: b2.Layout.Names()}, 2, -1, b2.Logger)
	if err != nil || !IsReplacement(again.ID()) || again.Replicas() != 3 || again.Groups() != 2 {
		t.Errorf("the reopened layout is %+v, %v; want a replacement with 3 copies and 2 groups", again, err)
	}
}

// A broker that comes back without its data receives the message MsgWiped. The broker is not trusted
// until it is readmitted.
func TestWipedBrokerIsNotifiedAndExcluded(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b2 := n["b1"], n["b2"]
	b1.peers.record("b2", 99)
	b1.meet("b2")
	if b1.Trusted("b2") || b1.AcceptsRaft("b2") || b1.mayReceiveRaft("b2") {
		t.Error("b1 trusts the wiped broker b2 or exchanges raft messages with it, want neither")
	}
	b1.Tick()
	if !errors.Is(b2.failure, ErrDataLost) {
		t.Errorf("b2 stopped with %v, want ErrDataLost", b2.failure)
	}
	b1.PeerUp("b2", b2.Layout.replacementID())
	if b1.Trusted("b2") || !b1.AcceptsRaft("b2") || !b1.mayReceiveRaft("b2") {
		t.Error("want b1 to exchange raft messages with the replacement without trusting it yet")
	}
}

// A rebalancing may take a replica away while a replacement waits for its votes. The start must go on.
func TestAWaitForMembersSkipsACopyThatIsGone(t *testing.T) {
	b := startNetwork(t, "b1", "b2", "b3", "b4")["b3"]
	b.Layout = NewLayout(LayoutConfig{Self: "b3", Cluster: b.Layout.Names(), Replicas: 3, Groups: 1}, nil, 3)
	const group = 1
	if b.Layout.HasReplica("b3", group) || !b.Layout.HasReplica("b2", group) {
		t.Fatalf("the group is on %v, want it on b2, and not on b3", b.Layout.BrokersOf(group))
	}
	ended := raftgroup.New(raftgroup.Config{})
	ended.Abandon()
	b.elections.Put(group, &election{group: group, loop: ended})
	if err := b.AwaitMembers(t.Context(), "b2", func(replicate.Members) bool { return false }); err != nil {
		t.Errorf("the wait has failed with %v, want it to skip the group", err)
	}
}
