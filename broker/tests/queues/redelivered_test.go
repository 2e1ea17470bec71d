package queues

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// oneHeld starts a broker and publishes messages 0 to 9. The client holds message 0 unacked.
func oneHeld(t *testing.T, data string) (*broker.Broker, *bt.Raw) {
	t.Helper()
	b := bt.StartIn(t, data)
	c := bt.Confirming(t, b.AMQPAddr().String())
	c.Declare("q", bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-queue-type": "quorum"} })
	c.PublishNumbers("q", 10)
	c.ExpectAcks(1, 10)
	if ok, _, body := c.Get("q"); body != "0" || ok.Redelivered {
		t.Fatalf(bt.BrokenPromise+"got %q, redelivered %v; want 0, not redelivered", body, ok.Redelivered)
	}
	return b, c
}

// expectGets fetches a range of messages with basic.get. A message must have the redelivered flag
// if its number is below the parameter redelivered.
func expectGets(c *bt.Raw, from, to, redelivered int) {
	c.T.Helper()
	for i := from; i < to; i++ {
		ok, properties, body := c.Get("q")
		if body != fmt.Sprint(i) || ok.Redelivered != (i < redelivered) {
			c.T.Errorf(bt.BrokenPromise+"got %q, redelivered %v; want message %d, marked only if it may have been delivered before", body, ok.Redelivered, i)
		}
		if _, counted := properties.Headers["x-delivery-count"]; counted {
			c.T.Errorf("message %d has headers %v, want no x-delivery-count, because no client has failed", i, properties.Headers)
		}
	}
}

func TestAPlannedStopMarksOnlyUnackedMessagesAsRedelivered(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b, _ := oneHeld(t, data)
	bt.StopBroker(t, b)
	c := bt.OpenChannelRaw(t, bt.StartIn(t, data).AMQPAddr().String())
	expectGets(c, 0, 10, 1)
}

// After a kill, a broker knows only what is on its disk. Any stored message may have been delivered,
// so it is marked as redelivered. Messages published after the restart are not marked.
func TestKillMarksStoredMessagesAsRedelivered(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	oneHeld(t, data)
	c := bt.Confirming(t, bt.StartIn(t, bt.CrashCopy(t, data)).AMQPAddr().String())
	for i := range 10 {
		c.Publish("", "q", fmt.Sprint(10+i))
	}
	c.ExpectAcks(1, 10)
	expectGets(c, 0, 20, 10)
}

func TestALeaderTransferMarksNothingAsRedelivered(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	consumer, other := bt.OpenChannelRaw(t, c.Address(leader)), bt.Confirming(t, c.Address(c.Others(leader)[0]))
	other.Declare("q", bt.DurableQueue)
	other.PublishNumbers("q", 100)
	other.ExpectAcks(1, 100)
	bt.Call[*amqp.BasicQosOk](consumer, &amqp.BasicQos{PrefetchCount: 20})
	bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q"})
	for i := range 20 {
		if d, body := consumer.Delivery(); body != fmt.Sprint(i) || d.Redelivered {
			t.Fatalf(bt.BrokenPromise+"got %q, redelivered %v; want %d, not redelivered", body, d.Redelivered, i)
		}
	}
	c.Transfer(bt.FirstGroup, c.Others(leader)[1])
	expectGets(other, 20, 100, 0)
}
