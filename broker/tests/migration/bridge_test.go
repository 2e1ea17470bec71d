package migration

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// bridged returns the figures of one queue, or zero.
func bridged(m apitypes.Migration, name string) apitypes.MigrationQueue {
	for _, q := range m.Queues {
		if q.Name == name {
			return q
		}
	}
	return apitypes.MigrationQueue{}
}

func (s *sides) awaitBridge(name, what string, holds func(apitypes.MigrationQueue) bool) apitypes.MigrationQueue {
	s.t.Helper()
	return bridged(s.await(what, func(m apitypes.Migration) bool { return holds(bridged(m, name)) }), name)
}

func consumeWithAcks(c bt.Client, queue, tag string, exclusive bool) <-chan amqp091.Delivery {
	c.T.Helper()
	return bt.ValueOf[<-chan amqp091.Delivery](c.T)(c.Consume(queue, tag, false, exclusive, false, false, nil))
}

func TestAMessageFollowsItsConsumerAndStaysTheSame(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.DeclareExchange("events", "topic")
	old.Declare("jobs", amqp091.Table{"x-queue-type": "quorum"})
	old.Declare("audit", nil)
	old.Bind("jobs", "job.*", "events")
	old.Bind("audit", "#", "events")
	headers := amqp091.Table{"CC": []any{"audit"}, "x-original-exchange": "the user's"}
	old.PublishAll("events", "job.new", amqp091.Publishing{Body: []byte("job"), Headers: headers, UserId: "guest"})
	s.start()

	d := bt.Next(t, consumeWithAcks(here, "jobs", "first", false))
	if d.Exchange != "events" || d.RoutingKey != "job.new" || d.Redelivered || d.UserId != "guest" || fmt.Sprint(d.Headers) != fmt.Sprint(headers) {
		t.Errorf("got %+v, want the message as it was published", d)
	}
	bt.Must(t, here.Cancel("first", false))
	bt.Must(t, d.Nack(false, true))

	d = bt.Next(t, consumeWithAcks(old, "jobs", "second", false))
	if d.RoutingKey != "job.new" || d.Headers["x-redelivered"] != true {
		t.Errorf("got %+v at the old broker, want the routing key and the header x-redelivered", d)
	}
	bt.Must(t, old.Cancel("second", false))
	bt.Must(t, d.Nack(false, true))

	// The bridge's own consumer must not keep an exclusive one out.
	d = bt.Next(t, consumeWithAcks(here, "jobs", "third", true))
	headers["x-delivery-count"], headers["x-acquired-count"] = 1, 1
	if d.Exchange != "events" || d.RoutingKey != "job.new" || !d.Redelivered || fmt.Sprint(d.Headers) != fmt.Sprint(headers) {
		t.Errorf("got %+v, want the original message with the redelivered flag", d)
	}
	s.awaitBridge("jobs", "two moves and one return", func(q apitypes.MigrationQueue) bool { return q.Moved == 2 && q.Returned == 1 })
	if there, copies := old.Messages("audit"), here.Messages("audit"); there != 1 || copies != 0 {
		t.Errorf("BROKEN PROMISE: the other queue holds %d messages there and %d here, want 1 and 0", there, copies)
	}
}

func TestAnExclusiveConsumerMovesWhileItsMessagesReturn(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("jobs", nil)
	before := consumeWithAcks(old, "jobs", "worker", true)
	s.start()
	here.PublishRange("jobs", 0, 5)
	bt.ExpectRange(t, before, 0, 5)
	after := consumeWithAcks(here, "jobs", "worker", true) // The bridge still consumes here.
	bt.Must(t, old.Cancel("worker", false))
	old.PublishRange("jobs", 5, 10)
	bt.ExpectRange(t, after, 5, 10)
}

func TestADrainKeepsFlagsPrioritiesAndTTLs(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("ranked", amqp091.Table{"x-max-priority": int32(5)})
	old.Declare("brief", nil)
	old.PublishConfirmed("ranked", amqp091.Publishing{Body: []byte("high"), Priority: 4})
	old.PublishConfirmed("brief", bt.Texts("late")...)
	for _, queue := range []string{"ranked", "brief"} {
		d, _, err := old.Get(queue, false)
		bt.Must(t, err)
		bt.Must(t, d.Nack(false, true))
	}
	s.start()
	bt.Request(t, s.here, bt.Guest, "PUT", "policies/%2F/ttl", `{"pattern":"^brief$","definition":{"message-ttl":300}}`, 201)
	here.PublishConfirmed("ranked", bt.Texts("low")...)
	s.request("drain?force=true")
	for queue, moved := range map[string]uint64{"ranked": 1, "brief": 1} {
		s.awaitBridge(queue, "the drain of "+queue, func(q apitypes.MigrationQueue) bool { return q.Moved == moved })
	}
	ranked := here.Subscribe("ranked")
	if high, low := bt.Next(t, ranked), bt.Next(t, ranked); string(high.Body) != "high" || !high.Redelivered || low.Redelivered {
		t.Errorf("got %s and then %s, want the flagged message of high priority, and then an unflagged one", bt.Marked(high), bt.Marked(low))
	}
	bt.AwaitEmpty(t, s.here, "brief")
}

func TestMoreQueuesThanChannelsTakeTurns(t *testing.T) {
	t.Parallel()
	const queues = 50
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	for i := range queues {
		old.Declare(fmt.Sprint("q", i), nil)
		old.PublishRange(fmt.Sprint("q", i), 0, 3)
	}
	s.source.URIs[0] += "?channel_max=45"
	s.start()
	var subscriptions []<-chan amqp091.Delivery
	for i := range queues {
		subscriptions = append(subscriptions, here.Subscribe(fmt.Sprint("q", i)))
	}
	for _, deliveries := range subscriptions {
		bt.ExpectRange(t, deliveries, 0, 3)
	}
}

