package mqtt

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The new group takes the message back from the lost broker, although the former group has delivered it.
// An urgent message keeps it in its queue until the client has finished with the first delivery.
func TestQoS2ComesOnceAfterAMoveAndACut(t *testing.T) {
	c := startCluster(t, bt.KeepingClients, func(c *broker.Config) { c.Groups = 2 })
	operator := c.at(1).amqp()
	operator.Declare(queueOf("c"), amqp091.Table{"x-max-priority": int32(1)})
	s := c.at(3).connect("receive-maximum=1 " + persistent + "c").Subscribe("t:2")
	c.at(1).clean().Publish("topic=t qos=2 payload=once")
	id := " id=" + s.Expect("PUBLISH payload=once").Get("id")
	c.at(1).relocate(queueOf("c"))

	c.setWires(proxy.Broken)
	c.Leader(bt.FirstGroup, "b3")
	c.Leader(bt.FirstGroup+1, "b3")
	operator.PublishAll("amq.topic", "t", amqp091.Publishing{Body: []byte("urgent"), Priority: 1, DeliveryMode: amqp091.Persistent})
	looker := c.at(1).amqp()
	for range 2 { // The second message is there only once the group has taken it back.
		wait.For(t, "a message in the new group", func() bool {
			_, found, err := looker.Get(queueOf("c"), false)
			bt.Must(t, err)
			return found
		})
	}
	bt.Must(t, looker.Close())
	c.at(1).awaitMessages("c", 2, 0)
	c.setWires(proxy.Passes)
	c.at(1).awaitMessages("c", 1, 1)

	s.Send("PUBREC" + id)
	s.Expect("PUBREL" + id)
	s.Send("PUBCOMP" + id)
	c.at(1).expectOnly(s, "t", "urgent")
	c.at(1).awaitMessages("c", 0, 0)
}
