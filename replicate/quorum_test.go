package replicate

import "testing"

func TestALeaderHoldsItsLeaseWhileAMajorityAnswers(t *testing.T) {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t)
	expect := func(what string, want bool) {
		t.Helper()
		if got := leader.node.HoldsLease(); got != want {
			t.Errorf("%s: HoldsLease() = %t, want %t", what, got, want)
		}
	}
	expect("just after the election", true)
	leader.node.PeerDown(2)
	expect("one mirror is down", true)
	leader.node.PeerDown(3)
	expect("all mirrors are down", false)
	leader.node.Tick()
	c.exchange(t, 1, 3)
	expect("one mirror answered again", true)
	for range leaseTicks {
		leader.node.Tick()
	}
	expect("no mirror answers", false)
	if !leader.node.contacts.heardFromMajority() {
		t.Error("heardFromMajority became false before the election timeout")
	}
}
