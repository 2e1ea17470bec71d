package queues

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var byCustomer = amqp091.Table{"x-group-header": "customer"}

// keyed returns a message for each word. The word's first letter is the key, and "-" means no key.
func keyed(bodies string) []amqp091.Publishing {
	messages := bt.Texts(bodies)
	for i, m := range messages {
		if m.Body[0] != '-' {
			messages[i].Headers = amqp091.Table{"customer": string(m.Body[:1])}
		}
	}
	return messages
}

// expectInOrder receives the given bodies without acking them. A "*" marks a redelivery.
func expectInOrder(t *testing.T, from <-chan amqp091.Delivery, bodies string) (last amqp091.Delivery) {
	t.Helper()
	for want := range strings.FieldsSeq(bodies) {
		if last = bt.Next(t, from); bt.Marked(last) != want {
			t.Fatalf("BROKEN PROMISE: got %s, want %s of %q", bt.Marked(last), want, bodies)
		}
	}
	return last
}

// subscribeWith starts a consumer with a prefetch limit on a connection of its own.
func subscribeWith(t *testing.T, b *broker.Broker, queue string, prefetch int) (bt.Client, <-chan amqp091.Delivery) {
	c := bt.NewClient(t, b)
	bt.Must(t, c.Qos(prefetch, 0, false))
	return c, c.Subscribe(queue)
}

// The cases follow docs/messaging/ordering.md. RabbitMQ has no such queue argument.
func TestOrderByKey(t *testing.T) {
	t.Parallel()
	log := bt.ValueOf[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { log.Close() })
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups, c.Logger = 2, slog.New(slog.NewTextHandler(log, nil)) })
	bt.AwaitFormed(t, b)
	t.Run("on disk", func(t *testing.T) { keysStayWithTheirConsumers(t, b, "on disk", true) })
	t.Run("in memory", func(t *testing.T) { keysStayWithTheirConsumers(t, b, "in memory", false) })
	t.Run("relocation", func(t *testing.T) { keysSurviveARelocation(t, b) })
	t.Run("retry", func(t *testing.T) { keysWaitForARetry(t, b) })
	t.Run("consumer timeout", func(t *testing.T) { keysOutliveAConsumerTimeout(t, b) })
	t.Run("transaction and move", func(t *testing.T) { keysSurviveATransactionAndAMove(t, b) })
	t.Run("redeclare", func(t *testing.T) { ignoredArgumentsAreLogged(t, b, log.Name()) })
	t.Run("recipe", func(t *testing.T) { hashedQueuesKeepKeysInOrder(t, b) })
	t.Run("invalid arguments", func(t *testing.T) {
		for _, header := range []any{int32(1), "", strings.Repeat("x", 256)} {
			_, err := bt.NewClient(t, b).QueueDeclare("invalid", true, false, false, false, amqp091.Table{"x-group-header": header})
			var refused *amqp091.Error
			if !errors.As(err, &refused) || refused.Code != 406 || !strings.Contains(refused.Reason, "x-group-header") {
				t.Errorf("the header %q gets %v, want a 406 that names the argument", header, err)
			}
		}
	})
}

func keysStayWithTheirConsumers(t *testing.T, b *broker.Broker, queue string, durable bool) {
	c := bt.NewClient(t, b)
	_, err := c.QueueDeclare(queue, durable, false, false, false, byCustomer)
	bt.Must(t, err)
	c.PublishConfirmed(queue, keyed("a1 a2 a3 b1 -1 b2")...)
	one, first := subscribeWith(t, b, queue, 1)
	expectInOrder(t, first, "a1")
	_, second := subscribeWith(t, b, queue, 0)
	expectInOrder(t, second, "b1 -1 b2")
	if d, found, err := c.Get(queue, false); found || err != nil || c.Messages(queue) != 2 {
		t.Fatalf("basic.get returns %q and %v, want nothing, and 2 ready messages", d.Body, err)
	}

	c.PublishConfirmed(queue, keyed("b3")...)
	expectInOrder(t, second, "b3")
	bt.Must(t, one.Close())
	a3 := expectInOrder(t, second, "a1* a2 a3")
	bt.Must(t, a3.Nack(false, true))
	expectInOrder(t, second, "a3*")
}

