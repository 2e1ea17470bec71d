package broker

import (
	"context"
	"testing"

	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/internal/amqp"
)

func TestStopLeavesNoGoroutine(t *testing.T) {
	b := memoryBroker(t, 1)
	before := goleak.IgnoreCurrent()
	f := amqpserver.New(b.metadata, testFrontConfig(b))
	l := listenLoopback(t)
	served := make(chan error, 1)
	go func() { served <- f.Serve(l) }()
	address := l.Addr().String()
	c := openChannelRaw(t, address)
	c.declare("q", durableQueue)
	call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	c.publish("", "q", "body")
	c.delivery()
	lost := openRaw(t, address, rawOptions{heartbeat: 1})
	lost.socket.Close()
	left := openRaw(t, address, rawOptions{}) // It keeps its socket.
	left.send(0, &amqp.ConnectionClose{ReplyCode: 200})
	receive[*amqp.ConnectionCloseOk](left, 0)
	dialRaw(t, address)
	go func() {
		receive[*amqp.ConnectionClose](c, 0)
		c.send(0, &amqp.ConnectionCloseOk{})
	}()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	f.Stop(ctx, "over")
	if err := <-served; err != nil {
		t.Error(err)
	}
	// The broker keeps running, and may have started this goroutine late.
	worker := goleak.IgnoreAnyFunction("github.com/mirrormq/mirrormq/broker/internal/deadletter.(*Worker).refreshTopology")
	goleak.VerifyNone(t, before, worker)
}
