package broker_test

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The first leader passes the requests to its mirrors, but never hears of their replicas. The next leader
// commits them, and then takes the gateway's second attempts for repeats, which have no results.
func TestARefusalOutlastsTheTopologysLeader(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := startFormedCluster(t, 3)
	leader := c.PreferredLeader(entry.Topology)
	mirrors := c.Others(leader)
	open := func() *bt.Raw { return bt.OpenChannelRaw(t, c.Address(mirrors[0])) }
	binding, deleting := open(), open()
	binding.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.ExchangeDeclareOk](binding, &amqp.ExchangeDeclare{Exchange: "used", Type: "fanout"})
	bt.Call[*amqp.QueueBindOk](binding, &amqp.QueueBind{Queue: "q", Exchange: "used"})

	for _, mirror := range mirrors {
		c.dropRaftFrom(mirror, leader)
	}
	binding.Send(1, &amqp.QueueBind{Queue: "q", Exchange: "missing"})
	deleting.Send(1, &amqp.ExchangeDelete{Exchange: "used", IfUnused: true})
	binding.ExpectChannelError(404, "NOT_FOUND - no exchange 'missing' in vhost '/'")
	deleting.ExpectChannelError(406, "PRECONDITION_FAILED - exchange 'used' in vhost '/' in use")
}

// A program's instances start together, and each declares its exchanges.
func TestClientsOfAMirrorDeclareOneExchangeAtOnce(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	name := c.PreferredLeader(entry.Topology)
	leader, mirror := c.Brokers[name].Metadata(), c.Others(name)[0]
	b := c.Brokers[mirror]
	resume := stallLoop(t, b.Metadata().Loop()) // So each request finds no exchange.
	applied := func() (index uint64) {
		leader.View(func(s *topology.State) { index = s.Applied() })
		return index
	}
	var clients []*bt.Raw
	for _, kind := range []string{"topic", "topic", "fanout"} {
		before := applied()
		client := bt.OpenChannelRaw(t, c.Address(mirror))
		client.Send(1, &amqp.ExchangeDeclare{Exchange: "x", Type: kind})
		wait.For(t, "the leader to apply the request", func() bool { return applied() > before })
		clients = append(clients, client)
	}
	resume()
	bt.Receive[*amqp.ExchangeDeclareOk](clients[0], 1)
	bt.Receive[*amqp.ExchangeDeclareOk](clients[1], 1)
	clients[2].ExpectChannelError(406, "PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'x' in vhost '/': received 'fanout' but current is 'topic'")
}
