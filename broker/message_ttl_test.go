package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/queue"
)

// expiring is a message with an expiration.
func expiring(body, expiration string) amqp091.Publishing {
	return amqp091.Publishing{Body: []byte(body), Expiration: expiration}
}

// confirmed publishes to a queue and waits until it is confirmed.
func (c deadLetterClient) confirmed(queue string, messages ...amqp091.Publishing) {
	c.t.Helper()
	must(c.t, c.Confirm(false))
	for _, m := range messages {
		confirmation, err := c.PublishWithDeferredConfirmWithContext(c.t.Context(), "", queue, false, false, m)
		must(c.t, err)
		if ok, err := confirmation.WaitContext(c.t.Context()); !ok || err != nil {
			c.t.Fatalf("not confirmed: %v", err)
		}
	}
}

func (c deadLetterClient) getsNothing(queue string) {
	c.t.Helper()
	if d, ok, err := c.Get(queue, true); ok || err != nil {
		c.t.Fatalf("got %q, %v; want an empty queue", d.Body, err)
	}
}

// until polls a condition.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	again := time.NewTicker(2 * time.Millisecond)
	defer again.Stop()
	deadline := time.After(20 * time.Second)
	for !holds() {
		select {
		case <-again.C:
		case <-deadline:
			t.Fatalf("timed out waiting until: %s", what)
		}
	}
}

func TestMessagesExpireByTheirQueuesTTL(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	const ttl = 100 * time.Millisecond
	for i, arguments := range []amqp091.Table{
		{"x-message-ttl": int32(100)},
		{"x-message-ttl": int64(100), "x-queue-type": "quorum"},
	} {
		name := fmt.Sprint("ttl-", i)
		c.declare(name, arguments)
		published := time.Now()
		c.confirmed(name, amqp091.Publishing{}, expiring("", "60000"))
		emptied(t, b, name)
		if took := time.Since(published); took < ttl {
			t.Errorf("expired after %v, want at least %v", took, ttl)
		}
		c.getsNothing(name)
	}
	// An in-memory queue, as in the test suite of RabbitMQ's Go client.
	_, err := c.QueueDeclare("memory", true, true, false, false, amqp091.Table{"x-message-ttl": int32(100)})
	must(t, err)
	published := time.Now()
	c.confirmed("memory", amqp091.Publishing{Body: []byte("ttl")})
	until(t, "the time has passed", func() bool { return time.Since(published) > 2*ttl })
	c.getsNothing("memory")
}

// An unacked message stays with its consumer, while the ready messages behind it expire.
func TestMessagesExpireBehindAConsumer(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("q", amqp091.Table{"x-message-ttl": int32(2000)})
	must(t, c.Qos(1, 0, false))
	deliveries := c.consume("q")
	c.confirmed("q", amqp091.Publishing{Body: []byte("held")}, amqp091.Publishing{Body: []byte("late")}, expiring("later", "20"))
	held := next(t, deliveries)
	until(t, "only what is held is left", func() bool { return waiting(t, b, "q") == 1 })
	if c.messages("q") != 0 {
		t.Errorf("%d messages are ready, want 0", c.messages("q"))
	}
	c.confirmed("q", amqp091.Publishing{Body: []byte("new")})
	must(t, held.Ack(false))
	if d := next(t, deliveries); string(d.Body) != "new" || d.Redelivered {
		t.Errorf("got %q, redelivered %v; want new, not redelivered", d.Body, d.Redelivered)
	}
}

