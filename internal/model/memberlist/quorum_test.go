package memberlist

import "testing"

func TestAGroupThatHasYetToShrinkCountsOnlyItsFutureVoters(t *testing.T) {
	m := &Members{Brokers: make([]Member, 7), Groups: []Placement{{Brokers: []uint64{1, 2, 3, 4, 5}}}}
	for i := range m.Brokers {
		m.Brokers[i].State = Active
	}
	for replicas, want := range map[uint64]int{1: 1, 3: 3, 5: 5, 7: 5} {
		m.Replicas = replicas
		if got := m.QuorumVoters(0); got != want {
			t.Errorf("BROKEN PROMISE: with %d replicas, a group of five counts %d voters, want %d", replicas, got, want)
		}
	}
}
