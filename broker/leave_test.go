package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// While clients publish, a broker is drained, stopped, started and given its share again. Then it
// is removed. It can't start with its old data, and joins again with an empty directory.
func TestABrokerLeavesWhileClientsGoOn(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups = 5 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	p := confirming(t, c.address("b1"))
	const queues, each = 5, 200
	for q := range queues {
		p.declare(fmt.Sprint("q", q), durableQueue)
	}
	source, sent := admin.Source(sourceOf(c.brokers["b2"])), 0
	publish := func() {
		for range each {
			p.publish("", fmt.Sprint("q", sent%queues), fmt.Sprint(sent))
			sent++
		}
	}
	// under runs do between publishes, and waits until done holds and all publishes are confirmed.
	under := func(what string, do func() error, done func(httpapi.Cluster) bool) {
		t.Helper()
		first := uint64(sent + 1)
		publish()
		if err := do(); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		publish()
		c.eventually(what, func() bool {
			shares := source.ClusterWithShares()
			return shares.MovesLeft == 0 && done(shares)
		})
		publish()
		p.acks(first, uint64(sent))
	}
	hasShare := func(s httpapi.Cluster) bool { return shareOf(s, "b4").Copies > 2 }
	change := func(f func(context.Context, string) error) func() error {
		return func() error { return f(t.Context(), "b4") }
	}

	under("joined", func() error { c.join("b4"); return nil }, hasShare)
	under("drained", change(source.Drain), func(s httpapi.Cluster) bool {
		b4 := shareOf(s, "b4")
		return b4.MayStop && b4.Copies == 0 && b4.Leads == 0
	})
	c.stop("b4")
	under("away", func() error { return nil }, func(s httpapi.Cluster) bool { return shareOf(s, "b4").Copies == 0 })
	c.start("b4")
	under("back", change(source.Undrain), hasShare)
	under("placed", func() error { return source.Place(t.Context(), 2, []string{"b4", "b3", "b1"}) }, func(httpapi.Cluster) bool {
		return c.brokers["b2"].groups.Get(2) == nil && c.brokers["b4"].groups.Get(2) != nil
	})
	removed := c.brokers["b4"]
	under("removed", change(source.Remove), func(s httpapi.Cluster) bool { return len(s.Brokers) == 3 })
	if err := <-removed.Failed(); !errors.Is(err, ErrRemoved) {
		t.Errorf("the removed broker ends with %v, want ErrRemoved", err)
	}
	c.stop("b4")
	if b, err := Start(t.Context(), c.configs["b4"]); err == nil || !strings.Contains(err.Error(), "removed from") {
		t.Errorf("starting a removed broker returned %v, %v; want a refusal", b, err)
	}
	if err := source.Remove(t.Context(), "b4"); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("a second removal returned %v, want ErrNotFound", err)
	}
	config := c.configs["b4"]
	config.Data = t.TempDir()
	c.configs["b4"] = config
	under("joined again", func() error { c.start("b4"); return nil }, hasShare)
	c.stop("b4")
	under("removed while away", change(source.Remove), func(s httpapi.Cluster) bool { return len(s.Brokers) == 3 })
	if b, err := Start(t.Context(), c.configs["b4"]); !errors.Is(err, ErrRemoved) {
		t.Errorf("starting a broker that was removed while away returned %v, %v; want ErrRemoved", b, err)
	}

	reader := confirming(t, c.address("b3"))
	for q := range queues {
		var want []string
		for n := q; n < sent; n += queues {
			want = append(want, fmt.Sprint(n))
		}
		if got := reader.drain(fmt.Sprint("q", q)); !slices.Equal(got, want) {
			t.Errorf("queue %d: %d messages of %d, or in another order", q, len(got), len(want))
		}
	}
}

func TestABrokerIsNotRemovedWithTheOnlyCopyOfQueues(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups, c.Copies = 3, 1 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	p := confirming(t, c.address("b1"))
	var lost []string
	for q := range 12 {
		name := fmt.Sprint("q", q)
		p.declare(name, durableQueue)
		if group := c.brokers["b1"].metadata.Queue("/", name).Group; c.brokers["b1"].layout.HasCopy("b3", group) {
			lost = append(lost, fmt.Sprintf("%q in %q", name, "/"))
		}
	}
	c.stop("b3")
	source := admin.Source(sourceOf(c.brokers["b1"]))
	c.eventually("b3 to be away", func() bool { return !c.brokers["b1"].cluster.Trusted("b3") })
	err := source.Remove(t.Context(), "b3")
	if !errors.Is(err, httpapi.ErrRefused) || len(lost) == 0 || !strings.Contains(err.Error(), strings.Join(lost[:min(len(lost), 10)], ", ")) {
		t.Errorf("the removal returned %v, want a refusal that names the queues %q", err, lost)
	}
}

func TestTwoOfThreeBrokersMayNotBothBeStopped(t *testing.T) {
	c := startMembers(t, 3)
	source := admin.Source(sourceOf(c.brokers["b1"]))
	order := func(change func(context.Context, string) error, name string) {
		t.Helper()
		if err := change(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if err := source.Place(t.Context(), 1, []string{"b2", "b3", "b1"}); err != nil { // b2 and b3 prefer each other as leaders.
		t.Fatal(err)
	}
	order(source.Drain, "b3")
	c.eventually("b3 to be drained", func() bool { return shareOf(source.ClusterWithShares(), "b3").MayStop })
	order(source.Drain, "b2")
	c.eventually("b1 to lead both groups", func() bool { return shareOf(source.ClusterWithShares(), "b1").Leads == 2 })
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-ack-quorum": int32(3)} })
	p.publish("", "q", "all three are up to date")
	p.acked(1)
	if shareOf(source.ClusterWithShares(), "b2").MayStop {
		t.Error("b2 may be stopped, want it to wait while b3 is drained")
	}
	order(source.Undrain, "b3")
	c.eventually("b2 to be drained", func() bool { return shareOf(source.ClusterWithShares(), "b2").MayStop })
}

// shareOf returns the named broker, or zeros if it is not a member.
func shareOf(c httpapi.Cluster, name string) httpapi.Broker {
	for _, b := range c.Brokers {
		if b.Name == name {
			return b
		}
	}
	return httpapi.Broker{}
}
