package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// moveTest is a cluster with one queue group, whose copies the test places.
type moveTest struct {
	*testCluster
	p    *rawClient
	sent uint64
}

func newMoveTest(t *testing.T, brokers, copies int) *moveTest {
	t.Helper()
	c := &moveTest{testCluster: startCluster(t, brokers, func(c *Config) { c.Copies = copies })}
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	return c
}

// placed returns the brokers with a copy of the group, and the brokers without.
func (c *moveTest) placed() (has, free []uint64) {
	m := c.brokers[c.running()[0]].layout.Members()
	for _, b := range m.Brokers {
		if !slices.Contains(m.Groups[firstGroup].Brokers, b.Number) {
			free = append(free, b.Number)
		}
	}
	return slices.Clone(m.Groups[firstGroup].Brokers), free
}

func numbered(number uint64) string { return fmt.Sprint("b", number) }

// place moves the group's copies to these brokers.
func (c *moveTest) place(brokers ...uint64) {
	c.t.Helper()
	c.changeMembers(c.running()[0], func(m *topology.Members) {
		p := &m.Groups[firstGroup]
		p.Before, p.Brokers = p.Brokers, brokers
	})
}

// connect sends later publishes through the named broker.
func (c *moveTest) connect(name string) { c.p = confirming(c.t, c.address(name)) }

// publish publishes n messages and waits for their confirms, whose tags start at first.
func (c *moveTest) publish(first, n uint64) {
	c.t.Helper()
	for range n {
		c.p.publish("", "q", fmt.Sprint(c.sent))
		c.sent++
	}
	c.p.acks(first, first+n-1)
}

// allThere consumes through the named broker and expects all messages in order.
func (c *moveTest) allThere(name string) {
	c.t.Helper()
	got := confirming(c.t, c.address(name)).drain("q")
	want := make([]string, c.sent)
	for n := range want {
		want[n] = fmt.Sprint(n)
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("%d messages of %d, or in another order", len(got), len(want))
	}
}

// The only copy moves away from the group's founder and back. The founder's log is then empty, and
// must not be mistaken for the group's log.
func TestTheOnlyCopyComesBack(t *testing.T) {
	c := newMoveTest(t, 3, 1)
	has, free := c.placed()
	c.connect(numbered(free[1]))
	c.p.declare("q", durableQueue)
	c.publish(1, 300)
	c.place(free[0])
	c.settles(1)
	c.publish(301, 100)
	c.place(has[0])
	c.settles(1)
	c.publish(401, 100)
	c.allThere(numbered(free[1]))
}

// A broker is away while the group's copies move. It comes back with its stale copy while the group
// has no majority and another former member starts an empty copy. The two must not elect a leader.
func TestTheOldMembersDoNotRiseAgain(t *testing.T) {
	c := newMoveTest(t, 5, 3)
	has, free := c.placed()
	x, y, z, v, w := has[0], has[1], has[2], free[0], free[1]
	c.connect(numbered(x))
	c.p.declare("q", durableQueue)
	c.publish(1, 100)
	c.stop(numbered(z))
	c.place(x, y, v)
	c.settles(3)
	c.place(x, v, w)
	c.settles(3)
	c.publish(101, 100)
	c.stop(numbered(v), numbered(w))
	c.start(numbered(z))
	c.place(x, y, v)
	c.eventually("the copy that begins anew", func() bool { return c.brokers[numbered(y)].groups.Get(firstGroup) != nil })
	over, look := time.After(3*time.Second), time.NewTicker(10*time.Millisecond)
	defer look.Stop()
	for looks := true; looks; {
		select {
		case <-look.C:
		case <-over:
			looks = false
		}
		if leader, _ := c.brokers[numbered(z)].gateways.Get(firstGroup).Known(); leader == numbered(z) || leader == numbered(y) {
			t.Fatalf("%s leads with a stale copy", leader)
		}
	}
	c.start(numbered(v), numbered(w))
	c.settles(3)
	c.connect(numbered(x))
	c.publish(1, 100)
	c.allThere(numbered(y))
}

// The broker that receives a copy is cut off as soon as it can vote. No other broker drops its copy
// in exchange.
func TestNoCopyIsGivenUpForOneThatIsLost(t *testing.T) {
	c := newMoveTest(t, 4, 3)
	has, free := c.placed()
	leader := c.leader(firstGroup)
	c.connect(leader)
	c.p.declare("q", durableQueue)
	c.publish(1, 300)
	goes := has[slices.IndexFunc(has, func(n uint64) bool { return numbered(n) != leader })]
	stay := slices.DeleteFunc(slices.Clone(has), func(n uint64) bool { return n == goes })
	c.place(append(stay, free[0])...)
	c.eventually("the new copy", func() bool { return c.brokers[numbered(free[0])].groups.Get(firstGroup) != nil })
	c.cut(numbered(free[0]))
	<-time.After(2 * time.Second) // There is no event to wait for: the test checks that nothing happens.
	if c.brokers[leader].layout.HasCopy(numbered(goes), firstGroup) != (c.brokers[numbered(goes)].groups.Get(firstGroup) != nil) {
		t.Errorf("%s has given its copy up", numbered(goes))
	}
	c.publish(301, 100)
	c.allThere(leader)
}

// A replaced broker has a different raft id, but drops copies like any other.
func TestAReplacedBrokerGivesUpItsCopy(t *testing.T) {
	c := &catchupTest{testCluster: startCluster(t, 4)}
	m := &moveTest{testCluster: c.testCluster}
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	has, free := m.placed()
	c.leader = c.testCluster.leader(firstGroup)
	mirrors := slices.DeleteFunc(slices.Clone(has), func(n uint64) bool { return numbered(n) == c.leader })
	c.away, c.third = numbered(mirrors[0]), numbered(mirrors[1])
	c.stop(c.away)
	c.approve(c.loseData())
	m.place(slices.DeleteFunc(append(free, has...), func(n uint64) bool { return n == mirrors[0] })...)
	c.settles(3)
	if c.brokers[c.away].groups.Get(firstGroup) != nil {
		t.Errorf("%s still has the group", c.away)
	}
}

// An admitted broker that never starts doesn't raise the quorum: two of three are still enough for
// a change.
func TestABrokerThatNeverComesHasNoVote(t *testing.T) {
	c := newMoveTest(t, 3, 3)
	c.enter("a0")
	c.stop("b3")
	c.connect("b1")
	c.p.declare("q", durableQueue)
	c.publish(1, 10)
	c.start("b3") // The newcomer's name sorts before the founders' names.
	c.allThere("b3")
	c.leader(entry.Topology)
}
