package protocol

import (
	"fmt"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const returnsPrefetch = 10

// expectInOrder starts a consumer and checks that it gets the queue's first messages in order.
func expectInOrder(c *bt.Raw, what string) {
	c.T.Helper()
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: returnsPrefetch})
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range returnsPrefetch {
		if _, body := c.Delivery(); body != fmt.Sprint(i) {
			c.T.Fatalf(bt.BrokenPromise+"%s: delivery %d is message %s, want the messages in publish order", what, i, body)
		}
	}
}

// A requeued message is ready only once the requeue is applied. A consumer that starts before then
// must not get a newer message ahead of the requeued one.
func TestRequeuedMessagesAreDeliveredFirst(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.OpenChannelRaw(t, address)
	p.Declare("q", bt.DurableQueue)
	for i := range 4 * returnsPrefetch {
		p.Publish("", "q", fmt.Sprint(i))
	}
	bt.Call[*amqp.QueueDeclareOk](p, &amqp.QueueDeclare{Queue: "q", Passive: true})
	for range 20 {
		c := bt.OpenChannelRaw(t, address)
		expectInOrder(c, "on the first channel")
		bt.Call[*amqp.ChannelCloseOk](c, &amqp.ChannelClose{})
		c.OpenChannel(1)
		expectInOrder(c, "on the next channel")
		c.Send(0, &amqp.ConnectionClose{})
		bt.Receive[*amqp.ConnectionCloseOk](c, 0)
	}
}

func TestAConsumerThatRequeuesGetsThatMessageNext(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q", bt.DurableQueue)
	c.PublishNumbers("q", 5)
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: 1})
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range 20 {
		d, body := c.Delivery()
		if body != "0" || d.Redelivered != (i > 0) {
			t.Fatalf(bt.BrokenPromise+"round %d: message %s, redelivered %v; want message 0, redelivered after the first round", i, body, d.Redelivered)
		}
		c.Send(1, &amqp.BasicReject{DeliveryTag: d.DeliveryTag, Requeue: true})
	}
}

func TestGetAfterARequeueGetsThatMessage(t *testing.T) {
	t.Parallel()
	c := bt.StartWithRaw(t)
	c.Declare("q", bt.DurableQueue)
	c.PublishNumbers("q", 5)
	for i := range 20 {
		ok, _, body := c.Get("q")
		if body != "0" || ok.Redelivered != (i > 0) {
			t.Fatalf(bt.BrokenPromise+"round %d: message %s, redelivered %v; want message 0, redelivered after the first round", i, body, ok.Redelivered)
		}
		c.Send(1, &amqp.BasicNack{DeliveryTag: ok.DeliveryTag, Requeue: true})
	}
}
