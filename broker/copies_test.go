package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// outsider is a running broker that has no copy of a group.
func (c *testCluster) outsider(g entry.GroupID) string {
	for _, name := range c.running() {
		if !c.brokers[name].layout.HasCopy(name, g) {
			return name
		}
	}
	c.t.Fatalf("all brokers have group %d", g)
	return ""
}

func threeOfFive(t testing.TB, change ...func(*Config)) *testCluster {
	t.Helper()
	return startCluster(t, 5, append(change, func(c *Config) { c.Copies, c.Groups = 3, 1 })...)
}

func TestABrokerWithoutACopyServesClientsOfTheQueue(t *testing.T) {
	c := threeOfFive(t)
	leader := c.leader(firstGroup)
	outsider := c.outsider(firstGroup)
	if c.brokers[outsider].groups.Get(firstGroup) != nil {
		t.Fatal("the outsider has a copy of the group")
	}
	p := confirming(t, c.address(outsider))
	p.declare("q", durableQueue)
	const publishes = 500
	for i := range publishes {
		p.publish("", "q", fmt.Sprint(i))
	}
	p.acks(1, publishes)
	if got := p.drain("q"); len(got) != publishes || got[publishes-1] != fmt.Sprint(publishes-1) {
		t.Errorf("got %d messages, want %d in order", len(got), publishes)
	}

	// The leader stops. The broker without a copy finds the next leader, and nothing is lost.
	call[*amqp.BasicConsumeOk](p, &amqp.BasicConsume{Queue: "q", ConsumerTag: "all"})
	for i := range publishes {
		if i == publishes/2 {
			c.cut(leader)
		}
		p.publish("", "q", fmt.Sprint("again ", i))
	}
	expectAll(p, publishes, func(i int) string { return fmt.Sprint("again ", i) })
	if next := c.leader(firstGroup, leader); !c.brokers[next].layout.HasCopy(next, firstGroup) {
		t.Errorf("%s leads without a copy of the group", next)
	}
}

// expectAll receives and acks n deliveries in order. It skips confirms.
func expectAll(p *rawClient, n int, body func(int) string) {
	p.t.Helper()
	for i := 0; i < n; {
		switch _, m := p.method(); m := m.(type) {
		case *amqp.BasicDeliver:
			if _, got := p.content(); got != body(i) || m.Redelivered {
				p.t.Fatalf("delivery %d is %.20q, redelivered %v, want %.20q", i, got, m.Redelivered, body(i))
			}
			p.send(1, &amqp.BasicAck{DeliveryTag: m.DeliveryTag})
			i++
		case *amqp.BasicAck:
		default:
			p.t.Fatalf("got %T, want a delivery or a confirm", m)
		}
	}
}

// forgetful keeps only one in three of a group's entries in memory.
type forgetful struct{ queuegroup.Bodies }

func (f forgetful) Recent(index uint64) ([]byte, bool) {
	if index%3 > 0 {
		return nil, false
	}
	return f.Bodies.Recent(index)
}

// A body is fetched if it has left the leader's memory or is too large to go with its delivery.
func TestABrokerWithoutACopyFetchesBodies(t *testing.T) {
	c := threeOfFive(t)
	leader := c.leader(firstGroup)
	for _, name := range c.brokers[leader].layout.BrokersOf(firstGroup) {
		g := c.brokers[name].groups.Get(firstGroup)
		g.Loop().Call(func() { g.Bodies = forgetful{g.Bodies} })
	}
	p := confirming(t, c.address(c.outsider(firstGroup)))
	p.declare("q", durableQueue)
	body := func(i int) string {
		switch {
		case i == 20:
			return strings.Repeat("L", 2*gateway.MaxInlineBytes+5<<19)
		case i%2 == 0:
			return fmt.Sprint(i, strings.Repeat("s", 100))
		}
		return fmt.Sprint(i, strings.Repeat("m", gateway.MaxInlineBytes/10))
	}
	const publishes = 40
	for i := range publishes {
		p.publish("", "q", body(i))
		p.acks(uint64(i+1), uint64(i+1)) // Each has an entry of its own.
	}
	call[*amqp.BasicConsumeOk](p, &amqp.BasicConsume{Queue: "q", ConsumerTag: "all"})
	expectAll(p, publishes, body)
}

