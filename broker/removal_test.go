package broker

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func startMembers(t *testing.T, n int, change ...func(*Config)) *testCluster {
	t.Helper()
	c := startCluster(t, n, change...)
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	return c
}

// isRemoved reports whether the broker "by" knows that the named broker is no longer a member.
func (c *testCluster) isRemoved(name, by string) bool {
	return !slices.Contains(c.brokers[by].layout.Names(), name)
}

// remove removes a broker through b1, and waits until the broker has ended.
func (c *testCluster) remove(name string) {
	c.t.Helper()
	if err := admin.Source(sourceOf(c.brokers["b1"])).Remove(c.t.Context(), name); err != nil {
		c.t.Fatal(err)
	}
	c.awaitRemoval(name)
}

func (c *testCluster) awaitRemoval(name string) {
	c.t.Helper()
	c.eventually(name+" to be removed", func() bool { return c.isRemoved(name, "b1") })
	if c.brokers[name] == nil {
		return
	}
	if err := <-c.brokers[name].Failed(); !errors.Is(err, ErrRemoved) {
		c.t.Errorf("%s ends with %v, want ErrRemoved", name, err)
	}
	c.stop(name)
}

// joinAgain rejoins a broker with a new data directory.
func (c *testCluster) joinAgain(name string) {
	c.t.Helper()
	config := c.configs[name]
	config.Data, config.Cluster, config.Join = c.t.TempDir(), nil, []string{c.configs["b1"].Cluster["b1"]}
	config.Backbone, config.Copies, config.Groups = freeAddress(c.t, c.configs["b1"].Cluster), 0, 0
	c.configs[name] = config
	c.start(name)
}

// An admitted broker never starts. Other brokers can still be removed, and the last one has all
// data when it restarts with its old flags.
func TestTheLastBrokerGoesOnWithoutOneThatNeverCame(t *testing.T) {
	c := startMembers(t, 3)
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue)
	var want []string
	for n := range 100 {
		want = append(want, fmt.Sprint(n))
		p.publish("", "q", want[n])
	}
	p.acks(1, 100)
	c.enter("b4")
	c.remove("b3")
	c.remove("b2")
	c.stop("b1")
	c.start("b1")
	if got := confirming(t, c.address("b1")).drain("q"); !slices.Equal(got, want) {
		t.Errorf("%d messages of %d, or in another order", len(got), len(want))
	}
}

// A removed broker's vote is needed until it has left the raft group. Until then it must be able to
// restart, and a restarted peer must be able to reach it.
func TestARemovedBrokerStaysWhileItsVoteIsNeeded(t *testing.T) {
	for _, both := range []bool{false, true} {
		t.Run(fmt.Sprint("both restart: ", both), func(t *testing.T) {
			c := startMembers(t, 2)
			source := admin.Source(sourceOf(c.brokers["b1"]))
			c.eventually("b2 to lead the topology", func() bool { return source.Transfer(t.Context(), uint32(entry.Topology), "b2") == nil })
			if err := source.Remove(t.Context(), "b2"); err != nil {
				t.Fatal(err)
			}
			for !c.isRemoved("b2", "b2") { // Spin, because this state is brief.
				runtime.Gosched()
			}
			c.cut("b1")
			c.stop("b1")
			ended := make(chan error, 1)
			if both {
				c.alone["b2"] = true
				c.stop("b2")
				go func() {
					b, err := startAgain(t.Context(), c.configs["b2"])
					if err == nil {
						err = errors.Join(<-b.Failed(), b.Stop(t.Context()))
					}
					ended <- err
				}()
			}
			c.start("b1")
			if !both {
				ended <- <-c.brokers["b2"].Failed()
				c.stop("b2")
			}
			if err := <-ended; !errors.Is(err, ErrRemoved) {
				t.Errorf("b2 ends with %v, want ErrRemoved", err)
			}
			p := confirming(t, c.address("b1"))
			p.declare("q", durableQueue)
			p.publish("", "q", "m")
			p.acks(1, 1)
		})
	}
}

// A broker dies, another joins, and then the dead one is removed.
func TestADeadBrokerIsRemovedAfterAnotherHasJoined(t *testing.T) {
	c := startMembers(t, 3, func(c *Config) { c.Groups = 3 })
	c.stop("b3")
	c.join("b4")
	c.remove("b3")
	c.settles(3)
}

func TestABrokerJoinsByTheNameOfOneThatWasRemoved(t *testing.T) {
	c := startMembers(t, 4)
	c.stop("b2")
	if err := admin.Source(sourceOf(c.brokers["b1"])).Remove(t.Context(), "b3"); err != nil {
		t.Fatal(err)
	}
	c.eventually("b3 to be removed", func() bool { return c.isRemoved("b3", "b1") })
	old := c.brokers["b3"] // It may still be running.
	c.joinAgain("b3")
	if err := <-old.Failed(); !errors.Is(err, ErrRemoved) {
		t.Errorf("the first b3 ends with %v, want ErrRemoved", err)
	}
	if err := old.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	c.start("b2") // It was away all the time.
	c.eventually("b2 and the new b3 to meet", func() bool { return c.brokers["b2"].cluster.Trusted("b3") && c.brokers["b3"].cluster.Trusted("b2") })
}

