package broker

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// oneHeld is a broker with messages 0 to 9, of which a client holds the first.
func oneHeld(t *testing.T, data string) (*Broker, *rawClient) {
	t.Helper()
	b := deadLetterBroker(t, data)
	c := confirming(t, b.AMQPAddr().String())
	c.declare("q", durableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-queue-type": "quorum"} })
	for i := range 10 {
		c.publish("", "q", fmt.Sprint(i))
	}
	c.acks(1, 10)
	if ok, _, body := c.get("q"); body != "0" || ok.Redelivered {
		t.Fatalf("got %q, redelivered %v; want 0, not redelivered", body, ok.Redelivered)
	}
	return b, c
}

// expectGets gets a range of messages. Messages numbered below redelivered must be marked.
func expectGets(c *rawClient, from, to, redelivered int) {
	c.t.Helper()
	for i := from; i < to; i++ {
		ok, properties, body := c.get("q")
		if body != fmt.Sprint(i) || ok.Redelivered != (i < redelivered) {
			c.t.Errorf("got %q, redelivered %v, want %d", body, ok.Redelivered, i)
		}
		if _, counted := properties.Headers["x-delivery-count"]; counted != (i == 0 && redelivered == 1) {
			c.t.Errorf("message %d has headers %v, want x-delivery-count only on a requeued message", i, properties.Headers)
		}
	}
}

func TestAPlannedStopMarksOnlyUnackedMessagesAsRedelivered(t *testing.T) {
	data := t.TempDir()
	b, _ := oneHeld(t, data)
	stopBroker(t, b)
	c := openChannelRaw(t, deadLetterBroker(t, data).AMQPAddr().String())
	expectGets(c, 0, 10, 1)
}

// A killed broker leaves only its disk. Any stored message may have been delivered, but messages
// published after the restart were not.
func TestAKillMarksAllThatMayHaveBeenDeliveredAsRedelivered(t *testing.T) {
	data := t.TempDir()
	oneHeld(t, data)
	c := confirming(t, deadLetterBroker(t, crashCopy(t, data)).AMQPAddr().String())
	for i := range 10 {
		c.publish("", "q", fmt.Sprint(10+i))
	}
	c.acks(1, 10)
	expectGets(c, 0, 20, 10)
}

func TestALeaderTransferMarksNothingAsRedelivered(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	consumer, other := openChannelRaw(t, c.address(leader)), confirming(t, c.address(c.others(leader)[0]))
	other.declare("q", durableQueue)
	for i := range 100 {
		other.publish("", "q", fmt.Sprint(i))
	}
	other.acks(1, 100)
	call[*amqp.BasicQosOk](consumer, &amqp.BasicQos{PrefetchCount: 20})
	call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q"})
	for i := range 20 {
		if d, body := consumer.delivery(); body != fmt.Sprint(i) || d.Redelivered {
			t.Fatalf("got %q, redelivered %v; want %d, not redelivered", body, d.Redelivered, i)
		}
	}
	to := c.others(leader)[1]
	if err := c.brokers[to].gateways.Get(firstGroup).Transfer(t.Context(), to); err != nil {
		t.Fatal(err)
	}
	expectGets(other, 20, 100, 0)
}
