package leaders

import (
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/replicate"
)

// A rebalancing may take a replica away while a replacement waits for its votes. The start must go on.
func TestAWaitForMembersSkipsACopyThatIsGone(t *testing.T) {
	b := newBroker(t, "b3", "b1", "b2", "b3", "b4")
	b.Layout = placement.NewLayout(placement.LayoutConfig{Self: "b3", Cluster: b.Layout.Names(), Replicas: 3, Groups: 1}, nil, 3)
	const group = 1
	if b.Layout.HasReplica("b3", group) || !b.Layout.HasReplica("b2", group) {
		t.Fatalf("the group is on %v, want it on b2, and not on b3", b.Layout.BrokersOf(group))
	}
	ended := raftgroup.New(raftgroup.Config{})
	ended.Abandon()
	b.byGroup.Put(group, &election{group: group, loop: ended})
	if err := b.AwaitMembers(t.Context(), "b2", func(replicate.Members) bool { return false }); err != nil {
		t.Errorf("the wait has failed with %v, want it to skip the group", err)
	}
}

func TestAGroupHasVotersWhileItsReplicaIsRemoved(t *testing.T) {
	b := newBroker(t, "b1", "b1", "b2", "b3")
	const group, rounds = 1, 100_000
	b.Layout = placement.NewLayout(placement.LayoutConfig{Self: "b1", Cluster: b.Layout.Names(), Replicas: 3, Groups: 1}, nil, 1)
	e := &election{group: group}
	e.votes.Store(true)
	e.known.Store(&[]string{"b1", "b2", "b3"})
	var remover sync.WaitGroup
	defer remover.Wait()
	remover.Go(func() {
		for range rounds {
			b.byGroup.Put(group, e)
			b.byGroup.Delete(group)
		}
	})
	for range rounds {
		if got := b.votersOf(group); len(got) != 3 {
			t.Fatalf("the voters are %q, want all three brokers", got)
		}
	}
}
