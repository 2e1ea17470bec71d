package queues

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// outlast waits until a new message with the given expiration has expired. By then, the TTL of each
// earlier message with that expiration has passed too.
func outlast(c bt.Client, b *broker.Broker, expiration string) {
	c.T.Helper()
	c.Declare("witness", nil)
	c.PublishConfirmed("witness", bt.Expiring("", expiration))
	bt.AwaitEmpty(c.T, b, "witness")
}

func TestMessagesExpireByTheirQueuesTTL(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	const ttl = 100 * time.Millisecond
	for i, arguments := range []amqp091.Table{
		{"x-message-ttl": int32(100)},
		{"x-message-ttl": int64(100), "x-queue-type": "quorum"},
	} {
		name := fmt.Sprint("ttl-", i)
		c.Declare(name, arguments)
		published := time.Now()
		c.PublishConfirmed(name, amqp091.Publishing{}, bt.Expiring("", "60000"))
		bt.AwaitEmpty(t, b, name)
		if took := time.Since(published); took < ttl {
			t.Errorf("expired after %v, want at least %v", took, ttl)
		}
		c.ExpectEmpty(name)
	}
	// Repeat the check with an in-memory queue, which the test suite of RabbitMQ's Go client uses.
	_, err := c.QueueDeclare("memory", false, true, false, false, amqp091.Table{"x-message-ttl": int32(100)})
	bt.Must(t, err)
	c.PublishConfirmed("memory", amqp091.Publishing{Body: []byte("ttl")})
	bt.AwaitEmpty(t, b, "memory")
	c.ExpectEmpty("memory")
}

// An unacked message stays with its consumer, while the ready messages behind it expire.
func TestReadyMessagesExpireBehindUnackedMessage(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", amqp091.Table{"x-message-ttl": int32(100)})
	bt.Must(t, c.Qos(1, 0, false))
	deliveries := c.Subscribe("q")
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("held")}, amqp091.Publishing{Body: []byte("late")}, bt.Expiring("later", "20"))
	held := bt.Next(t, deliveries)
	wait.For(t, "only the unacked message to remain", func() bool { return bt.Queue(t, b, "q").Messages == 1 })
	if c.Messages("q") != 0 {
		t.Errorf("%d messages are ready, want 0", c.Messages("q"))
	}
	bt.Must(t, held.Ack(false))
	bt.AwaitEmpty(t, b, "q")
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("new")})
	if d := bt.Next(t, deliveries); string(d.Body) != "new" || d.Redelivered {
		t.Errorf(bt.BrokenPromise+"got %q, redelivered %v; want 'new', not redelivered", d.Body, d.Redelivered)
	}
}

func TestMessagesExpireFromTheHead(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", nil)
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("first")}, bt.Expiring("second", "1"), bt.Expiring("third", "60000"))
	outlast(c, b, "100")
	if n := c.Messages("q"); n != 3 {
		t.Errorf("%d messages, want 3: messages expire only at the head", n)
	}
	var got []string
	for {
		d, ok, err := c.Get("q", true)
		bt.Must(t, err)
		if !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, []string{"first", "third"}) {
		t.Errorf(bt.BrokenPromise+"got %v, want first and third", got)
	}
	bt.AwaitEmpty(t, b, "q")
}

func TestMessagesRequeuedAfterTheirTTLExpire(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("q", nil)
	deliveries := c.Subscribe("q")
	// On a slow machine, the message can expire before its delivery. Then only the next one arrives.
	var d amqp091.Delivery
	var ttl string
	for millis := 100; string(d.Body) != "back"; millis *= 2 {
		ttl = strconv.Itoa(millis)
		c.PublishConfirmed("q", bt.Expiring("back", ttl))
		c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("next")})
		d = bt.Next(t, deliveries)
		next := d
		if string(d.Body) == "back" {
			next = bt.Next(t, deliveries)
		} else if millis > 10_000 {
			t.Fatalf("a message with a TTL of %d ms was not delivered to a waiting consumer", millis)
		}
		bt.Must(t, next.Ack(false))
	}
	outlast(c, b, ttl)
	bt.Must(t, d.Nack(false, true))
	bt.AwaitEmpty(t, b, "q")
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("new")})
	bt.ExpectNext(t, deliveries, "new")
}

