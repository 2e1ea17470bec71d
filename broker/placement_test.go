package broker_test

import (
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// moveTest is a cluster with one queue group. The test chooses which brokers have the group's replicas.
type moveTest struct {
	*testCluster
	p    *bt.Raw
	sent uint64
}

func newMoveTest(t *testing.T, brokers, replicas int, change ...func(*broker.Config)) *moveTest {
	t.Helper()
	return &moveTest{testCluster: startFormedCluster(t, brokers, append(change, func(c *broker.Config) { c.Copies = replicas })...)}
}

// placed returns the brokers that have a replica of the group, and the brokers that have none.
func (c *moveTest) placed() (has, free []uint64) {
	m := c.Brokers[c.Running()[0]].Layout().Members()
	for _, b := range m.Brokers {
		if !slices.Contains(m.Groups[bt.FirstGroup].Brokers, b.Number) {
			free = append(free, b.Number)
		}
	}
	return slices.Clone(m.Groups[bt.FirstGroup].Brokers), free
}

func brokerName(number uint64) string { return fmt.Sprint("b", number) }

// place moves the group's replicas to these brokers.
func (c *moveTest) place(brokers ...uint64) {
	c.T.Helper()
	c.changeMembers(c.Running()[0], func(m *memberlist.Members) {
		p := &m.Groups[bt.FirstGroup]
		p.Before, p.Brokers = p.Brokers, brokers
	})
}

// connect sends later publishes through the named broker.
func (c *moveTest) connect(name string) { c.p = bt.Confirming(c.T, c.Address(name)) }

// publishNext publishes n messages and waits for their confirms, which must begin at the given
// delivery tag.
func (c *moveTest) publishNext(first, n uint64) {
	c.T.Helper()
	for range n {
		c.p.Publish("", "q", fmt.Sprint(c.sent))
		c.sent++
	}
	c.p.ExpectAcks(first, first+n-1)
}

// allThere consumes through the named broker and expects all messages in order.
func (c *moveTest) allThere(name string) {
	c.T.Helper()
	bt.Confirming(c.T, c.Address(name)).ExpectQueue("q", bt.Numbers(int(c.sent))...)
}

// A broker is away while the group's replicas move, and comes back with a stale replica. By then a
// majority of the group's members is down, and another former member starts an empty replica. The two
// former members must not elect a leader.
func TestFormerMembersCannotElectALeader(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := newMoveTest(t, 5, 3)
	has, free := c.placed()
	x, y, z, v, w := has[0], has[1], has[2], free[0], free[1]
	c.connect(brokerName(x))
	c.p.Declare("q", bt.DurableQueue)
	c.publishNext(1, 100)
	c.Stop(brokerName(z))
	c.place(x, y, v)
	c.AwaitReplicas(3)
	c.place(x, v, w)
	c.AwaitReplicas(3)
	c.publishNext(101, 100)
	c.Stop(brokerName(v), brokerName(w))
	c.Start(brokerName(z))
	c.place(x, y, v)
	c.Eventually("the empty replica to be opened", func() bool { return c.Brokers[brokerName(y)].Groups().Get(bt.FirstGroup) != nil })
	over, look := time.After(3*time.Second), time.NewTicker(10*time.Millisecond)
	defer look.Stop()
	for looks := true; looks; {
		select {
		case <-look.C:
		case <-over:
			looks = false
		}
		if leader, _ := c.Brokers[brokerName(z)].Gateways().Get(bt.FirstGroup).Known(); leader == brokerName(z) || leader == brokerName(y) {
			t.Fatalf("%s leads with a stale replica", leader)
		}
	}
	c.Start(brokerName(v), brokerName(w))
	c.AwaitReplicas(3)
	c.connect(brokerName(x))
	c.publishNext(1, 100)
	c.allThere(brokerName(y))
}

// promotionWatcher reads a broker's log. It is called with the name of each learner that the broker
// proposes as a voter, before the proposal leaves the broker.
type promotionWatcher func(name string)

var promotionLine = regexp.MustCompile(`change=ConfChangeAddNode .*broker=(\w+)`)

func (w promotionWatcher) Write(line []byte) (int, error) {
	if found := promotionLine.FindSubmatch(line); found != nil {
		w(string(found[1]))
	}
	return len(line), nil
}

// The broker that receives a new replica is partitioned as soon as it can vote. While the new replica is
// unreachable, no other broker may drop its old replica.
func TestOldCopyIsKeptWhileNewCopyIsUnreachable(t *testing.T) {
	t.Parallel()
	var c *moveTest
	var once sync.Once
	watcher := slog.NewTextHandler(promotionWatcher(func(name string) {
		once.Do(func() {
			c.dropRaftFrom(name, c.Names...)
			for _, other := range c.Names {
				c.dropRaftFrom(other, name)
			}
		})
	}), nil)
	c = newMoveTest(t, 4, 3, func(c *broker.Config) { c.Logger = slog.New(slog.NewMultiHandler(c.Logger.Handler(), watcher)) })
	has, free := c.placed()
	stays, goes, comes := brokerName(has[0]), brokerName(has[2]), brokerName(free[0])
	c.connect(stays)
	c.p.Declare("q", bt.DurableQueue)
	c.publishNext(1, 300)
	c.place(has[0], has[1], free[0])
	votes := func(name string) bool {
		g, id := c.Brokers[stays].Groups().Get(bt.FirstGroup), c.Brokers[name].Layout().ID()
		return bt.ValueOf[bool](t)(raftgroup.Ask(t.Context(), g.Loop(), func() bool { return slices.Contains(g.Node().Members().Voters, id) }))
	}
	wait.For(t, "the new replica to become a voter", func() bool { return votes(comes) })
	// The leader considers the next change at each tick, and it takes many ticks to give up on a mirror.
	wait.For(t, "the leader to miss the new replica", func() bool {
		mirrors := c.Group(c.Leader(bt.FirstGroup, comes), bt.FirstGroup).Mirrors
		return slices.ContainsFunc(mirrors, func(m apitypes.Mirror) bool { return m.Name == comes && !m.Heard })
	})
	c.publishNext(301, 100)
	if !votes(goes) || !c.HasReplica(goes, bt.FirstGroup) {
		t.Fatalf("%s has lost its vote or its replica, want both kept while %s is unreachable", goes, comes)
	}
	c.dropped.Clear()
	wait.For(t, "the old replica to be dropped", func() bool { return !c.HasReplica(goes, bt.FirstGroup) })
	c.allThere(comes)
}
