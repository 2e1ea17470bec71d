package metadata

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestSmallestQuorumIsTrackedPerGroup(t *testing.T) {
	a, b := &topology.Queue{Group: 1, AckQuorum: "2"}, &topology.Queue{Group: 1, AckQuorum: "4"}
	others := []*topology.Queue{
		{Group: 2, AckQuorum: "all"}, {Group: 2, AckQuorum: "1"}, {Group: 2}, {Group: entry.Volatile, AckQuorum: "2"},
	}
	var u smallestQuorums
	u.open(topology.New())
	for _, step := range []struct {
		added, deleted []*topology.Queue
		want           int
	}{
		{others, nil, 0}, {[]*topology.Queue{b}, nil, 4}, {[]*topology.Queue{a, a}, nil, 2},
		{nil, []*topology.Queue{a}, 2}, {nil, []*topology.Queue{a}, 4}, {nil, []*topology.Queue{b}, 0}, {nil, others, 0},
	} {
		u.change(step.added, step.deleted)
		if u.of(1) != step.want || u.of(2) != 0 || u.of(entry.Volatile) != 0 {
			t.Errorf("the smallest quorums of groups 1, 2 and the in-memory group are %d, %d, %d, want %d, 0, 0", u.of(1), u.of(2), u.of(entry.Volatile), step.want)
		}
	}
}

func TestSmallestQuorumAssumesTheWorstUntilCaughtUp(t *testing.T) {
	m := New(Config{Cluster: new(cluster.Cluster), Layout: placement.NewLayout(placement.LayoutConfig{Self: "a", Cluster: []string{"a", "b", "c", "d", "e"}, Replicas: 5}, nil, 0)}, topology.New())
	if n, assumed := m.SmallestQuorum(1); n != 2 || !assumed {
		t.Errorf("SmallestQuorum = %d, %t before the topology has caught up, want an assumed 2", n, assumed)
	}
	if n, _ := m.SmallestQuorum(entry.Topology); n != 0 {
		t.Errorf("SmallestQuorum of the topology = %d, want 0", n)
	}
	m.replica.caughtUp.Store(true)
	m.replica.quorums.change([]*topology.Queue{{Group: 1, AckQuorum: "4"}}, nil)
	for usual, want := range map[string][2]int{"majority": {4, 0}, "leader": {4, 0}, "2": {2, 2}, "all": {4, 0}} {
		m.AckQuorum = usual
		one, assumed := m.SmallestQuorum(1)
		two, _ := m.SmallestQuorum(2)
		if one != want[0] || two != want[1] || assumed {
			t.Errorf("with the default quorum %s, the smallest quorums are %d and %d, want %v", usual, one, two, want)
		}
	}
}
