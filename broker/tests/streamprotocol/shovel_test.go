package streamprotocol

import (
	"testing"

	"github.com/klauspost/compress/zstd"
	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	st "github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

func TestAShovelUnpacksBatchesAndKeepsFilterValues(t *testing.T) {
	b := start(t)
	c := b.publisher()
	c.Call(proto.OK, proto.Create, "copy", none)
	c.Call(proto.OK, proto.DeclarePublisher, two, "named", "s")
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	bt.Must(t, err)
	plain := proto.Append(nil, st.Message("b"), st.Message("c"))
	batch := proto.Append(nil, uint8(0xc0), uint16(2), len(plain), encoder.EncodeAll(plain, nil))
	for _, publisher := range []uint8{one, two} {
		frame := proto.Append(proto.Begin(nil, proto.Publish, 2), publisher, 4,
			uint64(1), "blue", st.Message("a"), uint64(2), "red", proto.Raw(batch),
			uint64(3), "", st.Message("d"), uint64(4), "red", st.Message("e"))
		c.Write(proto.End(frame, 0, 0))
		c.Expect(proto.PublishConfirm)
	}
	b.put("parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","dest-uri":"amqp://","src-queue":"s","dest-queue":"copy",
		"src-prefetch-count":2,"src-consumer-args":{"x-stream-offset":2}}}`)

	ch := bt.OpenChannel(t, bt.Dial(t, b.AMQPAddr().String()))
	bt.Must(t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume("copy", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first", "x-stream-filter": "red"})
	bt.Must(t, err)
	for _, want := range []string{"c", "e", "b", "c", "e"} {
		bt.ExpectNext(t, deliveries, want)
	}
	c.Subscribe(one, "copy", first, "filter.0=blue")
	c.Expect(proto.Deliver)
}
