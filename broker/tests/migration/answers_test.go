package migration

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	shadowPrefix = "mirrormq.migration.shadow."
	replyPrefix  = "mirrormq.migration.reply."
)

// inBothDirections runs a test with its temporary queues at the old broker, and again with them here.
// The side "home" has the temporary queues. The durable queue "work" and the topic exchange "events"
// exist on both sides.
func inBothDirections(t *testing.T, test func(t *testing.T, s *sides, home, other *broker.Broker)) {
	for _, name := range []string{"old", "here"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSides(t)
			stays := bt.NewClient(t, s.old) // This client keeps the drain from starting.
			stays.Declare("work", nil)
			stays.DeclareExchange("events", "topic")
			s.start()
			if name == "old" {
				test(t, s, s.old, s.here)
			} else {
				test(t, s, s.here, s.old)
			}
		})
	}
}

// exclusiveQueue declares and consumes an exclusive queue. An empty name lets the broker choose one.
func exclusiveQueue(c bt.Client, name string) (string, <-chan amqp091.Delivery) {
	c.T.Helper()
	q := bt.ValueOf[amqp091.Queue](c.T)(c.QueueDeclare(name, false, false, true, false, nil))
	return q.Name, c.Subscribe(q.Name)
}

// awaitShadow waits until a subscriber's shadow is bound with exactly the given keys.
func awaitShadow(t *testing.T, b *broker.Broker, subscriber string, keys ...string) {
	t.Helper()
	wait.For(t, "the shadow has the keys "+strings.Join(keys, ", "), func() bool {
		var bound []string
		for _, binding := range bt.Get[[]apitypes.Binding](t, b, "bindings") {
			if binding.Destination == shadowPrefix+subscriber && binding.Source != "" {
				bound = append(bound, binding.RoutingKey)
			}
		}
		slices.Sort(bound)
		return slices.Equal(bound, keys)
	})
}

func expectDelivery(t *testing.T, deliveries <-chan amqp091.Delivery, body, key string) amqp091.Delivery {
	t.Helper()
	d := bt.Next(t, deliveries)
	if string(d.Body) != body || d.RoutingKey != key {
		t.Fatalf(bt.BrokenPromise+"expected %q with the key %q, got %q with the key %q", body, key, d.Body, d.RoutingKey)
	}
	return d
}

func TestASubscriberHearsTheOtherSideOnce(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		near, far := bt.NewClient(t, home), bt.NewClient(t, other)
		queue, heard := exclusiveQueue(near, "")
		near.Bind(queue, "a.*", "events")
		near.Bind(queue, "work", "events")
		farQueue, farHeard := exclusiveQueue(far, "") // Two shadows in opposite directions could form a loop.
		far.Bind(farQueue, "a.*", "events")
		awaitShadow(t, other, queue, "a.*", "work")
		awaitShadow(t, home, farQueue, "a.*")

		for i := range 100 {
			far.Send("events", "a.b", amqp091.Publishing{Body: []byte(strconv.Itoa(i))})
		}
		for i := range 100 {
			expectDelivery(t, farHeard, strconv.Itoa(i), "a.b")
			if d := expectDelivery(t, heard, strconv.Itoa(i), "a.b"); home == s.here && (d.Exchange != "events" || len(d.Headers) > 0) {
				t.Fatalf("expected the original exchange and no headers, got %q and %v", d.Exchange, d.Headers)
			}
		}
		near.Send("events", "a.c", amqp091.Publishing{Body: []byte("last")})
		expectDelivery(t, heard, "last", "a.c")
		expectDelivery(t, farHeard, "last", "a.c")

		// A key that names a queue must not lead into that queue.
		far.Send("events", "work", amqp091.Publishing{Body: []byte("named")})
		expectDelivery(t, heard, "named", map[bool]string{true: "work", false: queue}[home == s.here])
		near.ExpectEmpty("work")

		bt.Must(t, near.QueueUnbind(queue, "a.*", "events", nil))
		awaitShadow(t, other, queue, "work")
		bt.ValueOf[int](t)(near.QueueDelete(queue, false, false, false))
		wait.For(t, "the shadow is gone", func() bool { return !bt.HasQueue(t, other, shadowPrefix+queue) })
	})
}

func TestASubscriberThatMovesCanDeclareItsQueue(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		near, far := bt.NewClient(t, home), bt.NewClient(t, other)
		_, heard := exclusiveQueue(near, "mine")
		bt.Must(t, near.QueueBind("mine", "", "amq.match", false, amqp091.Table{"x-match": "all", "n": int64(7)}))
		awaitShadow(t, other, "mine", "")
		for _, n := range []int64{6, 7} {
			far.Send("amq.match", "", amqp091.Publishing{Headers: amqp091.Table{"n": n}, Body: strconv.AppendInt(nil, n, 10)})
		}
		expectDelivery(t, heard, "7", "")

		exclusiveQueue(far, "mine")
		wait.For(t, "the shadow is gone", func() bool { return !bt.HasQueue(t, other, shadowPrefix+"mine") })
	})
}