func keysWaitForARetry(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	c.Declare("retried", amqp091.Table{"x-group-header": "customer", "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(100)})
	c.PublishConfirmed("retried", keyed("a1 a2")...)
	_, deliveries := subscribeWith(t, b, "retried", 1)
	bt.Must(t, expectInOrder(t, deliveries, "a1").Reject(true))
	bt.Must(t, expectInOrder(t, deliveries, "a1*").Ack(false))
	expectInOrder(t, deliveries, "a2")
}

func keysOutliveAConsumerTimeout(t *testing.T, b *broker.Broker) {
	c := bt.NewClient(t, b)
	c.Declare("timed", byCustomer)
	c.PublishConfirmed("timed", keyed("a1 a2")...)
	bt.Must(t, c.Qos(1, 0, false))
	expectInOrder(t, consumeAndHold(c, "timed", timesOut).deliveries, "a1")
	expectInOrder(t, bt.NewClient(t, b).Subscribe("timed"), "a1* a2")
}

func keysSurviveATransactionAndAMove(t *testing.T, b *broker.Broker) {
	c, publisher := bt.NewClient(t, b), bt.NewClient(t, b)
	c.Declare("source", byCustomer)
	c.Declare("target", byCustomer)
	bt.Must(t, publisher.Tx())
	for _, m := range keyed("a1 a2 b1 a3 b2") {
		publisher.Send("", "source", m)
	}
	bt.Must(t, publisher.TxCommit())
	_, first := subscribeWith(t, b, "source", 1)
	expectInOrder(t, first, "a1")
	_, second := subscribeWith(t, b, "source", 1)
	expectInOrder(t, second, "b1")
	if moved := bt.MoveAll(t, b, "source", "target"); moved != 3 {
		t.Fatalf("%d messages were moved, want the 3 that wait for their keys", moved)
	}

	holder, held := subscribeWith(t, b, "target", 1)
	a2 := expectInOrder(t, held, "a2")
	bt.Must(t, holder.Tx())
	bt.Must(t, holder.Cancel(a2.ConsumerTag, false))
	bt.Must(t, a2.Ack(false))
	others := c.Subscribe("target")
	expectInOrder(t, others, "b2")
	bt.Must(t, holder.TxCommit())
	expectInOrder(t, others, "a3")
}

func TestARedeclareCanNeitherAddNorChangeTheOrderByKey(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	c.Declare("plain", nil)
	c.Declare("keyed", byCustomer)
	for _, name := range []string{"plain", "keyed"} {
		_, err := bt.NewClient(t, b).QueueDeclare(name, true, false, false, false, amqp091.Table{"x-group-header": "shop"})
		refusal, isRefused := errors.AsType[*amqp091.Error](err)
		if !isRefused || refusal.Code != amqp091.PreconditionFailed || !strings.Contains(refusal.Reason, "x-group-header") {
			t.Errorf("the declare of %s has the result %v, want 406 for x-group-header", name, err)
		}
	}
	c.Declare("keyed", nil) // A program that asks for no order loses nothing.
}

func ignoredArgumentsAreLogged(t *testing.T, b *broker.Broker, log string) {
	c := bt.NewClient(t, b)
	c.Declare("plain", nil)
	c.DeclareExchange("plain", "fanout")
	for range 2 {
		c.Declare("keyed", byCustomer)
		c.Declare("plain", amqp091.Table{"x-consumer-timeout": 60_000})
		bt.Must(t, c.ExchangeDeclare("plain", "fanout", true, false, false, false, amqp091.Table{"x-message-deduplication": true}))
	}
	text := string(bt.ValueOf[[]byte](t)(os.ReadFile(log)))
	if strings.Count(text, "keeps its arguments") != 2 || !strings.Contains(text, "queue=plain vhost=/ argument=x-consumer-timeout") ||
		!strings.Contains(text, "exchange=plain vhost=/ argument=x-message-deduplication") {
		t.Errorf("want one warning for the queue plain and one for the exchange, in this log:\n%s", text)
	}
}

func keysSurviveARelocation(t *testing.T, b *broker.Broker) {
	const queue = "relocated"
	c := bt.NewClient(t, b)
	c.Declare(queue, byCustomer)
	c.PublishConfirmed(queue, keyed("a1 a2")...)
	holder := bt.NewClient(t, b)
	if _, found, err := holder.Get(queue, false); !found {
		t.Fatalf("basic.get returns nothing and %v, want a1", err)
	}
	deliveries := c.Subscribe(queue)
	to := 3 - bt.GroupOf(t, b, queue)
	bt.Request(t, b, bt.Guest, http.MethodPost, "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":%q,"group":%d}`, queue, to), http.StatusOK)
	wait.For(t, "the queue to change its group", func() bool { return bt.GroupOf(t, b, queue) == to })
	c.PublishConfirmed(queue, keyed("a3")...)
	if d, _, err := holder.Get(queue, false); string(d.Body) != "a2" {
		t.Fatalf("basic.get returns %q and %v, want a2, because its channel still has the key", d.Body, err)
	}
	bt.Must(t, holder.Close())
	expectInOrder(t, deliveries, "a1* a2* a3")
}

// This is the recipe of docs/messaging/ordering.md. It follows RabbitMQ 4.3's page "Consumers", section
// "Single Active Consumer".
func hashedQueuesKeepKeysInOrder(t *testing.T, b *broker.Broker) {
	const queues, customers, orders = 3, 12, 4
	c, one, other := bt.NewClient(t, b), bt.NewClient(t, b), bt.NewClient(t, b)
	c.DeclareExchange("orders", "x-modulus-hash")
	var active, standby [queues]<-chan amqp091.Delivery
	for i := range queues {
		name := fmt.Sprint("orders.", i)
		c.Declare(name, bt.SingleActive)
		c.Bind(name, "", "orders")
	}
	for n := range orders {
		for customer := range customers {
			c.PublishAll("orders", fmt.Sprint("customer-", customer), bt.Texts(fmt.Sprint(n))...)
		}
	}
	var lengths [queues]int
	for i := range queues {
		name := fmt.Sprint("orders.", i)
		if lengths[i] = c.Messages(name); lengths[i] == 0 {
			t.Fatalf("%s is empty, want some of the keys", name)
		}
		active[i], standby[i] = one.Subscribe(name), other.Subscribe(name)
		bt.Next(t, active[i])
	}
	bt.Must(t, one.Close()) // The first worker dies without an ack.
	got := map[string]string{}
	for i, n := range lengths {
		for range n {
			d := bt.Next(t, standby[i])
			got[fmt.Sprint(d.RoutingKey, " in queue ", i)] += string(d.Body)
		}
	}
	for key, bodies := range got {
		if bodies != "0123" || len(got) != customers {
			t.Errorf("BROKEN PROMISE: %s has the messages %s, want 0123; %d keys arrived, want %d", key, bodies, len(got), customers)
		}
	}
}
