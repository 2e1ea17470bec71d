package broker

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
)

// Publishers get a nack when a group refuses their submission.
func TestRefusedPublishesAreNacked(t *testing.T) {
	b := memoryBroker(t, 2)
	f, address := serveFront(t, b, wrapGroups(func(id groupID, g amqpserver.Group) amqpserver.Group {
		if id == 1 {
			return refusingOver{g}
		}
		return g
	}))
	c := openChannelRaw(t, address)
	// Try names until there is a queue in each group.
	var refusing, taking string
	for name := 'a'; refusing == "" || taking == ""; name++ {
		c.declare(string(name), durableQueue)
		if q := b.metadata.Queue("/", string(name)); q.Group == 1 {
			refusing = q.Name
		} else {
			taking = q.Name
		}
		call[*amqp.QueueBindOk](c, &amqp.QueueBind{Queue: string(name), Exchange: "amq.fanout"})
	}
	call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	c.publish("", taking, "body")
	if ack := receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != 1 {
		t.Errorf("got %+v, want the ack of publish 1", ack)
	}
	c.publish("", refusing, "body")
	if nack := receive[*amqp.BasicNack](c, 1); nack.DeliveryTag != 2 || nack.Multiple {
		t.Errorf("got %+v, want the nack of publish 2 only", nack)
	}
	c.publish("", refusing, strings.Repeat("x", 300_000)) // A large message is submitted alone.
	if nack := receive[*amqp.BasicNack](c, 1); nack.DeliveryTag != 3 {
		t.Errorf("got %+v, want the nack of publish 3", nack)
	}
	// If one of two groups refuses, the publish is nacked once both have answered.
	c.publish("amq.fanout", "", "body")
	if nack := receive[*amqp.BasicNack](c, 1); nack.DeliveryTag != 4 {
		t.Errorf("got %+v, want the nack of publish 4", nack)
	}
	c.publish("", taking, "body")
	if ack := receive[*amqp.BasicAck](c, 1); ack.DeliveryTag != 5 {
		t.Errorf("got %+v, want the ack of publish 5", ack)
	}
	if list := f.ListChannels(); len(list) != 1 || list[0].Unconfirmed != 0 || !list[0].Confirm {
		t.Errorf("the channels are %+v, want one in confirm mode with nothing unconfirmed", list)
	}

	d := openChannelRaw(t, address)
	call[*amqp.TxSelectOk](d, &amqp.TxSelect{})
	d.publish("", refusing, "body")
	d.send(1, &amqp.TxCommit{})
	d.connectionError(541, "INTERNAL_ERROR - transaction not committed: "+raftgroup.ErrStopping.Error())
}