func TestAnAnswerFindsItsRequester(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		requester, responder := bt.NewClient(t, home), bt.NewClient(t, other)
		requests := responder.Subscribe("work")
		ask := func(replyTo string) amqp091.Delivery {
			requester.Send("", "work", amqp091.Publishing{ReplyTo: replyTo, Body: []byte("question")})
			request := expectDelivery(t, requests, "question", "work")
			bt.Must(t, request.Ack(false))
			return request
		}
		expectAnswer := func(replyTo string, answers <-chan amqp091.Delivery) {
			responder.Send("", ask(replyTo).ReplyTo, amqp091.Publishing{CorrelationId: replyTo, Body: []byte("answer")})
			if d := bt.Next(t, answers); d.CorrelationId != replyTo || len(d.Headers) > 0 {
				t.Fatalf("expected the answer for %q without headers, got %+v", replyTo, d)
			}
		}
		for _, name := range []string{"", "named", strings.Repeat("x", 255)} {
			expectAnswer(exclusiveQueue(requester, name))
		}
		expectAnswer(bt.ReplyTo, bt.ValueOf[<-chan amqp091.Delivery](t)(requester.Consume(bt.ReplyTo, "", true, false, false, false, nil)))

		for _, unchanged := range []string{"work", "no queue"} {
			if got := ask(unchanged).ReplyTo; got != unchanged {
				t.Errorf("expected the reply_to %q, got %q", unchanged, got)
			}
		}
		bt.ValueOf[int](t)(requester.QueueDelete("named", false, false, false))
		wait.For(t, "the reply inbox is gone", func() bool { return !bt.HasQueue(t, other, replyPrefix+"named") })
	})
}

func TestARequestThatReturnsHasItsOwnReplyTo(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		near, far := bt.NewClient(t, home), bt.NewClient(t, other)
		queue, _ := exclusiveQueue(near, "")
		requests := far.Subscribe("work")
		near.Send("", "work", amqp091.Publishing{ReplyTo: queue})
		if got := bt.Next(t, requests).ReplyTo; got != replyPrefix+queue {
			t.Fatalf("expected a reply inbox as the reply_to, got %q", got)
		}
		bt.Must(t, far.Close())
		if got := bt.Next(t, near.Subscribe("work")).ReplyTo; got != queue {
			t.Errorf("expected the reply_to %q, got %q", queue, got)
		}

		bt.Request(t, s.here, bt.Guest, "DELETE", "migration", "", 204)
		wait.For(t, "the reply inbox is gone", func() bool { return !bt.HasQueue(t, other, replyPrefix+queue) })
	})
}

func TestInboxesReturnAfterALostConnection(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		near, far := bt.NewClient(t, home), bt.NewClient(t, other)
		queue, heard := exclusiveQueue(near, "")
		near.Bind(queue, "a", "events")
		requests := far.Subscribe("work")
		near.Send("", "work", amqp091.Publishing{ReplyTo: queue})
		inbox := bt.Next(t, requests).ReplyTo
		awaitShadow(t, other, queue, "a")

		first := []relayConsumer{consumerOf(t, other, inbox), consumerOf(t, other, shadowPrefix+queue)}
		bt.Request(t, other, bt.Guest, "DELETE", "connections/"+url.PathEscape(first[0].Channel.Connection), "", 204)
		wait.For(t, "both inboxes have new consumers", func() bool {
			return !slices.ContainsFunc(first, func(before relayConsumer) bool {
				tag := consumerOf(t, other, before.Queue.Name).Tag
				return tag == "" || tag == before.Tag
			})
		})
		awaitShadow(t, other, queue, "a")
		far.Send("", inbox, amqp091.Publishing{Body: []byte("answer")})
		expectDelivery(t, heard, "answer", queue)
		far.Send("events", "a", amqp091.Publishing{Body: []byte("event")})
		expectDelivery(t, heard, "event", "a")
	})
}

func TestAnAutoDeleteExchangeReturnsAfterALostConnection(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		subscribe := func(c bt.Client) (string, <-chan amqp091.Delivery) {
			queue, heard := exclusiveQueue(c, "")
			bt.Must(t, c.ExchangeDeclare("fleeting", "fanout", false, true, false, false, nil))
			c.Bind(queue, "a", "fleeting")
			return queue, heard
		}
		near, far := bt.NewClient(t, home), bt.NewClient(t, other)
		before, _ := subscribe(far)
		awaitShadow(t, home, before, "a")
		queue, heard := subscribe(near)
		awaitShadow(t, other, queue, "a")

		// The exchange disappears with its last binding.
		bt.ValueOf[int](t)(far.QueueDelete(before, false, false, false))
		var first relayConsumer
		wait.For(t, "the shadow has a consumer", func() bool { first = consumerOf(t, other, shadowPrefix+queue); return first.Tag != "" })
		bt.Request(t, other, bt.Guest, "DELETE", "connections/"+url.PathEscape(first.Channel.Connection), "", 204)
		wait.For(t, "the shadow has a new consumer", func() bool {
			tag := consumerOf(t, other, shadowPrefix+queue).Tag
			return tag != "" && tag != first.Tag
		})
		awaitShadow(t, other, queue, "a")
		far.Send("fleeting", "a", amqp091.Publishing{Body: []byte("event")})
		expectDelivery(t, heard, "event", "a")
	})
}

