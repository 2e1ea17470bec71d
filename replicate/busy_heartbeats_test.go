package replicate

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// heartbeats advances the leader, and returns the recipients of its heartbeats.
func (s *script) heartbeats() (to []uint64) {
	leader := s.members[0]
	s.advance(leader)
	for _, m := range leader.sent {
		if m.GetType() == raftpb.MsgHeartbeat {
			to = append(to, m.GetTo())
		}
	}
	return to
}

func TestOnlyMirrorsThatAcknowledgeEntriesGetNoHeartbeats(t *testing.T) {
	s, leader := lazyGroup(t)
	tick := func(when string, among []uint64, want ...uint64) {
		t.Helper()
		leader.node.Tick()
		if got := s.heartbeats(); !slices.Equal(got, want) {
			t.Errorf("%s, heartbeats go to %v, want %v", when, got, want)
		}
		s.exchange(among)
	}
	leader.node.Outbox().ExpectQuorum(QuorumAll)
	for range 2 * leaseTicks {
		s.put("to both")
		s.exchange(nil)
		tick("while both mirrors store entries", nil)
	}
	if !leader.node.HoldsLease() {
		t.Error("the acks have not renewed the lease")
	}
	tick("without entries", nil, 2, 3)

	s.put("lost on its way to member 3")
	s.exchange([]uint64{1, 2})
	tick("after a loss", nil, 3)
	if got, want := s.members[2].node.Status().Last, leader.node.Status().Last; got != want {
		t.Errorf("member 3 has the log up to %v after the heartbeat, want %v", got, want)
	}
}

func TestAReadGetsItsHeartbeatsBesideEntries(t *testing.T) {
	s, leader := lazyGroup(t)
	s.put("entry")
	s.exchange(nil)
	leader.node.ReadIndex(1)
	if got := s.heartbeats(); len(got) != 2 {
		t.Errorf("heartbeats go to %v, want both mirrors", got)
	}
}
