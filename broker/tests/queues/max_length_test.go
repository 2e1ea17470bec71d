package queues

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// declareTransient declares a queue that is in memory.
func declareTransient(c bt.Client, name string, arguments amqp091.Table) {
	c.T.Helper()
	_, err := c.QueueDeclare(name, false, false, true, false, arguments)
	bt.Must(c.T, err)
}

func TestBehaviourMaxLengthDropsTheHead(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("classic", amqp091.Table{"x-max-length": int32(2)})
	c.Declare("quorum", amqp091.Table{"x-max-length": int64(2), "x-queue-type": "quorum", "x-overflow": "drop-head"})
	declareTransient(c, "memory", amqp091.Table{"x-max-length": int32(2)})
	c.Declare("bytes", amqp091.Table{"x-max-length-bytes": int32(8)})
	c.Declare("none", amqp091.Table{"x-max-length": int32(0)})
	for _, q := range []string{"classic", "quorum", "memory", "bytes", "none"} {
		c.PublishConfirmed(q, bt.Texts("aaa bbb ccc ddd eee")...)
		if q == "none" {
			c.ExpectQueue(q, "")
		} else {
			c.ExpectQueue(q, "ddd eee")
		}
		bt.AwaitEmpty(t, b, q)
	}
	// With a limit of 0, a message survives only if a consumer takes it at once.
	deliveries := c.Subscribe("none")
	c.PublishConfirmed("none", bt.Texts("taken")...)
	bt.ExpectNext(t, deliveries, "taken")
}

func TestBehaviourMaxLengthCountsReadyMessages(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.Declare("q", bt.DeadLettering(amqp091.Table{"x-max-length": int32(1)}))
	bt.Must(t, c.Qos(2, 0, false))
	deliveries := c.Subscribe("q")
	c.PublishConfirmed("q", bt.Texts("1 2")...)
	first, second := bt.Next(t, deliveries), bt.Next(t, deliveries)
	c.PublishConfirmed("q", bt.Texts("3 4")...)
	d := bt.Next(t, c.Subscribe("dead"))
	if string(d.Body) != "3" || bt.LastDeath(d) != "q maxlen 1" || d.Headers["x-first-death-reason"] != "maxlen" {
		t.Errorf(bt.BrokenPromise+"the dead letter is %q with headers %v, want the body \"3\" and one death with the reason maxlen", d.Body, d.Headers)
	}
	// A requeued message counts as ready again. It is the oldest ready message, so it is dropped.
	bt.Must(t, c.Cancel(first.ConsumerTag, false))
	bt.Must(t, second.Nack(false, true))
	wait.For(t, "the requeued message to be dropped", func() bool { return bt.Queue(t, b, "q").Messages == 2 })
	bt.Must(t, first.Ack(false))
	c.ExpectQueue("q", "4")
}