func TestABacklogOfDeadRequestersGetsFewInboxes(t *testing.T) {
	t.Parallel()
	const n = 1000
	s := startSides(t)
	requester := bt.NewClient(t, s.old)
	requester.Declare("work", nil)
	backlog := make([]amqp091.Publishing, n)
	for i := range backlog {
		backlog[i].ReplyTo = "amq.gen-" + strconv.Itoa(i)
	}
	requester.PublishConfirmed("work", backlog...)
	s.start()
	requests, inboxes := bt.NewClient(t, s.here).Subscribe("work"), 0
	for range n {
		if strings.HasPrefix(bt.Next(t, requests).ReplyTo, replyPrefix) {
			inboxes++
		}
	}
	if inboxes > n*9/10 { // The number grows with the time that the backlog takes.
		t.Errorf("expected few inboxes for %d dead requesters, got %d", n, inboxes)
	}
}

func TestAnAlarmAtTheOldBrokerLeavesTheShadowsAlone(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	there, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	queue, heard := exclusiveQueue(there, "")
	there.Bind(queue, "a", "amq.topic")
	s.start()
	awaitShadow(t, s.here, queue, "a")
	listener, _ := exclusiveQueue(here, "")
	here.Bind(listener, "b", "amq.topic")
	awaitShadow(t, s.old, listener, "b")
	var first relayConsumer
	wait.For(t, "the shadow has a consumer", func() bool { first = consumerOf(t, s.old, shadowPrefix+listener); return first.Tag != "" })

	setDiskLimit := func(bytes string) {
		bt.Request(t, s.old, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":`+bytes+`}}`, 204)
	}
	setDiskLimit("1000000000000000000")
	wait.For(t, "the old broker blocks the relay", func() bool {
		here.Send("amq.topic", "a", amqp091.Publishing{Body: []byte("event")})
		return slices.ContainsFunc(bt.Get[[]struct{ State string }](t, s.old, "connections"), func(c struct{ State string }) bool { return c.State == "blocked" })
	})
	here.Bind(listener, "c", "amq.topic")
	awaitShadow(t, s.old, listener, "b", "c")
	if now := consumerOf(t, s.old, shadowPrefix+listener); now != first {
		t.Errorf("expected the shadow to keep its consumer %+v, got %+v", first, now)
	}
	setDiskLimit("1")
	expectDelivery(t, heard, "event", "a")
}

func consumerOf(t *testing.T, b *broker.Broker, queue string) (found relayConsumer) {
	for _, c := range bt.Get[[]relayConsumer](t, b, "consumers") {
		if c.Queue.Name == queue {
			found = c
		}
	}
	return found
}

// relayConsumer holds the fields of /api/consumers that tell which connection consumes an inbox.
type relayConsumer struct {
	Tag     string `json:"consumer_tag"`
	Queue   struct{ Name string }
	Channel struct {
		Connection string `json:"connection_name"`
	} `json:"channel_details"`
}

func TestInboxesGetOtherNamesIfTheirsAreLocked(t *testing.T) {
	inBothDirections(t, func(t *testing.T, s *sides, home, other *broker.Broker) {
		near, far := bt.NewClient(t, home), bt.NewClient(t, other)
		exclusiveQueue(far, shadowPrefix+"mine") // A dead node of RabbitMQ keeps the relay's former queues.
		exclusiveQueue(far, "mirrormq.migration.1.reply.mine")
		_, heard := exclusiveQueue(near, "mine")
		near.Bind("mine", "a", "events")
		wait.For(t, "a bound shadow", func() bool {
			return strings.Contains(bt.Request(t, other, bt.Guest, "GET", "exchanges/%2f/events/bindings/source", "", 200), "1.shadow.mine")
		})
		far.Send("events", "a", amqp091.Publishing{Body: []byte("event")})
		expectDelivery(t, heard, "event", "a")
		requests := far.Subscribe("work")
		near.Send("", "work", amqp091.Publishing{ReplyTo: "mine"})
		far.Send("", bt.Next(t, requests).ReplyTo, amqp091.Publishing{Body: []byte("answer")})
		expectDelivery(t, heard, "answer", "mine")
	})
}
