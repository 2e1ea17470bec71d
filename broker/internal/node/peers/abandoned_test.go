package peers

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestDataThatARecoveryHasGivenUpIsShutOut(t *testing.T) {
	b1 := startNetwork(t, "b1", "b2", "b3", "b4")["b1"]
	b1.meet("b2", "b3", "b4")
	b1.peers.Down("b2")
	members := b1.layout.Align(nil, replicate.Members{}, placement.Announced{})
	for _, name := range []string{"b2", "b3"} {
		members.Named(name).Abandoned = members.Named(name).RaftID()
	}
	b1.layout.Update(members)
	b1.peers.ShutOutAbandoned() // b3 has connected before the recovery, and b2 returns after it.
	b1.meet("b2")
	b1.peers.Admit(replicate.Members{Voters: []uint64{b1.peers.Incarnation("b2"), b1.peers.Incarnation("b3")}})

	toStop := b1.peers.ToNotify()
	for name, mayServe := range map[string]bool{"b2": false, "b3": false, "b4": true} {
		got := [...]bool{b1.peers.Trusted(name), b1.peers.AcceptsRaft(name), b1.peers.MayReceiveRaft(name), toStop[name] == 0}
		if got != [...]bool{mayServe, mayServe, mayServe, mayServe} {
			t.Errorf("BROKEN PROMISE: %s is trusted, sends entries, gets entries, and may run on: %v, want all %t", name, got, mayServe)
		}
	}
}
