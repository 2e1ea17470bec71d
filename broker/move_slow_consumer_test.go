package broker_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// The deliveries wait behind a full socket, and refer to bodies in the old group's log.
func TestASlowConsumerGetsTheBodiesThatTheOldGroupHasDropped(t *testing.T) {
	t.Parallel()
	for name, noAck := range map[string]bool{"with acks": false, "without acks": true} {
		t.Run(name, func(t *testing.T) { readAfterAMove(t, noAck) })
	}
}

func readAfterAMove(t *testing.T, noAck bool) {
	const messages, size = 64, 256 << 10 // That is more than the socket's buffers hold.
	bodyOf := func(n int) string { return fmt.Sprintf("%03d%s", n, strings.Repeat("x", size)) }
	b, _ := bt.StartBroker(t, func(c *broker.Config) {
		c.Groups = 2
		c.Machine.Scale = broker.Scale{SegmentBytes: 1 << 20, SlackBytes: 1 << 20, CheckpointBytes: 2 << 10, RetainBytes: 1}
	})
	bt.AwaitFormed(t, b)
	address := b.AMQPAddr().String()
	c := &twoGroups{bt.Confirming(t, address), b, address, bt.OpenChannelRaw(t, address)}
	c.Declare("q", bt.DurableQueue)
	for n := range messages {
		c.Publish("", "q", bodyOf(n))
	}
	c.ExpectAcks(1, messages)
	q := b.Metadata().Queue("/", "q")
	stored := bt.ValueOf[[]queue.Message](t)(b.Groups().Get(q.Group).Moves.Messages(t.Context(), q.ID, entry.Range{First: 1, Last: math.MaxUint32}, messages))

	consumer := bt.OpenChannelRaw(t, address)
	bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q", NoAck: noAck})
	wait.For(t, "the first deliveries", func() bool { return c.ready() < messages })
	c.move()
	c.finish()
	wait.For(t, "the old group to drop the bodies", func() bool {
		b.CheckpointNow()
		return errors.Is(b.ReadBody(q.Group, stored[messages*3/4].Ref), log.ErrNotFound)
	})
	for n := range messages {
		if d, body := consumer.Delivery(); body != bodyOf(n) || d.Redelivered {
			t.Fatalf(bt.BrokenPromise+"got %+v with the body %.3s…, want message %d, not redelivered", d, body, n)
		}
	}
	if !noAck {
		consumer.Send(1, &amqp.BasicAck{DeliveryTag: messages, Multiple: true})
	}
	bt.AwaitEmpty(t, b, "q")
}
