package queues

import (
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// expectTaken takes up to n messages from a queue, and checks their bodies.
func expectTaken(c bt.Client, queue string, n int, want string) {
	c.T.Helper()
	if got := c.Take(queue, n); got != want {
		c.T.Fatalf(bt.BrokenPromise+"%s: got %s, want %s", queue, got, want)
	}
}

// In this file, "5-2" means a message with priority 5 that had index 2 in its batch of published
// messages. A trailing "*" marks a redelivery.
func TestBehaviourPriorities(t *testing.T) {
	t.Parallel()
	_, c := bt.StartWithClient(t)
	highest := func(n any) amqp091.Table { return amqp091.Table{"x-max-priority": n} }
	for name, durable := range map[string]bool{"on disk": true, "in memory": false} {
		t.Run(name, func(t *testing.T) {
			c.T = t
			_, err := c.QueueDeclare(name, durable, false, false, false, highest(int32(5)))
			bt.Must(t, err)
			c.PublishConfirmed(name, bt.Prioritized(0, 3, 5, 0, 200, 3, 6)...)
			expectTaken(c, name, 3, "5-2 200-4 6-6")

			// A requeued message goes back to its position.
			first, _, err := c.Get(name, false)
			bt.Must(t, err)
			second, _, err := c.Get(name, false)
			bt.Must(t, err)
			c.PublishConfirmed(name, bt.Prioritized(4, 3)...)
			bt.Must(t, second.Nack(false, true))
			bt.Must(t, first.Nack(false, true))
			expectTaken(c, name, 4, "4-0 3-1* 3-5* 3-1")
			c.ExpectReady(name, 2)

			// A purge removes only ready messages.
			held, _, err := c.Get(name, false)
			bt.Must(t, err)
			c.PublishConfirmed(name, bt.Prioritized(5, 1)...)
			if n, err := c.QueuePurge(name, false); n != 3 || err != nil {
				t.Errorf("the purge removed %d messages (error: %v), want 3", n, err)
			}
			bt.Must(t, held.Nack(false, true))
			expectTaken(c, name, 2, "0-0*")
		})
	}

	// Without x-max-priority, or with a maximum of 0, messages keep their publish order.
	c.T = t
	c.Declare("plain", nil)
	c.Declare("zero", highest(int64(0)))
	c.Declare("most", highest(uint8(255)))
	for queue, want := range map[string]string{"plain": "1-0 9-1 0-2", "zero": "1-0 9-1 0-2", "most": "9-1 1-0 0-2"} {
		c.PublishConfirmed(queue, bt.Prioritized(1, 9, 0)...)
		expectTaken(c, queue, 3, want)
	}

	// When publishes go to several queues, each queue orders them by its own priorities.
	c.DeclareExchange("all", "fanout")
	for _, queue := range []string{"plain", "zero", "most"} {
		c.Bind(queue, "", "all")
	}
	for _, m := range bt.Prioritized(1, 9) {
		c.Send("all", "", m)
	}
	for queue, want := range map[string]string{"plain": "1-0 9-1", "zero": "1-0 9-1", "most": "9-1 1-0"} {
		expectTaken(c, queue, 2, want)
	}
}

// With a small prefetch, new messages of high priority overtake the messages that wait in the queue.
func TestBehaviourPrioritiesOvertake(t *testing.T) {
	t.Parallel()
	_, c := bt.StartWithClient(t)
	c.Declare("q", amqp091.Table{"x-max-priority": int32(10)})
	bt.Must(t, c.Qos(1, 0, false))
	c.PublishConfirmed("q", bt.Prioritized(slices.Repeat([]uint8{1}, 300)...)...)
	deliveries := c.Subscribe("q")
	got := []string{}
	take := func() amqp091.Delivery {
		d := bt.Next(t, deliveries)
		got = append(got, bt.Marked(d))
		return d
	}
	d := take()
	c.PublishConfirmed("q", bt.Prioritized(9, 2, 9)...)
	bt.Must(t, d.Ack(false))
	for range 3 {
		bt.Must(t, take().Ack(false))
	}
	take()
	if got := strings.Join(got, " "); got != "1-0 9-0 9-2 2-1 1-1" {
		t.Errorf(bt.BrokenPromise+"got %s, want 1-0 9-0 9-2 2-1 1-1", got)
	}
}

// Dead letters keep their priority.
func TestBehaviourPrioritiesOfDeadLetters(t *testing.T) {
	t.Parallel()
	_, c := bt.StartWithClient(t)
	c.Declare("dead", amqp091.Table{"x-max-priority": int32(3)})
	c.Declare("q", amqp091.Table{
		"x-max-priority": int32(3), "x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	c.PublishConfirmed("q", bt.Prioritized(0, 2, 1, 2)...)
	wait.For(t, "4 dead letters to arrive", func() bool { return c.Messages("dead") == 4 })
	expectTaken(c, "dead", 4, "2-1 2-3 1-2 0-0")
}

// A clean restart keeps the order and marks no message as redelivered by mistake.
func TestPrioritiesOutliveARestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b, err := broker.Start(t.Context(), broker.Config{Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "-", Groups: 2, QueuePlacement: "even"})
	bt.Must(t, err)
	c := bt.NewClient(t, b)
	c.Declare("q", amqp091.Table{"x-max-priority": int32(3)})
	c.PublishConfirmed("q", bt.Prioritized(0, 2, 1, 2, 0, 3)...)
	expectTaken(c, "q", 2, "3-5 2-1")
	bt.StopBroker(t, b)
	c = bt.NewClient(t, bt.StartIn(t, data))
	c.PublishConfirmed("q", bt.Prioritized(1)...)
	expectTaken(c, "q", 9, "2-3 1-2 1-0 0-0 0-4")
}
