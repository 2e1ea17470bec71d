package broker

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// BenchmarkFront measures a message's whole path through the AMQP server. One connection publishes
// with confirms, and another consumes and acks. It uses 1 KiB bodies, windows of 500 and an
// in-memory group. The time includes the clients.
func BenchmarkFront(b *testing.B) {
	_, address := serveFront(b, memoryBroker(b, 1))
	const window = 500
	p, c := openChannelRaw(b, address), openChannelRaw(b, address)
	for _, client := range []*rawClient{p, c} {
		client.socket.patience = 0
	}
	p.declare("q", durableQueue)
	call[*amqp.ConfirmSelectOk](p, &amqp.ConfirmSelect{})
	call[*amqp.BasicQosOk](c, &amqp.BasicQos{PrefetchCount: window})
	call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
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
		p.write(batch)
		f := p.frame()
		for {
			var v amqp.BasicAck
			if err := v.Parse(f.Payload[4:]); err != nil {
				b.Error(err)
				return
			}
			confirmed = max(confirmed, int(v.DeliveryTag))
			if !p.reader.Buffered() {
				break
			}
			f = p.frame()
		}
	}
	<-consumed
}

// consumeBench acks n deliveries one by one.
func consumeBench(c *rawClient, n int) {
	var acks []byte
	for tag := uint64(0); tag < uint64(n); {
		f, err := c.reader.Next()
		if err != nil {
			c.t.Error(err)
			return
		}
		if f.Type == amqp.FrameBody {
			tag++
			acks = amqp.AppendAck(acks, 1, tag, false)
		}
		if !c.reader.Buffered() {
			if _, err := c.socket.Write(acks); err != nil {
				c.t.Error(err)
				return
			}
			acks = acks[:0]
		}
	}
}
