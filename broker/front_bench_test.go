package broker_test

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// BenchmarkFront measures a message's whole path through the AMQP server. One connection publishes
// with confirms, and another consumes and acks. The benchmark uses 1 KiB bodies, confirm and
// prefetch windows of 500 messages, and an in-memory group. The time includes the clients' work.
func BenchmarkFront(b *testing.B) {
	_, address := serveFront(b, broker.StartInMemory(b, 1))
	const window = 500
	p, c := bt.OpenChannelRaw(b, address), bt.OpenChannelRaw(b, address)
	for _, client := range []*bt.Raw{p, c} {
		client.Socket.Timeout = 0
	}
	p.Declare("q", bt.DurableQueue)
	bt.Call[*amqp.ConfirmSelectOk](p, &amqp.ConfirmSelect{})
	bt.Call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: window})
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	message := amqp.AppendPublish(nil, 1, nil, []byte("q"), false)
	message = amqp.AppendContent(message, 1, 131072, []byte{0x10, 0, 2}, make([]byte, 1024))
	b.SetBytes(1024)
	b.ReportAllocs()
	b.ResetTimer()
	consumed := make(chan struct{})
	go func() {
		defer close(consumed)
		consumeBench(c, b.N)
	}()
	var batch []byte
	for sent, confirmed := 0, 0; confirmed < b.N; {
		batch = batch[:0]
		for sent < b.N && sent-confirmed < window {
			batch = append(batch, message...)
			sent++
		}
		p.Write(batch)
		f := p.Frame()
		for {
			var v amqp.BasicAck
			if err := v.Parse(f.Payload[4:]); err != nil {
				b.Error(err)
				return
			}
			confirmed = max(confirmed, int(v.DeliveryTag))
			if !p.Reader.Buffered() {
				break
			}
			f = p.Frame()
		}
	}
	<-consumed
}

// consumeBench acks n deliveries one by one.
func consumeBench(c *bt.Raw, n int) {
	var acks []byte
	for tag := uint64(0); tag < uint64(n); {
		f, err := c.Reader.Next()
		if err != nil {
			c.T.Error(err)
			return
		}
		if f.Type == amqp.FrameBody {
			tag++
			acks = amqp.AppendAck(acks, 1, tag, false)
		}
		if !c.Reader.Buffered() {
			if _, err := c.Socket.Write(acks); err != nil {
				c.T.Error(err)
				return
			}
			acks = acks[:0]
		}
	}
}