// Quorums count only the group's members: a larger number is refused, and a majority of the members
// is enough.
func TestQuorumsAndTransfersAreOfAGroupsMembers(t *testing.T) {
	c := threeOfFive(t)
	leader := c.leader(firstGroup)
	outsider := c.outsider(firstGroup)
	p := confirming(t, c.address(outsider))
	four := &amqp.QueueDeclare{Queue: "four"}
	ackQuorum(4)(four)
	p.send(1, four)
	p.channelError(406, "PRECONDITION_FAILED - ack quorum 4 of queue 'four' in vhost '/' is above the 3 copies of its group")
	p = confirming(t, c.address(outsider))
	p.declare("all", ackQuorum("all"))
	p.publish("", "all", "0")
	p.acked(1)

	err := sourceOf(c.brokers[outsider]).Transfer(t.Context(), uint32(firstGroup), outsider)
	if !errors.Is(err, httpapi.ErrRefused) || !strings.Contains(err.Error(), "has no copy") {
		t.Errorf("transfer to %s returned %v, want a refusal because it has no copy", outsider, err)
	}
	var heir string
	for _, name := range c.brokers[leader].layout.BrokersOf(firstGroup) {
		if name != leader {
			heir = name
		}
	}
	if err := (sourceOf(c.brokers[outsider])).Transfer(t.Context(), uint32(firstGroup), heir); err != nil {
		t.Error(err)
	}
	for _, g := range (sourceOf(c.brokers[outsider])).Groups() {
		if g.ID == uint32(firstGroup) && (g.Role != httpapi.RoleNone || len(g.Members) != 3 || g.Leader != heir) {
			t.Errorf("the group is %+v, want no role, 3 members and the leader %s", g, heir)
		}
	}
	// The other brokers without a copy are not needed.
	for _, name := range c.others() {
		if name != outsider && !c.brokers[name].layout.HasCopy(name, firstGroup) {
			c.stop(name)
		}
	}
	p.publish("", "all", "1")
	p.acked(2)
	if got := p.drain("all"); len(got) != 2 {
		t.Errorf("the queue has %q, want 2 messages", got)
	}
}

func TestABrokerThatStartsWithOtherCopiesSaysSo(t *testing.T) {
	addresses := make(map[string]string)
	for _, name := range []string{"b1", "b2", "b3"} {
		addresses[name] = freeAddress(t, addresses)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	var wait sync.WaitGroup
	for name := range addresses {
		config := Config{
			Name: name, Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Fsync: "never", Cluster: addresses, Copies: 3,
		}
		if name == "b3" {
			config.Copies = 2
		}
		wait.Go(func() {
			b, err := Start(ctx, config)
			if err == nil {
				t.Cleanup(func() { _ = b.Stop(context.Background()) })
			}
			if name == "b3" { // The others may start, wait, or report the same error.
				if err == nil || !strings.Contains(err.Error(), "give all brokers the same --copies") {
					t.Errorf("Start returned %v, want an error about --copies", err)
				}
				cancel()
			}
		})
	}
	wait.Wait()
}

// Two of a group's three brokers are gone. The remaining brokers serve the other groups, even after
// a restart.
func TestAGroupWithoutALeaderKeepsNoBrokerFromServing(t *testing.T) {
	c := threeOfFive(t)
	c.leader(firstGroup)
	outsider, has := c.outsider(firstGroup), c.brokers["b1"].layout.BrokersOf(firstGroup)
	c.stop(has[0], has[1])
	for _, name := range []string{outsider, has[2]} {
		c.stop(name)
		c.start(name)
		if !c.brokers[name].ready.Load() {
			t.Errorf("%s does not serve", name)
		}
		p := confirming(t, c.address(name))
		p.declare("in memory of "+name, func(m *amqp.QueueDeclare) { m.Exclusive = true })
	}
	c.start(has[0], has[1])
	c.leader(firstGroup)
}
