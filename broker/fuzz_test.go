package broker_test

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// pipeEnd is one end of a net.Pipe. It reports a loopback address, because the user "guest" can log
// in only over loopback.
type pipeEnd struct{ net.Conn }

func (pipeEnd) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5672} }

func (pipeEnd) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 50000} }

// opening returns the bytes that open a connection and channel 1.
func opening() []byte {
	b := []byte(amqp.ProtocolHeader)
	for _, m := range []amqp.Method{
		&amqp.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"},
		&amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096},
		&amqp.ConnectionOpen{VirtualHost: "/"},
	} {
		b = amqp.AppendMethod(b, 0, m)
	}
	return amqp.AppendMethod(b, 1, &amqp.ChannelOpen{})
}

// wrapped reads input as a series of pieces that each begin with a type byte and a length byte. It
// wraps each piece in a valid frame on channel 1. This lets the fuzzer get past the framing.
func wrapped(input []byte) (out []byte) {
	for len(input) > 2 {
		kind, n := 1+input[0]%3, min(int(input[1]), len(input)-2)
		out = append(out, bt.RawFrame(kind, 1, input[2:2+n], amqp.FrameEnd)...)
		input = input[2+n:]
	}
	return out
}

// FuzzConnection sends arbitrary bytes in one of three modes. Mode 0 sends them from the start of the
// connection. Mode 1 opens channel 1 first. Mode 2 opens channel 1 too, and wraps the bytes in frames.
// The connection must end when the client leaves, and the next client must be served.
func FuzzConnection(f *testing.F) {
	b := broker.StartInMemory(f, 2)
	server := newFront(b.Metadata().ForClients(), testFrontConfig(b))
	frames := func(methods ...amqp.Method) (out []byte) {
		for _, m := range methods {
			out = amqp.AppendMethod(out, 1, m)
		}
		return out
	}
	publish := amqp.AppendContent(frames(&amqp.BasicPublish{RoutingKey: "q"}), 1, 4096, []byte{0, 0}, []byte("body"))
	f.Add(uint8(0), []byte("AMQP\x00\x01\x00\x00"))
	f.Add(uint8(0), opening())
	f.Add(uint8(1), frames(&amqp.QueueDeclare{Queue: "q", Durable: true}))
	f.Add(uint8(1), append(frames(&amqp.ConfirmSelect{}), publish...))
	f.Add(uint8(1), append(frames(&amqp.TxSelect{}), append(publish, frames(&amqp.TxCommit{}, &amqp.TxRollback{})...)...))
	f.Add(uint8(1), frames(&amqp.BasicConsume{Queue: "q"}, &amqp.BasicAck{DeliveryTag: 1}, &amqp.BasicNack{Multiple: true}))
	f.Add(uint8(1), frames(&amqp.BasicGet{Queue: "q"}, &amqp.BasicRecover{Requeue: true}, &amqp.ChannelClose{}, &amqp.ChannelOpen{}))
	f.Add(uint8(1), frames(&amqp.ExchangeDeclare{Exchange: "x", Type: "topic"}, &amqp.QueueBind{Queue: "q", Exchange: "x", RoutingKey: "#"}))
	f.Add(uint8(1), append(publish, frames(&amqp.QueueDelete{Queue: "q"}, &amqp.QueuePurge{Queue: "q"})...))
	for _, m := range []amqp.Method{
		&amqp.QueueDeclare{Queue: "q", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}},
		&amqp.BasicConsume{Queue: "q", ConsumerTag: "t", Arguments: amqp.Table{"x-priority": int32(1)}},
		&amqp.ExchangeDeclare{Exchange: "x", Type: "headers", Arguments: amqp.Table{"alternate-exchange": "amq.fanout"}},
		&amqp.QueueBind{Queue: "q", Exchange: "x", Arguments: amqp.Table{"x-match": "any", "a": "b"}},
		&amqp.BasicPublish{Exchange: "x", Mandatory: true},
	} {
		payload := amqp.AppendMethod(nil, 1, m)[7:]
		payload = payload[:len(payload)-1]
		f.Add(uint8(2), append([]byte{0, byte(len(payload))}, payload...))
	}
	f.Fuzz(func(t *testing.T, mode uint8, input []byte) {
		here, there := net.Pipe()
		served := make(chan struct{})
		go func() {
			defer close(served)
			server.ServeConn(context.Background(), pipeEnd{there})
		}()
		var reading sync.WaitGroup
		reading.Go(func() { io.Copy(io.Discard, here) })
		switch mode % 3 {
		case 1:
			input = append(opening(), input...)
		case 2:
			input = append(opening(), wrapped(input)...)
		}
		here.SetWriteDeadline(time.Now().Add(bt.Timeout))
		here.Write(input)
		here.Close()
		select {
		case <-served:
		case <-time.After(bt.Timeout):
			t.Fatal("the connection did not end after the client closed its socket")
		}
		reading.Wait()
	})
}