func TestBehaviourRejectPublish(t *testing.T) {
	t.Parallel()
	_, c := bt.StartWithClient(t)
	c.Declare("length", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish", "x-queue-type": "quorum"})
	c.Declare("bytes", amqp091.Table{"x-max-length-bytes": int32(6), "x-overflow": "reject-publish"})
	declareTransient(c, "memory", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	for _, q := range []string{"length", "bytes", "memory"} {
		c.ExpectConfirms("", q, "aaa bbb ccc ddd", true, true, false, false)
		// Unacked messages don't count; requeued messages do.
		d, _, err := c.Get(q, false)
		bt.Must(t, err)
		c.ExpectConfirms("", q, "eee fff", true, false)
		bt.Must(t, d.Nack(false, true))
		wait.For(t, "the message to be requeued", func() bool { return c.Messages(q) == 3 })
		c.ExpectConfirms("", q, "ggg", false)
		c.ExpectQueue(q, "aaa bbb eee")
		c.ExpectConfirms("", q, "hhh", true)
		c.ExpectQueue(q, "hhh")
	}
}

// If one of several queues refuses a message, the other queues still get it, but the publish is
// nacked.
func TestBehaviourRejectPublishOfOneQueue(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.DeclareExchange("all", "fanout")
	full := amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"}
	c.Declare("full", full)
	c.Bind("full", "", "all")
	groups := make(map[any]bool)
	for i := 0; len(groups) < 2; i++ {
		name := fmt.Sprint("plain-", i)
		c.Declare(name, nil)
		c.Bind(name, "", "all")
		groups[bt.GroupOf(t, b, name)] = true
	}
	c.ExpectConfirms("all", "", "a b c", true, false, false)
	c.ExpectQueue("full", "a")
	c.ExpectQueue("plain-0", "a b c")

	// As in RabbitMQ, the commit fails if part of a transaction is refused.
	tx := bt.NewClient(t, b)
	bt.Must(t, tx.Tx())
	for _, m := range bt.Texts("d e") {
		tx.Send("", "full", m)
	}
	if err := tx.TxCommit(); err == nil || !strings.Contains(err.Error(), "partial tx completion") {
		t.Errorf("the commit returned %v, want 'partial tx completion'", err)
	}
	c.ExpectQueue("full", "d")
}

func TestBehaviourRejectPublishDLX(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	arguments := bt.DeadLettering(amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx"})
	delete(arguments, "x-queue-type")
	c.Declare("q", arguments)
	c.ExpectConfirms("", "q", "a b c", true, false, false)
	deliveries := c.Subscribe("dead")
	for _, want := range []string{"b", "c"} {
		if d := bt.Next(t, deliveries); string(d.Body) != want || bt.LastDeath(d) != "q maxlen 1" {
			t.Errorf(bt.BrokenPromise+"the dead letter is %q with headers %v, want the body %q and one death with the reason maxlen", d.Body, d.Headers, want)
		}
	}
	c.ExpectQueue("q", "a")
	bt.AwaitEmpty(t, b, "q")
}

// With the strategy at-most-once, a dead letter that a full queue refuses is lost, as in RabbitMQ. A full queue with
// reject-publish-dlx needs no strategy at the source: it passes the dead letter on to its own dead-letter exchange.
func TestBehaviourAFullQueueRefusesDeadLetters(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("last", nil)
	arguments := amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"}
	c.Declare("drops", arguments)
	arguments = amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx"}
	arguments["x-dead-letter-exchange"], arguments["x-dead-letter-routing-key"] = "", "last"
	c.Declare("passes on", arguments)
	for _, to := range []string{"drops", "passes on"} {
		source := "source of " + to
		arguments = amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": to}
		if to == "drops" {
			arguments["x-queue-type"], arguments["x-dead-letter-strategy"] = "quorum", "at-most-once"
		}
		c.Declare(source, arguments)
		c.PublishConfirmed(source, bt.Texts("a b")...)
		for range 2 {
			d, _, err := c.Get(source, false)
			bt.Must(t, err)
			bt.Must(t, d.Nack(false, false))
		}
		bt.AwaitEmpty(t, b, source)
		c.ExpectQueue(to, "a")
	}
	if d := bt.Next(t, c.Subscribe("last")); string(d.Body) != "b" || d.Headers["x-last-death-reason"] != "maxlen" {
		t.Errorf(bt.BrokenPromise+"the dead letter is %q with headers %v, want the body \"b\" and maxlen as the last death's reason", d.Body, d.Headers)
	}
}

// If a publish with a producer's sequence number is refused, none of the target queues gets the
// message. So the producer may use the same sequence number again.
func TestARejectedSequenceMayBePublishedAgain(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	p := bt.NewProducer(t, address, "p")
	p.Declare("full", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	p.Declare("plain", nil)
	p.DeclareExchange("all", "fanout")
	p.Bind("full", "", "all")
	p.Bind("plain", "", "all")
	for i, want := range []bool{true, false, false} {
		acked := p.PublishAll("all", "", p.Message(int64(min(i, 1)+1)))
		if acked[0] != want {
			t.Errorf("publish %d: acked %v, want %v", i, acked, want)
		}
	}
	p.ExpectQueue("full", "1")
	for range 2 {
		if acked := p.PublishAll("all", "", p.Message(2)); !acked[0] {
			t.Error("the repeated publish was nacked, want an ack")
		}
	}
	p.ExpectQueue("full", "2")
	p.ExpectQueue("plain", "1 2")
}
