package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// published publishes all messages at once, and reports which of them were acked.
func (c deadLetterClient) published(exchange, key string, messages ...amqp091.Publishing) (acked []bool) {
	c.t.Helper()
	must(c.t, c.Confirm(false))
	var confirmations []*amqp091.DeferredConfirmation
	for _, m := range messages {
		confirmation, err := c.PublishWithDeferredConfirmWithContext(c.t.Context(), exchange, key, false, false, m)
		must(c.t, err)
		confirmations = append(confirmations, confirmation)
	}
	for _, confirmation := range confirmations {
		ok, err := confirmation.WaitContext(c.t.Context())
		must(c.t, err)
		acked = append(acked, ok)
	}
	return acked
}

// texts returns one message for each word in bodies.
func texts(bodies string) (messages []amqp091.Publishing) {
	for body := range strings.FieldsSeq(bodies) {
		messages = append(messages, amqp091.Publishing{Body: []byte(body), ContentType: "text/plain"})
	}
	return messages
}

// takes empties a queue and checks its messages.
func (c deadLetterClient) takes(queue, bodies string) {
	c.t.Helper()
	var got []string
	for {
		d, ok, err := c.Get(queue, true)
		must(c.t, err)
		if !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, strings.Fields(bodies)) {
		c.t.Errorf("%s had %q, want %q", queue, got, bodies)
	}
}

// declareTransient declares a queue that is in memory.
func (c deadLetterClient) declareTransient(name string, arguments amqp091.Table) {
	c.t.Helper()
	_, err := c.QueueDeclare(name, false, false, true, false, arguments)
	must(c.t, err)
}

func TestBehaviourMaxLengthDropsTheHead(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("classic", amqp091.Table{"x-max-length": int32(2)})
	c.declare("quorum", amqp091.Table{"x-max-length": int64(2), "x-queue-type": "quorum", "x-overflow": "drop-head"})
	c.declareTransient("memory", amqp091.Table{"x-max-length": int32(2)})
	c.declare("bytes", amqp091.Table{"x-max-length-bytes": int32(8)})
	c.declare("none", amqp091.Table{"x-max-length": int32(0)})
	for _, q := range []string{"classic", "quorum", "memory", "bytes", "none"} {
		c.confirmed(q, texts("aaa bbb ccc ddd eee")...)
		if q == "none" {
			c.takes(q, "")
		} else {
			c.takes(q, "ddd eee")
		}
		emptied(t, b, q)
	}
	// With a limit of 0, a message survives only if a consumer takes it at once.
	deliveries := c.consume("none")
	c.confirmed("none", texts("taken")...)
	if d := next(t, deliveries); string(d.Body) != "taken" {
		t.Errorf("got %q, want taken", d.Body)
	}
}

func TestBehaviourMaxLengthCountsWhatIsReady(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("dead", nil)
	c.declare("q", limited(amqp091.Table{"x-max-length": int32(1)}))
	must(t, c.Qos(2, 0, false))
	deliveries := c.consume("q")
	c.confirmed("q", texts("1 2")...)
	first, second := next(t, deliveries), next(t, deliveries)
	c.confirmed("q", texts("3 4")...)
	d := next(t, c.consume("dead"))
	if string(d.Body) != "3" || died(d) != "q maxlen 1" || d.Headers["x-first-death-reason"] != "maxlen" {
		t.Errorf("the dead letter is %q with %v, want 3 with one maxlen death", d.Body, d.Headers)
	}
	// A requeued message counts as ready again, and is the oldest.
	must(t, c.Cancel(first.ConsumerTag, false))
	must(t, second.Nack(false, true))
	until(t, "it has left", func() bool { return waiting(t, b, "q") == 2 })
	must(t, first.Ack(false))
	c.takes("q", "4")
}

