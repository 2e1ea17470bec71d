package broker

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// Regression: requests for a killed broker's in-memory queue took 9 to 60 seconds. A publish to
// both that queue and a durable one was nacked.
func TestNobodyWaitsForTheQueuesOfAKilledBroker(t *testing.T) {
	for _, victim := range []string{"b1", "b2"} {
		t.Run(victim, func(t *testing.T) {
			c := startCluster(t, 3)
			there := openChannelRaw(t, c.address(victim))
			shared := func(m *amqp.QueueDeclare) { m.Exclusive = false }
			missing := func(queue string) string { return fmt.Sprintf("NOT_FOUND - no queue '%s' in vhost '/'", queue) }
			notFound := func(queue string) func(*rawClient) {
				return func(client *rawClient) { client.channelError(404, missing(queue)) }
			}
			asked := []struct {
				queue  string
				ask    amqp.Method
				expect func(*rawClient)
			}{
				{"consumed", &amqp.BasicConsume{Queue: "consumed"}, notFound("consumed")},
				{"got", &amqp.BasicGet{Queue: "got"}, notFound("got")},
				{"purged", &amqp.QueuePurge{Queue: "purged"}, notFound("purged")},
				{"looked for", &amqp.QueueDeclare{Queue: "looked for", Passive: true}, notFound("looked for")},
				{"deleted", &amqp.QueueDelete{Queue: "deleted"}, func(client *rawClient) { receive[*amqp.QueueDeleteOk](client, 1) }},
				{"declared", &amqp.QueueDeclare{Queue: "declared"}, func(client *rawClient) {
					if ok := receive[*amqp.QueueDeclareOk](client, 1); ok.MessageCount != 0 {
						t.Errorf("a new queue has %d messages", ok.MessageCount)
					}
				}},
				{"owned", &amqp.QueueDeclare{Queue: "owned", Exclusive: true}, func(client *rawClient) { receive[*amqp.QueueDeclareOk](client, 1) }},
			}
			var clients []*rawClient
			for _, a := range asked {
				there.declare(a.queue, func(m *amqp.QueueDeclare) { m.Exclusive = a.queue == "owned" })
				there.publish("", a.queue, "goes with it")
				clients = append(clients, openChannelRaw(t, c.address("b3")))
			}
			there.declare("watched", shared)
			watcher, closing := openChannelRaw(t, c.address("b3")), openChannelRaw(t, c.address("b3"))
			for _, client := range []*rawClient{watcher, closing} {
				call[*amqp.BasicConsumeOk](client, &amqp.BasicConsume{Queue: "watched", ConsumerTag: "watcher"})
			}
			publisher := openChannelRaw(t, c.address("b3"))
			publisher.declare("keep", durableQueue)
			for _, queue := range []string{"keep", "watched"} {
				call[*amqp.QueueBindOk](publisher, &amqp.QueueBind{Queue: queue, Exchange: "amq.fanout"})
			}
			call[*amqp.ConfirmSelectOk](publisher, &amqp.ConfirmSelect{})

			c.cut(victim)
			publisher.publish("amq.fanout", "", "kept")
			closing.send(1, &amqp.ChannelClose{})
			for i, a := range asked {
				clients[i].send(1, a.ask)
			}
			publisher.acked(1)
			receive[*amqp.ChannelCloseOk](closing, 1)
			if m := receive[*amqp.BasicCancel](watcher, 1); m.ConsumerTag != "watcher" {
				t.Errorf("basic.cancel is %+v, want the tag watcher", m)
			}
			for i, a := range asked {
				t.Log(a.queue)
				a.expect(clients[i])
			}
			if _, _, body := publisher.get("keep"); body != "kept" {
				t.Errorf("queue keep has %q, want kept", body)
			}
		})
	}
}
