package metadata

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestSmallestQuorumIsTrackedPerGroup(t *testing.T) {
	a, b := &topology.Queue{ID: 1, Group: 1, AckQuorum: "2"}, &topology.Queue{ID: 2, Group: 1, AckQuorum: "4"}
	c := &topology.Queue{ID: 3, Group: 1, AckQuorum: "2"}
	others := []*topology.Queue{
		{Group: 2, AckQuorum: "all"}, {Group: 2, AckQuorum: "1"}, {Group: 2}, {Group: entry.Volatile, AckQuorum: "2"},
	}
	var u smallestQuorums
	u.open(topology.New())
	for _, step := range []struct {
		added, deleted []*topology.Queue
		want           int
	}{
		{others, nil, 0}, {[]*topology.Queue{b}, nil, 4}, {[]*topology.Queue{a, c, a}, nil, 2},
		{nil, []*topology.Queue{c}, 2}, {nil, []*topology.Queue{a}, 4}, {nil, []*topology.Queue{b}, 0}, {nil, others, 0},
	} {
		u.change(step.added, step.deleted)
		if u.of(1) != step.want || u.of(2) != 0 || u.of(entry.Volatile) != 0 {
			t.Errorf("the smallest quorums of groups 1, 2 and the in-memory group are %d, %d, %d, want %d, 0, 0", u.of(1), u.of(2), u.of(entry.Volatile), step.want)
		}
	}
}

func TestElectionsFollowAPolicysSmallestQuorum(t *testing.T) {
	var u smallestQuorums
	u.open(topology.New())
	q := &topology.Queue{ID: 1, Group: 1, Name: "q", Type: "classic"}
	for _, step := range []struct {
		quorum string
		want   int
	}{{"majority", 0}, {"4", 4}, {"2", 2}, {"all", 2}} {
		attach, err := topology.Preview([]policies.Policy{{Name: "p", Pattern: "q", ApplyTo: "queues", Definition: amqp.Table{"ack-quorum": step.quorum}}})
		testsupport.Must(t, err)
		attach(q)
		u.change([]*topology.Queue{q}, nil)
		if got := u.of(1); got != step.want {
			t.Errorf("BROKEN PROMISE: with the policy's quorum %s, elections count with %d, want %d", step.quorum, got, step.want)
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
