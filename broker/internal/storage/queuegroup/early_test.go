package queuegroup

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// joinableCluster is the Cluster of a standalone broker, until another broker joins.
type joinableCluster struct {
	Cluster
	joined bool
}

func (c *joinableCluster) Alone() bool                    { return !c.joined }
func (*joinableCluster) Votes(entry.GroupID, string) bool { return true }
func (*joinableCluster) HasRoom(string, int) bool         { return false }

// earlyConsensus counts the early entries.
type earlyConsensus struct {
	heldConsensus
	early int
}

func (o *earlyConsensus) MarkEarly() { o.early++ }

// newUnsyncedLeader returns a standalone leader whose message 2 is ready, below the high-water mark, and
// not durable yet. The leader commits nothing more while the field "held" of its consensus is set.
func newUnsyncedLeader(t *testing.T) (*leaderUnderTest, *earlyConsensus) {
	u, b1, _ := newLeaderWithTwoPeers(t)
	b1.consume(1, prefetch(1))
	u.publish(1)
	b1.expect("1")
	order := &earlyConsensus{heldConsensus: heldConsensus{Consensus: u.consensus}}
	u.setConsensus(order)
	u.setCluster(new(joinableCluster))
	b1.Submit(&gateway.Submission{Ops: publishOps(), Early: true})
	u.expectLeft(1, 1)
	if order.early != 1 {
		t.Fatalf("%d entries are early, want 1", order.early)
	}
	order.held = true
	return u, order
}

func TestABrokerThatJoinsGetsOnlyDurableMessages(t *testing.T) {
	u, order := newUnsyncedLeader(t)
	b1, b2 := u.peers[0], u.peers[1]
	u.config.Cluster.(*joinableCluster).joined = true
	b2.consume(2)
	b2.expect("")
	order.held = false
	b2.expect("2")
	b1.Submit(&gateway.Submission{Ops: publishOps(), Early: true})
	b2.expect("3")
	if order.early != 1 {
		t.Errorf("%d entries are early, want only the one from before the join", order.early)
	}
}

func TestAListShowsOnlyDurableMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, order := newUnsyncedLeader(t)
		listed := make(chan int, 1)
		go func() {
			list, _ := u.Operator.Browse(t.Context(), linkQueue, 0, 9, true)
			listed <- len(list)
		}()
		synctest.Wait()
		u.run()
		synctest.Wait()
		if len(listed) > 0 {
			t.Fatal("the messages are listed, want the list to wait for the disk")
		}
		order.held = false
		u.run()
		if n := <-listed; n != 2 || order.early != 1 {
			t.Errorf("%d messages are listed after %d early entries, want 2 after 1", n, order.early)
		}
	})
}
