package replicate

import "testing"

// A mirror can ask for lost entries even while the leader sends no heartbeats.
func TestAskLeaderRecoversMissedEntries(t *testing.T) {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t)
	c.exchange(t, 1, 2, 3)
	propose(t, leader, "a")
	c.exchange(t, 1, 2) // Member 3 misses the append.
	behind, had := c[2], len(c[2].applied)
	behind.node.AskLeader()
	c.exchange(t, 1, 2, 3)
	if len(behind.applied) <= had {
		t.Errorf("the mirror has still applied only %d entries, want more", had)
	}
}
