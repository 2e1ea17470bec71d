package protocol

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const timedOut = "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 100 ms. " +
	"This timeout value can be configured, see consumers doc guide to learn more"

// openAs returns a client that announces a product's name and consumer_cancel_notify.
func openAs(t *testing.T, address, product string) *bt.Raw {
	c := bt.OpenRaw(t, address, bt.RawOptions{Product: product})
	c.OpenChannel(1)
	return c
}

// timeOut lets a new consumer of a new queue time out, and returns its delivery.
func timeOut(c *bt.Raw, queue string) *amqp.BasicDeliver {
	c.Declare(queue, bt.DurableQueue)
	c.Publish("", queue, "job")
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: queue, Arguments: amqp.Table{"x-consumer-timeout": int32(100)}})
	d, _ := c.Delivery()
	bt.Receive[*amqp.BasicCancel](c, 1)
	return d
}

func TestOnlyAChannelThatIsSilentAfterATimeoutIsClosed(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	acking, consuming, bereft := openAs(t, address, "any"), openAs(t, address, "any"), openAs(t, address, "aiormq")
	late := timeOut(acking, "acked")
	acking.Send(1, &amqp.BasicAck{DeliveryTag: late.DeliveryTag})
	timeOut(consuming, "again")
	bt.Call[*amqp.BasicConsumeOk](consuming, &amqp.BasicConsume{Queue: "again"})
	consuming.Delivery()
	bereft.Declare("deleted", bt.DurableQueue)
	bt.Call[*amqp.BasicConsumeOk](bereft, &amqp.BasicConsume{Queue: "deleted"})
	bt.Call[*amqp.QueueDeleteOk](bt.OpenChannelRaw(t, address), &amqp.QueueDelete{Queue: "deleted"})
	bt.Receive[*amqp.BasicCancel](bereft, 1)

	deaf, began := openAs(t, address, "any"), time.Now()
	timeOut(deaf, "undone")
	deaf.OpenChannel(2) // A frame on another channel is no answer.
	deaf.ExpectChannelError(406, timedOut)
	if took := time.Since(began); took < 5*time.Second {
		t.Errorf("the channel was closed after %v, want 5s for an answer", took)
	}
	deaf.OpenChannel(1)
	deaf.ExpectQueue("undone", "job")
	for _, c := range []*bt.Raw{acking, consuming, bereft} { // Their cancels came earlier.
		c.ExpectSilence()
	}
}

func TestAioPikaGetsTheCloseDespiteItsLateAck(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	c := openAs(t, address, "aiormq")
	late := timeOut(c, "q")
	c.Send(1, &amqp.BasicAck{DeliveryTag: late.DeliveryTag})
	c.ExpectChannelError(406, timedOut)
	c.OpenChannel(1)
	c.ExpectQueue("q", "job")
}

func TestALostQueueClosesOnlyTheChannelsOfClientsThatIgnoreCancels(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	owner := bt.OpenChannelRaw(t, cluster.Address("b1"))
	consume := func(queue, product string) *bt.Raw {
		owner.Declare(queue, func(m *amqp.QueueDeclare) { m.Exclusive = false })
		c := openAs(t, cluster.Address("b2"), product)
		bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: queue})
		return c
	}
	bereft, hearing, deaf := consume("deleted", "aiormq"), consume("lost", "any"), consume("lost", "aiormq")
	bt.Call[*amqp.QueueDeleteOk](owner, &amqp.QueueDelete{Queue: "deleted"})
	bt.Receive[*amqp.BasicCancel](bereft, 1)
	owner.Socket.Close()
	cluster.Stop("b1")
	bt.Receive[*amqp.BasicCancel](hearing, 1)
	bt.Receive[*amqp.BasicCancel](deaf, 1)
	deaf.ExpectChannelError(404, "NOT_FOUND - no queue 'lost' in vhost '/'")
	hearing.ExpectSilence()
	bereft.ExpectSilence()
}
