package cluster

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
)

func TestOnlyABrokerWithoutDataBecomesAReplacement(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b2 := n["b1"], n["b2"]
	b1.logged = 7
	b1.Replacements.receiveWiped("b3", peermsg.Wiped{Incarnation: b1.Layout.Incarnation(), Replicas: 3, Groups: 1})
	if b1.failure != nil {
		t.Errorf("a broker with data stopped with %v, want it to keep running", b1.failure)
	}
	b2.Replacements.receiveWiped("b3", peermsg.Wiped{Incarnation: b2.Layout.Incarnation() + 1, Replicas: 3, Groups: 2})
	if b2.failure != nil {
		t.Errorf("peermsg.Wiped for another incarnation stopped the broker: %v", b2.failure)
	}
	b2.Replacements.receiveWiped("b3", peermsg.Wiped{Incarnation: b2.Layout.Incarnation(), Replicas: 3, Groups: 2})
	if !errors.Is(b2.failure, ErrDataLost) {
		t.Errorf("a broker without data stopped with %v, want ErrDataLost", b2.failure)
	}
	again, err := datadir.OpenLayout(b2.Data, placement.LayoutConfig{Self: "b2", Cluster: b2.Layout.Names()}, 2, -1, b2.Logger)
	if err != nil || !placement.IsReplacement(again.ID()) || again.Replicas() != 3 || again.Groups() != 2 {
		t.Errorf("the reopened layout is %+v, %v; want a replacement with 3 copies and 2 groups", again, err)
	}
}

// A broker that comes back without its data receives the message peermsg.Wiped. The broker is not trusted
// until it is readmitted.
func TestWipedBrokerIsNotifiedAndExcluded(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, b2 := n["b1"], n["b2"]
	b1.Peers.Record("b2", 99)
	b1.meet("b2")
	if b1.Peers.Trusted("b2") || b1.Peers.AcceptsRaft("b2") || b1.Peers.MayReceiveRaft("b2") {
		t.Error("b1 trusts the wiped broker b2 or exchanges raft messages with it, want neither")
	}
	b1.Tick()
	if !errors.Is(b2.failure, ErrDataLost) {
		t.Errorf("b2 stopped with %v, want ErrDataLost", b2.failure)
	}
	b1.PeerUp("b2", b2.Layout.ReplacementID())
	if b1.Peers.Trusted("b2") || !b1.Peers.AcceptsRaft("b2") || !b1.Peers.MayReceiveRaft("b2") {
		t.Error("want b1 to exchange raft messages with the replacement without trusting it yet")
	}
}
