package membership

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// While clients publish, a broker is drained, stopped, started and given its share of replicas again.
// Then it is removed. After that it can't start with its old data, but it can join again with an
// empty directory.
func TestBrokerLeavesWithActiveClients(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 5 })
	p := bt.Confirming(t, c.Address("b1"))
	const queues, each = 5, 200
	for q := range queues {
		p.Declare(fmt.Sprint("q", q), bt.DurableQueue)
	}
	sent := 0
	publish := func() {
		for range each {
			p.Publish("", fmt.Sprint("q", sent%queues), fmt.Sprint(sent))
			sent++
		}
	}
	// This helper makes a change under load: it calls do() between publishes. It then
	// waits until done() returns true and all publishes are confirmed.
	under := func(what string, do func(), done func(b4 apitypes.Broker) bool) {
		t.Helper()
		first := uint64(sent + 1)
		publish()
		do()
		publish()
		awaitRebalance(c, what, func() bool { return done(c.Member("b2", "b4")) })
		publish()
		p.ExpectAcks(first, uint64(sent))
	}
	hasShare := func(b4 apitypes.Broker) bool { return b4.Replicas > 2 }
	isRemoved := func(b4 apitypes.Broker) bool { return b4.State == "" }
	change := func(action string) func() {
		return func() { c.Post("b2", action, apitypes.Member{Broker: "b4"}, 200) }
	}

	under("b4 to join and get its share", func() { c.Join("b4") }, hasShare)
	under("b4 to be drained", change("drain"), func(b4 apitypes.Broker) bool { return b4.MayStop && b4.Replicas == 0 && b4.Leads == 0 })
	c.Stop("b4")
	under("the stopped b4 to have no replicas", func() {}, func(b4 apitypes.Broker) bool { return b4.Replicas == 0 })
	c.Start("b4")
	under("b4 to get its share back after the undrain", change("undrain"), hasShare)
	place := func() { c.Post("b2", "place", apitypes.GroupPlace{Group: 2, Brokers: []string{"b4", "b3", "b1"}}, 200) }
	under("the replica of group 2 to move from b2 to b4", place, func(apitypes.Broker) bool { return !c.HasReplica("b2", 2) && c.HasReplica("b4", 2) })
	removed := c.Brokers["b4"]
	under("b4 to be removed", change("remove"), isRemoved)
	if err := <-removed.Failed(); !errors.Is(err, broker.ErrRemoved) {
		t.Errorf("the removed broker stopped with %v, want ErrRemoved", err)
	}
	c.Stop("b4")
	if b, err := broker.Start(t.Context(), c.Configs["b4"]); err == nil || !strings.Contains(err.Error(), "removed from") {
		t.Errorf("starting a removed broker returned %v, %v; want a refusal", b, err)
	}
	c.Post("b2", "remove", apitypes.Member{Broker: "b4"}, 404)
	config := c.Configs["b4"]
	config.Data = t.TempDir()
	c.Configs["b4"] = config
	under("b4 to join again and get its share", func() { c.Start("b4") }, hasShare)
	c.Stop("b4")
	under("the stopped b4 to be removed", change("remove"), isRemoved)
	if b, err := broker.Start(t.Context(), c.Configs["b4"]); !errors.Is(err, broker.ErrRemoved) {
		t.Errorf("starting a broker that was removed while it was stopped returned %v, %v; want ErrRemoved", b, err)
	}

	reader := bt.Confirming(t, c.Address("b3"))
	for q := range queues {
		var want []string
		for n := q; n < sent; n += queues {
			want = append(want, fmt.Sprint(n))
		}
		reader.ExpectQueue(fmt.Sprint("q", q), want...)
	}
}

func TestABrokerIsNotRemovedWithTheOnlyCopyOfQueues(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 3, 1 })
	p := bt.Confirming(t, c.Address("b1"))
	var lost []string
	for q := range 12 {
		name := fmt.Sprint("q", q)
		p.Declare(name, bt.DurableQueue)
		if c.HasReplica("b3", bt.GroupOf(t, c.Brokers["b1"], name)) {
			lost = append(lost, fmt.Sprintf("%q in %q", name, "/"))
		}
	}
	c.Stop("b3")
	c.Eventually("b1 to lose contact with b3", func() bool { return !c.Reaches("b1", "b3") })
	reason := c.Post("b1", "remove", apitypes.Member{Broker: "b3"}, 409)
	if len(lost) == 0 || !strings.Contains(reason, strings.Join(lost[:min(len(lost), 10)], ", ")) {
		t.Errorf("the removal returned %v, want a refusal that names the queues %q", reason, lost)
	}
}

func TestTwoOfThreeBrokersMayNotBothBeStopped(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	c.Post("b1", "place", apitypes.GroupPlace{Group: 1, Brokers: []string{"b2", "b3", "b1"}}, 200) // With b1 listed last, b2 and b3 would each be the other's first choice as the next leader.
	c.Post("b1", "drain", apitypes.Member{Broker: "b3"}, 200)
	c.Eventually("b3 to be drained", func() bool { return c.Member("b1", "b3").MayStop })
	c.Post("b1", "drain", apitypes.Member{Broker: "b2"}, 200)
	c.Eventually("b1 to lead both groups", func() bool { return c.Member("b1", "b1").Leads == 2 })
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-ack-quorum": int32(3)} })
	p.Publish("", "q", "all three are up to date")
	p.ExpectAck(1)
	if c.Member("b1", "b2").MayStop {
		t.Error("b2 is reported as safe to stop, want it reported as unsafe while b3 is drained")
	}
	c.Post("b1", "undrain", apitypes.Member{Broker: "b3"}, 200)
	c.Eventually("b2 to be drained", func() bool { return c.Member("b1", "b2").MayStop })
}

func TestADrainedBrokerGetsACopyOfANewGroupThatNeedsIt(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	c.Post("b1", "drain", apitypes.Member{Broker: "b3"}, 200)
	c.Eventually("b3 to be drained", func() bool { return c.Member("b1", "b3").MayStop })
	before := c.Member("b1", "b3").Replicas
	c.Post("b1", "settings", map[string]int{"groups": 2}, 200)
	c.Eventually("b3 to have one more replica, and to be safe to stop", func() bool {
		b3 := c.Member("b1", "b3")
		return b3.Replicas == before+1 && b3.Leads == 0 && b3.MayStop
	})
}

// Regression: the leader of an added group took all other brokers for down, so it couldn't hand over.
func TestTheLeaderOfAnAddedGroupCanHandOver(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	c.Post("b1", "settings", map[string]int{"groups": 2}, 200)
	for _, to := range c.Names {
		c.Transfer(2, to)
	}
}
