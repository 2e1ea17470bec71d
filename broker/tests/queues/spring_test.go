package queues

import (
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This test sends the frames of Spring AMQP 3.2. It follows that version's reference, "Delayed Message
// Exchange" and "Exception Handling", and RabbitMQ 4.3, "Quorum Queues", section "Delayed Retry".
func TestSpringFramesUseDelaysAndRetries(t *testing.T) {
	t.Parallel()
	const pause = 100
	c := bt.StartWithRaw(t)
	bt.Call[*amqp.ExchangeDeclareOk](c, &amqp.ExchangeDeclare{Exchange: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "topic"}})
	c.Declare("work", bt.DurableQueue, func(m *amqp.QueueDeclare) {
		m.Arguments = amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(pause)}
	})
	bt.Call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: "work", Exchange: "later", RoutingKey: "#"})
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 250})
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "work"})

	// The method setDelay sends an int, and setDelayLong a long. The negated header comes back as an int,
	// because older versions of Spring AMQP read no other type.
	const want = int32(-pause)
	for _, sent := range []any{int32(pause), int64(pause)} {
		began := time.Now()
		expect := func(pauses time.Duration, redelivered bool) uint64 {
			d := bt.Receive[*amqp.BasicDeliver](c, 1)
			p, _ := c.Content()
			if waited := time.Since(began); waited < pauses*pause*time.Millisecond || d.Redelivered != redelivered || p.Headers["x-delay"] != want {
				t.Fatalf("got %+v with the headers %v after %v; want x-delay %T(%[4]v), redelivered %v, and %d pauses", d, p.Headers, waited, want, redelivered, pauses)
			}
			return d.DeliveryTag
		}
		c.Publish("later", "a.b", "{}", func(_ *amqp.BasicPublish, p *amqp.Properties) {
			p.ContentType, p.ContentEncoding, p.DeliveryMode = "application/json", "UTF-8", 2
			p.Present, p.Headers = amqp.FlagPriority, amqp.Table{"__TypeId__": "com.example.Job", "x-delay": sent}
		})
		c.Send(1, &amqp.BasicNack{DeliveryTag: expect(1, false), Multiple: true, Requeue: true}) // The listener has thrown an exception.
		c.Send(1, &amqp.BasicAck{DeliveryTag: expect(2, true), Multiple: true})
	}
	c.ExpectSilence()
}