func TestBehaviourRejectPublish(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("length", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish", "x-queue-type": "quorum"})
	c.declare("bytes", amqp091.Table{"x-max-length-bytes": int32(6), "x-overflow": "reject-publish"})
	c.declareTransient("memory", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	for _, q := range []string{"length", "bytes", "memory"} {
		if acked := c.published("", q, texts("aaa bbb ccc ddd")...); fmt.Sprint(acked) != "[true true false false]" {
			t.Errorf("%s: acked %v, want only the first two", q, acked)
		}
		// Unacked messages don't count; requeued messages do.
		d, _, err := c.Get(q, false)
		must(t, err)
		if acked := c.published("", q, texts("eee fff")...); fmt.Sprint(acked) != "[true false]" {
			t.Errorf("%s: acked %v, want only the first", q, acked)
		}
		must(t, d.Nack(false, true))
		until(t, "it is there again", func() bool { return c.messages(q) == 3 })
		if acked := c.published("", q, texts("ggg")...); fmt.Sprint(acked) != "[false]" {
			t.Errorf("%s: acked %v, want a nack", q, acked)
		}
		c.takes(q, "aaa bbb eee")
		if acked := c.published("", q, texts("hhh")...); fmt.Sprint(acked) != "[true]" {
			t.Errorf("%s: acked %v, want an ack", q, acked)
		}
		c.takes(q, "hhh")
	}
}

// One of several queues refuses a message: the others get it, and it is nacked.
func TestBehaviourRejectPublishOfOneQueue(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.exchange("all", "fanout")
	full := amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"}
	c.declare("full", full)
	c.bind("full", "", "all")
	groups := make(map[any]bool)
	for i := 0; len(groups) < 2; i++ {
		name := fmt.Sprint("plain-", i)
		c.declare(name, nil)
		c.bind(name, "", "all")
		groups[b.metadata.Queue("/", name).Group] = true
	}
	if acked := c.published("all", "", texts("a b c")...); fmt.Sprint(acked) != "[true false false]" {
		t.Errorf("acked %v, want only the first", acked)
	}
	c.takes("full", "a")
	c.takes("plain-0", "a b c")

	// As in RabbitMQ, the commit fails if part of a transaction is refused.
	tx := deadLetterChannel(t, b)
	must(t, tx.Tx())
	for _, m := range texts("d e") {
		tx.publish("", "full", m)
	}
	if err := tx.TxCommit(); err == nil || !strings.Contains(err.Error(), "partial tx completion") {
		t.Errorf("the commit returned %v, want 'partial tx completion'", err)
	}
	c.takes("full", "d")
}

func TestBehaviourRejectPublishDLX(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("dead", nil)
	arguments := limited(amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx"})
	delete(arguments, "x-queue-type")
	c.declare("q", arguments)
	if acked := c.published("", "q", texts("a b c")...); fmt.Sprint(acked) != "[true false false]" {
		t.Errorf("acked %v, want only the first", acked)
	}
	deliveries := c.consume("dead")
	for _, want := range []string{"b", "c"} {
		if d := next(t, deliveries); string(d.Body) != want || died(d) != "q maxlen 1" {
			t.Errorf("the dead letter is %q with %v, want %q with one maxlen death", d.Body, d.Headers, want)
		}
	}
	c.takes("q", "a")
	emptied(t, b, "q")
}

// A dead letter that a full queue refuses is lost, as with RabbitMQ's at-most-once strategy. If
// that queue dead-letters refused messages, the dead letter is forwarded.
func TestBehaviourAFullQueueRefusesDeadLetters(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("last", nil)
	arguments := amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"}
	c.declare("drops", arguments)
	arguments = amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx"}
	arguments["x-dead-letter-exchange"], arguments["x-dead-letter-routing-key"] = "", "last"
	c.declare("passes on", arguments)
	for _, to := range []string{"drops", "passes on"} {
		source := "source of " + to
		c.declare(source, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": to})
		c.confirmed(source, texts("a b")...)
		for range 2 {
			d, _, err := c.Get(source, false)
			must(t, err)
			must(t, d.Nack(false, false))
		}
		emptied(t, b, source)
		c.takes(to, "a")
	}
	if d := next(t, c.consume("last")); string(d.Body) != "b" || d.Headers["x-last-death-reason"] != "maxlen" {
		t.Errorf("the dead letter is %q with %v, want b with the last reason maxlen", d.Body, d.Headers)
	}
}

// A producer's refused publish is enqueued in none of its queues, so the same sequence may be used
// again.
func TestARejectedSequenceMayBePublishedAgain(t *testing.T) {
	_, address := startBroker(t)
	p := newProducer(t, address, "p")
	p.declare("full", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	p.declare("plain", nil)
	p.exchange("all", "fanout")
	p.bind("full", "", "all")
	p.bind("plain", "", "all")
	for i, want := range []bool{true, false, false} {
		acked := p.published("all", "", p.numbered(int64(min(i, 1)+1)))
		if acked[0] != want {
			t.Errorf("publish %d: acked %v, want %v", i, acked, want)
		}
	}
	p.takes("full", "1")
	for range 2 {
		if acked := p.published("all", "", p.numbered(2)); !acked[0] {
			t.Error("the repeated publish was nacked, want an ack")
		}
	}
	p.takes("full", "2")
	p.takes("plain", "1 2")
}

func TestLimitsOutliveALeader(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	c := deadLetterChannel(t, cluster.brokers[cluster.others(leader)[0]])
	c.declare("dead", nil)
	c.declare("drop", limited(amqp091.Table{"x-max-length": int32(3)}))
	c.declare("reject", amqp091.Table{"x-max-length": int32(2), "x-overflow": "reject-publish", "x-ack-quorum": "leader"})
	c.confirmed("drop", texts("1 2 3")...)
	if acked := c.published("", "reject", texts("1 2 3")...); fmt.Sprint(acked) != "[true true false]" {
		t.Errorf("acked %v, want only the first two", acked)
	}
	held, _, err := c.Get("reject", false)
	must(t, err)
	cluster.cut(leader)
	cluster.leader(firstGroup, leader)
	if acked := c.published("", "reject", texts("4 5")...); fmt.Sprint(acked) != "[true false]" {
		t.Errorf("acked %v, want only the first", acked)
	}
	must(t, held.Ack(false))
	c.takes("reject", "2 4")
	c.confirmed("drop", texts("4 5")...)
	for _, want := range []string{"1", "2"} {
		d, err := one(c, "dead")
		if err != nil || string(d.Body) != want || died(d) != "drop maxlen 1" {
			t.Errorf("the dead letter is %q with %v (error: %v), want %q with one maxlen death", d.Body, d.Headers, err, want)
		}
	}
	c.takes("drop", "3 4 5")
}

// one waits for a message in a queue.
func one(c deadLetterClient, queue string) (d amqp091.Delivery, err error) {
	c.t.Helper()
	until(c.t, "a message comes", func() (ok bool) {
		d, ok, err = c.Get(queue, true)
		return ok || err != nil
	})
	return d, err
}
