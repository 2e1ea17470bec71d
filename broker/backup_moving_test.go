package broker_test

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// An unacked message stays in the former group, and keeps the move from ending.
func TestTheBackupOfOneMovingQueueHasTheMessagesOfBothGroups(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	c.Publish("", "q", "former")
	c.ExpectAck(1)
	bt.Call[*amqp.BasicQosOk](c.watcher, &amqp.BasicQos{PrefetchCount: 1})
	bt.Call[*amqp.BasicConsumeOk](c.watcher, &amqp.BasicConsume{Queue: "q"})
	c.watcher.Delivery()
	c.move()
	c.Publish("", "q", "new")
	c.ExpectAck(2)

	restored, client := bt.StartWithClient(t)
	bt.RestoreTo(t, restored, "", bt.BackupOf(t, c.broker, "?vhost=%2F&queue=q"), 200)
	if n := client.Messages("q"); n != 2 {
		t.Fatalf(bt.BrokenPromise+"the backup has %d of the queue's 2 messages", n)
	}
}