// waiting is the number of messages that a queue has, unacked ones included.
func waiting(t *testing.T, b *Broker, name string) uint64 {
	t.Helper()
	q := b.metadata.Queue("/", name)
	g := b.groups.Get(q.Group)
	n, err := raftgroup.Ask(t.Context(), g.Loop(), func() uint64 {
		info, _ := g.State().Queue(q.ID)
		return info.Messages
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestMessagesExpireFromTheHead(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("q", nil)
	c.confirmed("q", amqp091.Publishing{Body: []byte("first")}, expiring("second", "1"), expiring("third", "60000"))
	confirmed := time.Now()
	until(t, "the time has passed", func() bool { return time.Since(confirmed) > 100*time.Millisecond })
	if n := c.messages("q"); n != 3 {
		t.Errorf("%d messages, want 3: messages expire only at the head", n)
	}
	var got []string
	for {
		d, ok, err := c.Get("q", true)
		must(t, err)
		if !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, []string{"first", "third"}) {
		t.Errorf("got %v, want first and third", got)
	}
	emptied(t, b, "q")
}

func TestMessagesReturnedAfterTheirTimeAreGone(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("q", nil)
	deliveries := c.consume("q")
	c.confirmed("q", expiring("back", "1000"))
	d := next(t, deliveries)
	until(t, "the time has passed", func() bool { return expiredBy(t, b, "q") })
	must(t, d.Nack(false, true))
	emptied(t, b, "q")
	c.confirmed("q", amqp091.Publishing{Body: []byte("new")})
	if d := next(t, deliveries); string(d.Body) != "new" {
		t.Errorf("got %q, want new", d.Body)
	}
}

// expiredBy reports whether a queue's first message has expired.
func expiredBy(t *testing.T, b *Broker, name string) bool {
	t.Helper()
	at := expiries(t, b, name)
	return len(at) > 0 && at[0] <= time.Now().UnixNano()
}

// expiries returns the expiry times of a queue's messages.
func expiries(t *testing.T, b *Broker, name string) []int64 {
	t.Helper()
	q := b.metadata.Queue("/", name)
	g := b.groups.Get(q.Group)
	times, err := raftgroup.Ask(t.Context(), g.Loop(), func() (times []int64) {
		g.State().Each(q.ID, 0, func(m queue.Message) bool {
			at, _ := g.State().Expiry(q.ID, m.ID)
			times = append(times, at)
			return true
		})
		return times
	})
	if err != nil {
		t.Fatal(err)
	}
	return times
}

// With a TTL of 0, a message survives only if a consumer takes it at once.
func TestMessagesWithoutAnyTime(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("ttl", amqp091.Table{"x-message-ttl": int32(0)})
	c.declare("plain", nil)
	for _, q := range []string{"ttl", "plain"} {
		c.confirmed(q, expiring("lost", "0"))
		emptied(t, b, q)
		deliveries := c.consume(q)
		c.confirmed(q, expiring("taken", "0"))
		if d := next(t, deliveries); string(d.Body) != "taken" {
			t.Errorf("%s: got %q, want taken", q, d.Body)
		}
	}
}

func TestExpiryOutlivesARestart(t *testing.T) {
	data := t.TempDir()
	b := deadLetterBroker(t, data)
	c := deadLetterChannel(t, b)
	c.declare("ttl", amqp091.Table{"x-message-ttl": int32(60000)})
	c.declare("soon", nil)
	before := time.Now()
	c.confirmed("ttl", amqp091.Publishing{}, expiring("", "30000"), amqp091.Publishing{})
	c.confirmed("soon", expiring("", "2500"), expiring("", "3600000"))
	ttl, soon := expiries(t, b, "ttl"), expiries(t, b, "soon")
	for i, want := range []time.Duration{time.Minute, 30 * time.Second, time.Minute} {
		if at := time.Unix(0, ttl[i]); at.Before(before.Add(want)) || at.After(time.Now().Add(want)) {
			t.Errorf("message %d expires %v after it was published, want %v", i, at.Sub(before), want)
		}
	}
	stopBroker(t, b)

	b = deadLetterBroker(t, data)
	if again := expiries(t, b, "ttl"); !slices.Equal(again, ttl) {
		t.Errorf("after the restart the messages expire at %v, want %v", again, ttl)
	}
	until(t, "the first has expired", func() bool { return waiting(t, b, "soon") == 1 })
	if time.Now().UnixNano() < soon[0] {
		t.Error("the message expired too early")
	}
	if again := expiries(t, b, "soon"); again[0] != soon[1] {
		t.Errorf("the second message expires at %v, want %v", again[0], soon[1])
	}
}

func TestBehaviour23ExpiredMessagesAreDeadLettered(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	c.declare("dead", nil)
	c.exchange("dlx", "fanout")
	c.bind("dead", "", "dlx")
	c.declare("own", amqp091.Table{"x-dead-letter-exchange": "dlx"})
	c.declare("ttl", amqp091.Table{"x-dead-letter-exchange": "dlx", "x-message-ttl": int32(50)})
	deliveries := c.consume("dead")
	for _, test := range []struct {
		queue, expiration string
		original          any
	}{{"own", "20", "20"}, {"own", "0", "0"}, {"ttl", "60000", "60000"}, {"ttl", "", nil}} {
		c.confirmed(test.queue, expiring(test.queue, test.expiration))
		d := next(t, deliveries)
		must(t, d.Ack(false))
		if deaths := deathCounts(d); !slices.Equal(deaths, []string{test.queue + " expired 1"}) {
			t.Errorf("the deaths are %v, want one expiry", deaths)
		}
		death := d.Headers["x-death"].([]any)[0].(amqp091.Table)
		if string(d.Body) != test.queue || d.Expiration != "" || death["original-expiration"] != test.original {
			t.Errorf("%+v: %q with expiration %q, death %v; want the expiration only in x-death", test, d.Body, d.Expiration, death)
		}
		if d.Headers["x-first-death-reason"] != "expired" || d.RoutingKey != test.queue {
			t.Errorf("%+v: key %q, headers %v; want the original key and the reason expired", test, d.RoutingKey, d.Headers)
		}
		emptied(t, b, test.queue)
	}
}

// A rejected message waits in a retry queue and comes back, as often as it is rejected. A message
// that only expires goes round once.
func TestBehaviour23ExpiredMessagesDontCycle(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	c := deadLetterChannel(t, b)
	to := func(queue string, ttl int32) amqp091.Table {
		return amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, "x-message-ttl": ttl}
	}
	c.declare("a", to("b", 20))
	c.declare("b", to("a", 20))
	c.declare("self", to("self", 20))
	c.confirmed("a", amqp091.Publishing{})
	c.confirmed("self", amqp091.Publishing{})
	for _, q := range []string{"self", "a", "b", "a"} {
		emptied(t, b, q)
	}

	c.declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
	c.declare("retry", to("work", 20))
	c.confirmed("work", amqp091.Publishing{})
	deliveries := c.consume("work")
	for round := range 3 {
		d := next(t, deliveries)
		var want []string
		if round > 0 {
			want = []string{fmt.Sprint("retry expired ", round), fmt.Sprint("work rejected ", round)}
		}
		if deaths := deathCounts(d); !slices.Equal(deaths, want) {
			t.Errorf("round %d: deaths %v, want %v", round, deaths, want)
		}
		must(t, d.Reject(false))
	}
}
