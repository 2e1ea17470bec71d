package broker

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

const returnsPrefetch = 10

// expectInOrder consumes and expects the queue's first messages, first to last.
func (c *rawClient) expectInOrder(what string) {
	c.t.Helper()
	call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: returnsPrefetch})
	call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range returnsPrefetch {
		if _, body := c.delivery(); body != fmt.Sprint(i) {
			c.t.Fatalf("%s: delivery %d is message %s, want them in order", what, i, body)
		}
	}
}

// A requeued message is ready only once the requeue is applied. Until then, a later request must
// not get a later message instead.
func TestRequeuedMessagesAreDeliveredFirst(t *testing.T) {
	_, address := startBroker(t)
	p := openChannelRaw(t, address)
	p.declare("q", durableQueue)
	for i := range 4 * returnsPrefetch {
		p.publish("", "q", fmt.Sprint(i))
	}
	call[*amqp.QueueDeclareOk](p, &amqp.QueueDeclare{Queue: "q", Passive: true})
	for range 20 {
		c := openChannelRaw(t, address)
		c.expectInOrder("at first")
		call[*amqp.ChannelCloseOk](c, &amqp.ChannelClose{})
		c.openChannel(1)
		c.expectInOrder("on the next channel")
		c.send(0, &amqp.ConnectionClose{})
		receive[*amqp.ConnectionCloseOk](c, 0)
	}
}

func TestAConsumerThatRequeuesGetsThatMessageNext(t *testing.T) {
	_, address := startBroker(t)
	c := openChannelRaw(t, address)
	c.declare("q", durableQueue)
	for i := range 5 {
		c.publish("", "q", fmt.Sprint(i))
	}
	call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 1})
	call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range 20 {
		d, body := c.delivery()
		if body != "0" || d.Redelivered != (i > 0) {
			t.Fatalf("round %d: message %s, redelivered %v; want message 0, redelivered after the first round", i, body, d.Redelivered)
		}
		c.send(1, &amqp.BasicReject{DeliveryTag: d.DeliveryTag, Requeue: true})
	}
}

func TestGetAfterARequeueGetsThatMessage(t *testing.T) {
	_, address := startBroker(t)
	c := openChannelRaw(t, address)
	c.declare("q", durableQueue)
	for i := range 5 {
		c.publish("", "q", fmt.Sprint(i))
	}
	for i := range 20 {
		ok, _, body := c.get("q")
		if body != "0" || ok.Redelivered != (i > 0) {
			t.Fatalf("round %d: message %s, redelivered %v; want message 0, redelivered after the first round", i, body, ok.Redelivered)
		}
		c.send(1, &amqp.BasicNack{DeliveryTag: ok.DeliveryTag, Requeue: true})
	}
}
