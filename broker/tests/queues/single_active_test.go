package queues

import (
	"errors"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestBehaviourSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	for name, durable := range map[string]bool{"on disk": true, "in memory": false} {
		t.Run(name, func(t *testing.T) {
			c := bt.NewClient(t, b)
			_, err := c.QueueDeclare(name, durable, false, false, false, bt.SingleActive)
			bt.Must(t, err)
			connection := bt.Dial(t, b.AMQPAddr().String())
			second := bt.OpenChannel(t, connection)
			first, err := c.Consume(name, "first", false, false, false, false, nil)
			bt.Must(t, err)
			bt.Must(t, second.Qos(2, 0, false))
			next2, err := second.Consume(name, "second", false, false, false, false, amqp091.Table{"x-priority": int32(9)})
			bt.Must(t, err)
			third := bt.NewClient(t, b).Subscribe(name)
			c.PublishRange(name, 0, 10)
			bt.ExpectRange(t, first, 0, 10)

			// A cancelled consumer keeps its unacked messages, and the next consumer takes over.
			bt.Must(t, c.Cancel("first", false))
			c.PublishRange(name, 10, 16)
			bt.ExpectRange(t, next2, 10, 13)

			// The active consumer's connection dies. Its unacked messages are redelivered first, in
			// order.
			bt.Next(t, next2)
			bt.Must(t, connection.Close())
			bt.ExpectRange(t, third, 13, 16)
			bt.ExpectNoDelivery(t, "the first consumer", first)

			// A consumer that subscribes again waits behind all other consumers.
			again := c.Subscribe(name)
			c.PublishRange(name, 16, 20)
			bt.ExpectRange(t, third, 16, 20)
			bt.ExpectNoDelivery(t, "the consumer that came back", again)

			// The queue refuses an exclusive consumer.
			consumer := bt.NewClient(t, b)
			_, err = consumer.Consume(name, "", false, true, false, false, nil)
			var refused *amqp091.Error
			if !errors.As(err, &refused) || refused.Code != 403 {
				t.Errorf("an exclusive consumer got %v, want 403", err)
			}
		})
	}
}