func TestLostAcksAreFlaggedAndCounted(t *testing.T) {
	t.Parallel()
	const messages = 30
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("jobs", nil)
	line := proxy.Start(t, s.old.AMQPAddr().String())
	s.source.URIs = []string{"amqp://guest:guest@" + line.Address()}
	s.start()
	deliveries := here.Subscribe("jobs")
	wait.For(t, "the bridge's consumer", func() bool {
		return bt.ValueOf[amqp091.Queue](t)(old.QueueDeclarePassive("jobs", true, false, false, false, nil)).Consumers == 1
	})
	line.Set(proxy.Drops, proxy.Passes)
	old.PublishRange("jobs", 0, messages)
	first := bt.Next(t, deliveries)
	line.Cut()
	old.PublishConfirmed("jobs", bt.Texts("end")...)
	seen, extra := map[string]bool{}, uint64(0)
	for d := first; string(d.Body) != "end"; d = bt.Next(t, deliveries) {
		if seen[string(d.Body)] {
			extra++
			if !d.Redelivered {
				t.Errorf("BROKEN PROMISE: message %s came twice without the redelivered flag", d.Body)
			}
		}
		seen[string(d.Body)] = true
	}
	if len(seen) != messages || extra == 0 {
		t.Errorf("BROKEN PROMISE: got %d different messages and %d repeats, want %d and some repeats", len(seen), extra, messages)
	}
	s.awaitBridge("jobs", "a bound of the repeats", func(q apitypes.MigrationQueue) bool { return q.Twice >= extra })
}

func TestABridgeStopsBeforeItUsesUpADeliveryLimit(t *testing.T) {
	t.Parallel()
	t.Run("argument", func(t *testing.T) {
		testBridgeAtLimit(t, startSides(t), amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(4)})
	})
	t.Run("default", func(t *testing.T) {
		testBridgeAtLimit(t, startSides(t, func(c *broker.Config) { c.DefaultDeliveryLimit = 4 }), amqp091.Table{"x-queue-type": "quorum"})
	})
}

func testBridgeAtLimit(t *testing.T, s *sides, arguments amqp091.Table) {
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("jobs", arguments)
	old.Declare("other", nil)
	s.source.URIs[0] += "?frame_max=8192"
	s.start()
	// The header does not fit into a frame of the bridge, so the message can never return.
	here.PublishConfirmed("jobs", amqp091.Publishing{Headers: amqp091.Table{"large": strings.Repeat("x", 9000)}})
	stopped := func(q apitypes.MigrationQueue) bool { return strings.Contains(q.Problem, "has stopped") }
	for !stopped(bridged(s.status(), "jobs")) {
		consumeWithAcks(old, "jobs", "worker", false)
		// The message can be ready a moment before the status shows the stop.
		s.awaitBridge("jobs", "a problem", func(q apitypes.MigrationQueue) bool { return (q.InFlight == 1 && q.Problem != "") || stopped(q) })
		bt.Must(t, old.Cancel("worker", false))
		s.awaitBridge("jobs", "the message to be ready", func(q apitypes.MigrationQueue) bool { return q.InFlight == 0 && q.Here == 1 })
	}
	consumeWithAcks(old, "jobs", "worker", false)
	here.PublishRange("other", 0, 3)
	bt.ExpectRange(t, old.Subscribe("other"), 0, 3)
	if n := here.Messages("jobs"); n != 1 {
		t.Errorf("the queue holds %d ready messages, want 1", n)
	}
}

func TestABridgedMessageIsNoDuplicate(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	key := amqp091.Table{"x-deduplication-header": "a"}
	old.Declare("jobs", amqp091.Table{"x-message-deduplication": true, "x-cache-size": int32(9)})
	old.PublishConfirmed("jobs", amqp091.Publishing{Headers: key, Body: []byte("old")}, amqp091.Publishing{Body: []byte("end")})
	s.start()
	here.PublishConfirmed("jobs", amqp091.Publishing{Headers: key, Body: []byte("here")}, amqp091.Publishing{Headers: key})
	deliveries := here.Subscribe("jobs")
	for _, want := range []string{"here", "old", "end"} {
		bt.ExpectNext(t, deliveries, want)
	}
}

func TestAClientCannotPoseAsABridge(t *testing.T) {
	t.Parallel()
	_, address := bt.StartBroker(t)
	config := amqp091.Config{Properties: amqp091.Table{entry.BridgeProperty: true}}
	connection := bt.ValueOf[*amqp091.Connection](t)(amqp091.DialConfig("amqp://guest:guest@"+address, config))
	defer connection.Close()
	ch := bt.OpenChannel(t, connection)
	bt.DeclareQueue(t, ch, "jobs", nil)
	deliveries := bt.ValueOf[<-chan amqp091.Delivery](t)(ch.Consume("jobs", "", true, false, false, false, nil))
	headers := amqp091.Table{entry.BridgeHeader: amqp091.Table{"exchange": "other", "deliveries": int64(3)}}
	bt.Must(t, ch.Publish("", "jobs", false, false, amqp091.Publishing{Headers: headers}))
	if d := bt.Next(t, deliveries); d.Exchange != "" || d.Redelivered || len(d.Headers) != 1 {
		t.Errorf("got %+v, want an ordinary message with its header", d)
	}
}
