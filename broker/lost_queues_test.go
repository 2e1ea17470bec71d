package broker_test

import (
	"fmt"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression: requests for a killed broker's in-memory queue took 9 to 60 seconds. Also, a message
// that was routed to both that queue and a durable queue was nacked.
func TestRequestsForQueuesOfKilledBrokerEndPromptly(t *testing.T) {
	t.Parallel()
	for _, victim := range []string{"b1", "b2"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3)
			there := bt.OpenChannelRaw(t, c.Address(victim))
			shared := func(m *amqp.QueueDeclare) { m.Exclusive = false }
			missing := func(queue string) string { return fmt.Sprintf("NOT_FOUND - no queue '%s' in vhost '/'", queue) }
			notFound := func(queue string) func(*bt.Raw) {
				return func(client *bt.Raw) { client.ExpectChannelError(404, missing(queue)) }
			}
			asked := []struct {
				queue  string
				ask    amqp.Method
				expect func(*bt.Raw)
			}{
				{"consumed", &amqp.BasicConsume{Queue: "consumed"}, notFound("consumed")},
				{"got", &amqp.BasicGet{Queue: "got"}, notFound("got")},
				{"purged", &amqp.QueuePurge{Queue: "purged"}, notFound("purged")},
				{"looked for", &amqp.QueueDeclare{Queue: "looked for", Passive: true}, notFound("looked for")},
				{"deleted", &amqp.QueueDelete{Queue: "deleted"}, func(client *bt.Raw) { bt.Receive[*amqp.QueueDeleteOk](client, 1) }},
				{"declared", &amqp.QueueDeclare{Queue: "declared"}, func(client *bt.Raw) {
					if ok := bt.Receive[*amqp.QueueDeclareOk](client, 1); ok.MessageCount != 0 {
						t.Errorf("the newly declared queue has %d messages, want 0", ok.MessageCount)
					}
				}},
				{"owned", &amqp.QueueDeclare{Queue: "owned", Exclusive: true}, func(client *bt.Raw) { bt.Receive[*amqp.QueueDeclareOk](client, 1) }},
			}
			var clients []*bt.Raw
			for _, a := range asked {
				there.Declare(a.queue, func(m *amqp.QueueDeclare) { m.Exclusive = a.queue == "owned" })
				there.Publish("", a.queue, "goes with it")
				clients = append(clients, bt.OpenChannelRaw(t, c.Address("b3")))
			}
			there.Declare("watched", shared)
			watcher, closing := bt.OpenChannelRaw(t, c.Address("b3")), bt.OpenChannelRaw(t, c.Address("b3"))
			for _, client := range []*bt.Raw{watcher, closing} {
				bt.Call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: "watched", ConsumerTag: "watcher"})
			}
			publisher := bt.OpenChannelRaw(t, c.Address("b3"))
			publisher.Declare("keep", bt.DurableQueue)
			for _, queue := range []string{"keep", "watched"} {
				bt.Call[*amqp.QueueBindOk](publisher, &amqp.QueueBind{Queue: queue, Exchange: "amq.fanout"})
			}
			bt.Call[*amqp.ConfirmSelectOk](publisher, &amqp.ConfirmSelect{})

			c.cut(victim)
			publisher.Publish("amq.fanout", "", "kept")
			closing.Send(1, &amqp.ChannelClose{})
			for i, a := range asked {
				clients[i].Send(1, a.ask)
			}
			publisher.ExpectAck(1)
			if _, m := closing.Method(); m.ID() == amqp.IDBasicCancel { // The queue was gone before the close arrived.
				bt.Receive[*amqp.ChannelCloseOk](closing, 1)
			} else if m.ID() != amqp.IDChannelCloseOk {
				t.Errorf("the closing channel got %v, want close-ok", m.ID())
			}
			if m := bt.Receive[*amqp.BasicCancel](watcher, 1); m.ConsumerTag != "watcher" {
				t.Errorf("basic.cancel is %+v, want the consumer tag \"watcher\"", m)
			}
			for i, a := range asked {
				t.Log(a.queue)
				a.expect(clients[i])
			}
			if _, _, body := publisher.Get("keep"); body != "kept" {
				t.Errorf(bt.BrokenPromise+"queue 'keep' has the message %q, want 'kept'", body)
			}
		})
	}
}

// The queue is still registered when the messages arrive, so they have a route, and can't be returned.
func TestAMandatoryMessageForALostQueueIsRefused(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	bt.OpenChannelRaw(t, c.Address("b1")).Declare("lost")
	confirming, committing := bt.OpenChannelRaw(t, c.Address("b3")), bt.OpenChannelRaw(t, c.Address("b3"))
	bt.Call[*amqp.ConfirmSelectOk](confirming, &amqp.ConfirmSelect{})
	bt.Call[*amqp.TxSelectOk](committing, &amqp.TxSelect{})
	committing.Publish("", "lost", "committed", bt.Mandatory)
	bt.Call[*amqp.BasicQosOk](committing, &amqp.BasicQos{})

	c.cut("b1")
	confirming.Publish("", "lost", "confirmed", bt.Mandatory)
	committing.Send(1, &amqp.TxCommit{})
	if _, m := confirming.Method(); m.ID() == amqp.IDBasicAck { // After a stall of this test, a return is right too.
		t.Error(bt.BrokenPromise + "the message got an ack, want a nack")
	}
	committing.ExpectChannelError(406, "PRECONDITION_FAILED - partial tx completion")
}

// Nobody sees the removed broker go down after the restart. Its queue would hold up each publish that reaches it.
func TestARestartedClusterDeletesTheQueuesOfARemovedBroker(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	group := c.Brokers["b1"].Layout().VolatileGroup("b3")
	c.Remove("b3")
	c.Eventually("the others to give up its group", func() bool {
		return c.Brokers["b1"].Gateways().Get(group).IsGone() && c.Brokers["b2"].Gateways().Get(group).IsGone()
	})
	ops, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 77, Vhost: "/", Name: "left", Group: group, Broker: "b3", Boot: 1})
	bt.Must(t, err)
	results, err := c.Brokers["b1"].Metadata().Change(t.Context(), ops)
	if err != nil || results[0].Code != topology.OK {
		t.Fatalf("registering the queue gave %v and the error %v", results, err)
	}

	c.Stop("b1", "b2")
	c.Start("b1", "b2")
	c.Eventually("the queue to be deleted", func() bool { return c.Brokers["b1"].Metadata().Queue("/", "left") == nil })
}

// A client repeats its set-up at another broker, before the cluster has deleted its former queue.
func TestADeclareWithoutAnAnswerReplacesALostQueue(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	bt.Call[*amqp.QueueDeclareOk](bt.OpenChannelRaw(t, c.Address("b1")), &amqp.QueueDeclare{Queue: "q"})
	client := bt.OpenChannelRaw(t, c.Address("b3"))
	c.cut("b1")
	client.Send(1, &amqp.QueueDeclare{Queue: "q", NoWait: true})
	bt.Call[*amqp.QueueBindOk](client, &amqp.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	if q := c.Brokers["b3"].Metadata().Queue("/", "q"); q == nil || q.Broker != "b3" {
		t.Errorf(bt.BrokenPromise+"the client has bound the queue %+v, want a new one at b3", q)
	}
}
