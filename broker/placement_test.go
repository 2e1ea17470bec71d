package broker_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// moveTest is a cluster with one queue group. The test chooses which brokers have the group's copies.
type moveTest struct {
	*testCluster
	p    *bt.Raw
	sent uint64
}

func newMoveTest(t *testing.T, brokers, copies int) *moveTest {
	t.Helper()
	c := &moveTest{testCluster: startFormedCluster(t, brokers, func(c *broker.Config) { c.Copies = copies })}
	return c
}

// placed returns the brokers that have a copy of the group, and the brokers that have none.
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

// place moves the group's copies to these brokers.
func (c *moveTest) place(brokers ...uint64) {
	c.T.Helper()
	c.changeMembers(c.Running()[0], func(m *topology.Members) {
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

// A broker is away while the group's copies move, and comes back with a stale copy. By then a
// majority of the group's members is down, and another former member starts an empty copy. The two
// former members must not elect a leader.
func TestFormerMembersCannotElectALeader(t *testing.T) {
	t.Parallel()
	c := newMoveTest(t, 5, 3)
	has, free := c.placed()
	x, y, z, v, w := has[0], has[1], has[2], free[0], free[1]
	c.connect(brokerName(x))
	c.p.Declare("q", bt.DurableQueue)
	c.publishNext(1, 100)
	c.Stop(brokerName(z))
	c.place(x, y, v)
	c.AwaitCopies(3)
	c.place(x, v, w)
	c.AwaitCopies(3)
	c.publishNext(101, 100)
	c.Stop(brokerName(v), brokerName(w))
	c.Start(brokerName(z))
	c.place(x, y, v)
	c.Eventually("the empty copy to be opened", func() bool { return c.Brokers[brokerName(y)].Groups().Get(bt.FirstGroup) != nil })
	over, look := time.After(3*time.Second), time.NewTicker(10*time.Millisecond)
	defer look.Stop()
	for looks := true; looks; {
		select {
		case <-look.C:
		case <-over:
			looks = false
		}
		if leader, _ := c.Brokers[brokerName(z)].Gateways().Get(bt.FirstGroup).Known(); leader == brokerName(z) || leader == brokerName(y) {
			t.Fatalf("%s leads with a stale copy", leader)
		}
	}
	c.Start(brokerName(v), brokerName(w))
	c.AwaitCopies(3)
	c.connect(brokerName(x))
	c.publishNext(1, 100)
	c.allThere(brokerName(y))
}

// The broker that receives a new copy is cut off as soon as it can vote. While the new copy is
// unreachable, no other broker may drop its old copy.
func TestOldCopyIsKeptWhileNewCopyIsUnreachable(t *testing.T) {
	t.Parallel()
	c := newMoveTest(t, 4, 3)
	has, free := c.placed()
	leader := c.Leader(bt.FirstGroup)
	c.connect(leader)
	c.p.Declare("q", bt.DurableQueue)
	c.publishNext(1, 300)
	goes := has[slices.IndexFunc(has, func(n uint64) bool { return brokerName(n) != leader })]
	stay := slices.DeleteFunc(slices.Clone(has), func(n uint64) bool { return n == goes })
	c.place(append(stay, free[0])...)
	c.Eventually("the new copy to be opened", func() bool { return c.Brokers[brokerName(free[0])].Groups().Get(bt.FirstGroup) != nil })
	c.cut(brokerName(free[0]))
	<-time.After(2 * time.Second) // There is no event to wait for: the test checks that nothing happens.
	if c.Brokers[leader].Layout().HasCopy(brokerName(goes), bt.FirstGroup) != (c.Brokers[brokerName(goes)].Groups().Get(bt.FirstGroup) != nil) {
		t.Errorf("%s has dropped its copy, want the copy kept", brokerName(goes))
	}
	c.publishNext(301, 100)
	c.allThere(leader)
}

// A replaced broker has a different raft id, but drops copies like any other.
func TestAReplacedBrokerGivesUpItsCopy(t *testing.T) {
	t.Parallel()
	c := &catchupTest{testCluster: startFormedCluster(t, 4)}
	m := &moveTest{testCluster: c.testCluster}
	has, free := m.placed()
	c.leader = c.PreferredLeader(bt.FirstGroup)
	mirrors := slices.DeleteFunc(slices.Clone(has), func(n uint64) bool { return brokerName(n) == c.leader })
	c.away, c.third = brokerName(mirrors[0]), brokerName(mirrors[1])
	c.Stop(c.away)
	c.approve(c.loseData())
	m.place(slices.DeleteFunc(append(free, has...), func(n uint64) bool { return n == mirrors[0] })...)
	c.AwaitCopies(3)
	if c.Brokers[c.away].Groups().Get(bt.FirstGroup) != nil {
		t.Errorf("%s still has a copy of the group, want the copy dropped", c.away)
	}
}

// A broker that was admitted to the cluster but never starts doesn't raise the quorum. Two of the
// other three brokers are still enough to change the topology.
func TestNeverStartedBrokerHasNoVote(t *testing.T) {
	t.Parallel()
	c := newMoveTest(t, 3, 3)
	c.enter("a0")
	c.Stop("b3")
	c.connect("b1")
	c.p.Declare("q", bt.DurableQueue)
	c.publishNext(1, 10)
	c.Start("b3") // The newcomer's name sorts before the founders' names.
	c.allThere("b3")
	c.Leader(entry.Topology)
}