func TestNobodyJoinsByTheNameOfABrokerThatIsThere(t *testing.T) {
	c := startMembers(t, 3)
	config := c.configs["b2"]
	config.Data, config.Cluster, config.Join = t.TempDir(), nil, []string{c.configs["b1"].Cluster["b1"]}
	config.Backbone, config.Copies, config.Groups = freeAddress(t, c.configs["b1"].Cluster), 0, 0
	if b, err := Start(t.Context(), config); err == nil || !strings.Contains(err.Error(), "has a broker called b2") {
		t.Errorf("Start returned %v, %v; want an error that the name is taken", b, err)
	}
	if !c.brokers["b1"].cluster.Trusted("b2") {
		t.Error("b1 no longer trusts the original b2")
	}
}

// Brokers stop after persisting that a group's copy has moved, but before dropping their own
// copies.
func TestACopyThatWasLeftBehindIsGivenUp(t *testing.T) {
	c := startMembers(t, 3)
	for _, b := range c.brokers {
		b.copies.forget = func(entry.GroupID, entry.Position) error { return errors.New("killed here") }
	}
	c.changeMembers("b1", func(m *topology.Members) { m.Copies = 1 })
	c.eventually("one copy", func() bool {
		p := c.brokers["b1"].layout.Members().Groups[firstGroup]
		return len(p.Brokers) == 1 && len(p.Before) == 0
	})
	c.stop(c.names...)
	c.start(c.names...)
	c.eventually("the others to forget theirs", func() bool {
		logs := 0
		for _, b := range c.brokers {
			if slices.Contains(b.log.Groups(), firstGroup) {
				logs++
			}
		}
		return logs == 1
	})
}

// While b2 is away, b1 needs b3 for a majority. So b3 leaves only when b2 is back.
func TestARemovedBrokerStaysWhileTheOthersAreNoMajority(t *testing.T) {
	c := startMembers(t, 3)
	c.stop("b2")
	c.eventually("b2 to be away", func() bool { return !c.brokers["b1"].cluster.Trusted("b2") })
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue)
	if err := admin.Source(sourceOf(c.brokers["b1"])).Remove(t.Context(), "b3"); err != nil {
		t.Fatal(err)
	}
	for n := range uint64(20) {
		p.publish("", "q", "m")
		p.acks(n+1, n+1)
		<-time.After(100 * time.Millisecond)
	}
	c.start("b2")
	if err := <-c.brokers["b3"].Failed(); !errors.Is(err, ErrRemoved) {
		t.Errorf("b3 ends with %v, want ErrRemoved", err)
	}
	p.publish("", "q", "m")
	p.acks(21, 21)
}

func TestBrokersAreRemovedBesideOneThatNeverCame(t *testing.T) {
	c := startMembers(t, 3)
	c.enter("b4")
	source := admin.Source(sourceOf(c.brokers["b1"]))
	if err := source.Drain(t.Context(), "b4"); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("draining a broker that never started returned %v, want ErrRefused", err)
	}
	for _, name := range []string{"b3", "b4"} {
		if err := source.Remove(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitRemoval("b3")
	c.awaitRemoval("b4")
}

// b2 has lost its data and came back as a replacement, and it dies before it has a vote.
func TestBrokersAreRemovedBesideAReplacementThatDied(t *testing.T) {
	c := startMembers(t, 5)
	c.changeMembers("b1", func(m *topology.Members) {
		m.Groups[firstGroup].Brokers, m.Groups[firstGroup].Before = []uint64{2, 5, 1}, m.Groups[firstGroup].Brokers
	})
	c.settles(3)
	c.stop("b2")
	c.eventually("b2 to be away", func() bool { return !c.brokers["b1"].cluster.Trusted("b2") })
	c.changeMembers("b1", func(m *topology.Members) {
		b := &m.Brokers[1]
		b.RaftIDs = append(slices.Clone(b.RaftIDs), 0b10<<62|1<<56|4711)
	})
	at := c.brokers["b1"].layout.BrokersOf(firstGroup)
	other := at[slices.IndexFunc(at, func(name string) bool { return name != "b1" && name != "b2" })]
	c.remove(other) // That broker also has a copy of the queues.
	c.remove("b2")
}

// The first b3 died and was removed, and another broker has joined under its name.
func TestTheFirstOfANameIsToldOfItsRemovalAtEachStart(t *testing.T) {
	c := startMembers(t, 4)
	first := c.configs["b3"]
	c.stop("b3")
	c.remove("b3")
	c.joinAgain("b3")
	for range 2 {
		b, err := Start(t.Context(), first)
		if err == nil {
			err = errors.Join(<-b.Failed(), b.Stop(t.Context()))
		}
		if !errors.Is(err, ErrRemoved) {
			t.Errorf("the first b3 ends with %v, want ErrRemoved", err)
		}
	}
	c.eventually("the other b3 to take part", func() bool { return c.brokers["b1"].cluster.Trusted("b3") })
}

// If dropping a copy fails, it is retried, and nothing of the copy stays on disk.
func TestACopyIsGivenUpThoughTheDiskFailsOnce(t *testing.T) {
	c := startMembers(t, 3)
	for _, b := range c.brokers {
		forget, failed := b.copies.forget, false
		b.copies.forget = func(g entry.GroupID, reached entry.Position) error {
			if !failed {
				failed = true
				return errors.New("no room")
			}
			return forget(g, reached)
		}
	}
	c.changeMembers("b1", func(m *topology.Members) { m.Copies = 1 })
	c.eventually("the others to forget theirs", func() bool {
		logs := 0
		for _, b := range c.brokers {
			if slices.Contains(b.log.Groups(), firstGroup) {
				logs++
			}
		}
		return logs == 1
	})
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue)
	p.publish("", "q", "m")
	p.acks(1, 1)
}