// With a TTL of 0, a message survives only if a consumer takes it at once.
func TestMessagesWithZeroTTL(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("ttl", amqp091.Table{"x-message-ttl": int32(0)})
	c.Declare("plain", nil)
	for _, q := range []string{"ttl", "plain"} {
		c.PublishConfirmed(q, bt.Expiring("lost", "0"))
		bt.AwaitEmpty(t, b, q)
		deliveries := c.Subscribe(q)
		c.PublishConfirmed(q, bt.Expiring("taken", "0"))
		bt.ExpectNext(t, deliveries, "taken")
	}
}

func TestBehaviour23ExpiredMessagesAreDeadLettered(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("dead", nil)
	c.DeclareExchange("dlx", "fanout")
	c.Bind("dead", "", "dlx")
	c.Declare("own", amqp091.Table{"x-dead-letter-exchange": "dlx"})
	c.Declare("ttl", amqp091.Table{"x-dead-letter-exchange": "dlx", "x-message-ttl": int32(50)})
	deliveries := c.Subscribe("dead")
	for _, test := range []struct {
		queue, expiration string
		original          any
	}{{"own", "20", "20"}, {"own", "0", "0"}, {"ttl", "60000", "60000"}, {"ttl", "", nil}} {
		c.PublishConfirmed(test.queue, bt.Expiring(test.queue, test.expiration))
		d := bt.Next(t, deliveries)
		bt.Must(t, d.Ack(false))
		if deaths := deathCounts(d); !slices.Equal(deaths, []string{test.queue + " expired 1"}) {
			t.Errorf("the x-death entries are %v, want one expiry", deaths)
		}
		death := d.Headers["x-death"].([]any)[0].(amqp091.Table)
		if string(d.Body) != test.queue || d.Expiration != "" || death["original-expiration"] != test.original {
			t.Errorf("case %+v: got body %q, expiration %q and death %v; want the expiration only in x-death", test, d.Body, d.Expiration, death)
		}
		if d.Headers["x-first-death-reason"] != "expired" || d.RoutingKey != test.queue {
			t.Errorf("case %+v: got key %q and headers %v; want the original key and the reason 'expired'", test, d.RoutingKey, d.Headers)
		}
		bt.AwaitEmpty(t, b, test.queue)
	}
}

// A rejected message waits in a retry queue and returns to its queue, however often it is rejected.
// But a dead-letter cycle that consists only of expiries ends after one round.
func TestBehaviour23ExpiredMessagesDontCycle(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	to := func(queue string, ttl int32) amqp091.Table {
		return amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, "x-message-ttl": ttl}
	}
	c.Declare("a", to("b", 20))
	c.Declare("b", to("a", 20))
	c.Declare("self", to("self", 20))
	c.PublishConfirmed("a", amqp091.Publishing{})
	c.PublishConfirmed("self", amqp091.Publishing{})
	for _, q := range []string{"self", "a", "b", "a"} {
		bt.AwaitEmpty(t, b, q)
	}

	c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
	c.Declare("retry", to("work", 20))
	c.PublishConfirmed("work", amqp091.Publishing{})
	deliveries := c.Subscribe("work")
	for round := range 3 {
		d := bt.Next(t, deliveries)
		var want []string
		if round > 0 {
			want = []string{fmt.Sprint("retry expired ", round), fmt.Sprint("work rejected ", round)}
		}
		if deaths := deathCounts(d); !slices.Equal(deaths, want) {
			t.Errorf("round %d: the x-death entries are %v, want %v", round, deaths, want)
		}
		bt.Must(t, d.Reject(false))
	}
}
