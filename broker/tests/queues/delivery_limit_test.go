package queues

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestBehaviourDeliveryLimit(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.Declare("q", bt.DeadLettering(amqp091.Table{"x-delivery-limit": int32(2)}))
	c.Declare("plain", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(0)})
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("poison"), Headers: amqp091.Table{"a": "b"}}, amqp091.Publishing{Body: []byte("behind")})
	c.PublishConfirmed("plain", amqp091.Publishing{Body: []byte("dropped")})

	// The message is requeued first by a nack, then by a reject, and then by a closed connection.
	give := []func(*amqp091.Connection, amqp091.Delivery){
		func(_ *amqp091.Connection, d amqp091.Delivery) { bt.Must(t, d.Nack(false, true)) },
		func(_ *amqp091.Connection, d amqp091.Delivery) { bt.Must(t, d.Reject(true)) },
		func(connection *amqp091.Connection, _ amqp091.Delivery) { bt.Must(t, connection.Close()) },
	}
	for i, back := range give {
		connection := bt.Dial(t, b.AMQPAddr().String())
		channel := bt.OpenChannel(t, connection)
		d, ok, err := channel.Get("q", false)
		bt.Must(t, err)
		count, counted := d.Headers["x-delivery-count"]
		if !ok || string(d.Body) != "poison" || d.Redelivered != (i > 0) || counted != (i > 0) || (counted && count != int64(i)) {
			t.Fatalf("delivery %d: %q, redelivered %v, headers %v; want \"poison\", with redeliveries marked and counted", i, d.Body, d.Redelivered, d.Headers)
		}
		back(connection, d)
		if i < 2 {
			// Wait for the requeue before the next step.
			wait.For(t, "the message to be requeued", func() bool { return c.Messages("q") == 2 })
		}
	}
	d := bt.Next(t, c.Subscribe("dead"))
	if string(d.Body) != "poison" || bt.LastDeath(d) != "q delivery_limit 1" || d.Headers["x-first-death-reason"] != "delivery_limit" || d.Headers["a"] != "b" {
		t.Errorf(bt.BrokenPromise+"the dead letter is %q with headers %v, want \"poison\", dead-lettered once with the reason delivery_limit", d.Body, d.Headers)
	}
	if d := bt.Next(t, c.Subscribe("q")); string(d.Body) != "behind" || d.Redelivered {
		t.Errorf(bt.BrokenPromise+"got %q, redelivered %v; want 'behind', not redelivered", d.Body, d.Redelivered)
	}

	// Without a dead-letter exchange the message is dropped.
	bt.Must(t, bt.Next(t, c.Subscribe("plain")).Nack(false, true))
	bt.AwaitEmpty(t, b, "plain")
}

// The default follows "Poison Message Handling" on RabbitMQ 4.3's page about quorum queues. A restart
// with the flag also limits the queues that exist.
func TestDefaultDeliveryLimit(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	c := bt.NewClient(t, b)
	c.Declare("existing", amqp091.Table{"x-queue-type": "quorum"})
	bt.StopBroker(t, b)

	b, _ = bt.StartBroker(t, func(c *broker.Config) { c.Data, c.DefaultDeliveryLimit = data, 2 })
	c = bt.NewClient(t, b)
	c.Declare("new", amqp091.Table{"x-queue-type": "quorum"})
	c.Declare("own", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(4)})
	c.Declare("unlimited", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(-1)})
	c.Declare("classic", nil)
	const plenty = 8
	for queue, want := range map[string]int{"existing": 3, "new": 3, "own": 5, "unlimited": plenty, "classic": plenty} {
		c.PublishConfirmed(queue, bt.Texts("poison")...)
		deliveries := c.Subscribe(queue)
		for range want {
			bt.Must(t, bt.Next(t, deliveries).Nack(false, true))
		}
		if want < plenty {
			bt.AwaitEmpty(t, b, queue)
		} else {
			bt.Must(t, bt.Next(t, deliveries).Ack(false))
		}
	}
}
