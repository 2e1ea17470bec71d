package broker_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// A broker is admitted to the cluster but never starts. This does not prevent the removal of other
// brokers. The last remaining broker has all data when it restarts with its old flags.
func TestClusterShrinksToOneDespiteNeverStartedMember(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue)
	p.PublishNumbers("q", 100)
	p.ExpectAcks(1, 100)
	c.enter("b4")
	c.Remove("b3")
	c.Remove("b2")
	c.Stop("b1")
	c.Start("b1")
	bt.Confirming(t, c.Address("b1")).ExpectQueue("q", bt.Numbers(100)...)
}

// A removed broker's vote is needed until that broker has left the raft group. Until then the broker
// must be able to restart, and a restarted peer must be able to reach it.
func TestARemovedBrokerStaysWhileItsVoteIsNeeded(t *testing.T) {
	t.Parallel()
	for _, both := range []bool{false, true} {
		t.Run(fmt.Sprint("both restart: ", both), func(t *testing.T) {
			t.Parallel()
			c := startFormedCluster(t, 2)
			source := httpserver.ClusterAdmin(c.Brokers["b1"].Source().Admin)
			c.Eventually("b2 to lead the topology", func() bool { return source.Transfer(t.Context(), uint32(entry.Topology), "b2") == nil })
			bt.Must(t, source.Remove(t.Context(), "b2"))
			for slices.Contains(c.Brokers["b2"].Layout().Names(), "b2") { // Spin: b2 keeps its vote for only a moment after its removal.
				runtime.Gosched()
			}
			c.cut("b1")
			c.Stop("b1")
			ended := make(chan error, 1)
			if both {
				c.Isolated["b2"] = true
				c.Stop("b2")
				go func() {
					b, err := c.StartRetrying(t.Context(), c.Configs["b2"])
					if err == nil {
						err = errors.Join(<-b.Failed(), b.Stop(t.Context()))
					}
					ended <- err
				}()
			}
			c.Start("b1")
			if !both {
				ended <- <-c.Brokers["b2"].Failed()
				c.Stop("b2")
			}
			testsupport.ExpectError(t, "b2", <-ended, broker.ErrRemoved)
			p := bt.Confirming(t, c.Address("b1"))
			p.Declare("q", bt.DurableQueue)
			p.Publish("", "q", "m")
			p.ExpectAcks(1, 1)
		})
	}
}

// awaitOneLog waits until only one broker has a log of the first group.
func (c *testCluster) awaitOneLog() {
	c.T.Helper()
	c.Eventually("the other brokers to drop their replicas", func() bool {
		logs := 0
		for _, b := range c.Brokers {
			if slices.Contains(b.Log().Groups(), bt.FirstGroup) {
				logs++
			}
		}
		return logs == 1
	})
}

// The brokers stop after they have persisted the new placement of a group's replicas, but before they
// have dropped their own replicas.
func TestLeftoverCopyIsDroppedAfterRestart(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	for _, b := range c.Brokers {
		b.BeforeDroppingReplica(func() error { return errors.New("killed here") })
	}
	c.changeMembers("b1", func(m *memberlist.Members) { m.Replicas = 1 })
	c.Eventually("the group to have one replica", func() bool {
		p := c.Brokers["b1"].Layout().Members().Groups[bt.FirstGroup]
		return len(p.Brokers) == 1 && len(p.Before) == 0
	})
	c.Stop(c.Names...)
	c.Start(c.Names...)
	c.awaitOneLog()
}

func TestRemovalSucceedsDespiteNeverStartedMember(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	c.enter("b4")
	c.Post("b1", "drain", apitypes.Member{Broker: "b4"}, 409) // b4 has never started.
	for _, name := range []string{"b3", "b4"} {
		c.Post("b1", "remove", apitypes.Member{Broker: name}, 200)
	}
	c.AwaitRemoval("b3")
	c.AwaitRemoval("b4")
}

// b2 loses its data and comes back as a replacement. The replacement dies before it can vote.
func TestRemovalSucceedsDespiteDeadReplacement(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 5)
	c.changeMembers("b1", func(m *memberlist.Members) {
		m.Groups[bt.FirstGroup].Brokers, m.Groups[bt.FirstGroup].Before = []uint64{2, 5, 1}, m.Groups[bt.FirstGroup].Brokers
	})
	c.AwaitReplicas(3)
	c.Stop("b2")
	c.Eventually("b2 to become unreachable", func() bool { return !c.Reaches("b1", "b2") })
	c.changeMembers("b1", func(m *memberlist.Members) {
		b := &m.Brokers[1]
		b.RaftIDs = append(slices.Clone(b.RaftIDs), 0b10<<62|1<<56|4711)
	})
	at := c.Brokers["b1"].Layout().BrokersOf(bt.FirstGroup)
	other := at[slices.IndexFunc(at, func(name string) bool { return name != "b1" && name != "b2" })]
	c.Remove(other) // That broker also has a replica of the queues.
	c.Remove("b2")
}

// A failed attempt to drop a replica is retried, and nothing of the replica stays on disk.
func TestDroppingACopyIsRetriedAfterDiskError(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	for _, b := range c.Brokers {
		failed := false
		b.BeforeDroppingReplica(func() error {
			if !failed {
				failed = true
				return errors.New("no room")
			}
			return nil
		})
	}
	c.changeMembers("b1", func(m *memberlist.Members) { m.Replicas = 1 })
	c.awaitOneLog()
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue)
	p.Publish("", "q", "m")
	p.ExpectAcks(1, 1)
}
