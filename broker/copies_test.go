package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestABrokerWithoutACopyServesClientsOfTheQueue(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 5, func(c *broker.Config) { c.Copies = 3 })
	leader := c.PreferredLeader(bt.FirstGroup)
	outsider := c.Outsider(bt.FirstGroup)
	if c.Brokers[outsider].Groups().Get(bt.FirstGroup) != nil {
		t.Fatal("the broker outside the group has a copy of it, want none")
	}
	p := bt.Confirming(t, c.Address(outsider))
	p.Declare("q", bt.DurableQueue)
	const publishes = 500
	p.PublishNumbers("q", publishes)
	p.ExpectAcks(1, publishes)
	if got := p.Drain("q"); len(got) != publishes || got[publishes-1] != fmt.Sprint(publishes-1) {
		t.Errorf(bt.BrokenPromise+"got %d messages, want %d in order", len(got), publishes)
	}

	// The leader stops. The broker without a replica finds the next leader, and nothing is lost.
	bt.Call[*amqp.BasicConsumeOk](p, &amqp.BasicConsume{Queue: "q", ConsumerTag: "all"})
	for i := range publishes {
		if i == publishes/2 {
			c.cut(leader)
		}
		p.Publish("", "q", fmt.Sprint("again ", i))
	}
	expectAll(p, publishes, func(i int) string { return fmt.Sprint("again ", i) })
	if next := c.Leader(bt.FirstGroup, leader); !c.Brokers[next].Layout().HasReplica(next, bt.FirstGroup) {
		t.Errorf("%s leads without a copy of the group", next)
	}
}

// expectAll receives and acks n deliveries in order. It skips confirms.
func expectAll(p *bt.Raw, n int, body func(int) string) {
	p.T.Helper()
	for i := 0; i < n; {
		switch _, m := p.Method(); m := m.(type) {
		case *amqp.BasicDeliver:
			if _, got := p.Content(); got != body(i) || m.Redelivered {
				p.T.Fatalf(bt.BrokenPromise+"delivery %d is %.20q, redelivered %v, want %.20q", i, got, m.Redelivered, body(i))
			}
			p.Send(1, &amqp.BasicAck{DeliveryTag: m.DeliveryTag})
			i++
		case *amqp.BasicAck:
		default:
			p.T.Fatalf("got %T, want a delivery or a confirm", m)
		}
	}
}

// forgetful simulates a cache that holds only every third entry of a group.
type forgetful struct{ replica.Bodies }

func (f forgetful) Recent(index uint64) ([]byte, bool) {
	if index%3 > 0 {
		return nil, false
	}
	return f.Bodies.Recent(index)
}

// A broker fetches a body that is no longer in the leader's memory, or is too large to be sent inline.
func TestABrokerWithoutACopyFetchesBodies(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 5, func(c *broker.Config) { c.Copies = 3 })
	leader := c.PreferredLeader(bt.FirstGroup)
	for _, name := range c.Brokers[leader].Layout().BrokersOf(bt.FirstGroup) {
		g := c.Brokers[name].Groups().Get(bt.FirstGroup)
		g.Loop().Call(func() { g.Replica.Bodies = forgetful{g.Replica.Bodies} })
	}
	p := bt.Confirming(t, c.Address(c.Outsider(bt.FirstGroup)))
	p.Declare("q", bt.DurableQueue)
	body := func(i int) string {
		switch {
		case i == 20:
			// This body needs a fetch of its own, in three pieces. A much larger one could take longer to
			// replicate than a leader lasts on a starved machine, and each election would begin it again.
			return strings.Repeat("L", gateway.MaxInlineBytes+1000)
		case i%2 == 0:
			return fmt.Sprint(i, strings.Repeat("s", 100))
		}
		return fmt.Sprint(i, strings.Repeat("m", gateway.MaxInlineBytes/10))
	}
	const publishes = 40
	for i := range publishes {
		p.Publish("", "q", body(i))
		p.ExpectAcks(uint64(i+1), uint64(i+1)) // Waiting gives each message its own entry.
	}
	bt.Call[*amqp.BasicConsumeOk](p, &amqp.BasicConsume{Queue: "q", ConsumerTag: "all"})
	expectAll(p, publishes, body)
}
