package streamprotocol

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestBothProtocolsShareANameInAChunkThatIsCut(t *testing.T) {
	b := start(t)
	c := b.publisher()
	c.Publish(one, 0, "a b c d")
	c.Send(proto.StoreOffset, "n", "s", uint64(1))
	c.Call(proto.OK, proto.QueryOffset, "n", "s")
	bt.Request(t, b.Broker, bt.Guest, "POST", "queues/%2f/s/cut", `{"offset":1}`, 200)
	ch := bt.NewClient(t, b.Broker)
	bt.Must(t, ch.Qos(5, 0, false))
	consume := func(arguments amqp091.Table) <-chan amqp091.Delivery {
		return bt.ValueOf[<-chan amqp091.Delivery](t)(ch.Consume("s", "", false, false, false, false, arguments))
	}
	if d := bt.Next(t, consume(amqp091.Table{"x-stream-offset": "first"})); d.Headers["x-stream-offset"] != int64(1) {
		t.Errorf("the oldest message has the headers %v, want the offset 1", d.Headers)
	}
	named := consume(amqp091.Table{"x-stream-reader": "n", "x-stream-marks": true})
	bt.Next(t, named) // This is the first mark.
	bt.Must(t, bt.Next(t, named).Ack(false))
	bt.Must(t, bt.Next(t, named).Nack(false, true))
	bt.Must(t, ch.Channel.Close())
	expectFields(t, c.Call(proto.OK, proto.QueryOffset, "n", "s"), uint64(2))
}
