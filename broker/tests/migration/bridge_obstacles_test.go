package migration

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// setAlarm raises or ends a broker's disk alarm.
func setAlarm(t *testing.T, b *broker.Broker, raised bool) {
	t.Helper()
	limit := map[bool]int64{true: 1 << 60, false: 1}[raised]
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", fmt.Sprintf(`{"disk_free_limit":{"bytes":%d}}`, limit), 204)
	wait.For(t, "the alarm to change", func() bool {
		code, _ := bt.Try(t, b, bt.Guest, "GET", "health/checks/alarms", "")
		return code != 200 == raised
	})
}

// fill publishes the numbers below n. It then closes its connection, which an alarm would block.
func fill(t *testing.T, b *broker.Broker, queue string, n int) {
	t.Helper()
	connection := bt.Dial(t, b.AMQPAddr().String())
	ch := bt.OpenChannel(t, connection)
	bt.Must(t, ch.Confirm(false))
	for _, body := range bt.Numbers(n) {
		bt.PublishConfirmed(t, ch, queue, []byte(body))
	}
	bt.Must(t, connection.Close())
}

func (s *sides) awaitProblem(queue, text string) apitypes.MigrationQueue {
	s.t.Helper()
	return s.awaitBridge(queue, "the problem '"+text+"' of "+queue, func(q apitypes.MigrationQueue) bool { return strings.Contains(q.Problem, text) })
}

func TestAnAlarmOfTheOldBrokerShowsAtEachQueue(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old := bt.NewClient(t, s.old)
	queues := []string{"first", "second"}
	for _, queue := range queues {
		old.Declare(queue, nil)
	}
	s.start()
	setAlarm(t, s.old, true)
	var subscriptions []<-chan amqp091.Delivery
	for _, queue := range queues {
		fill(t, s.here, queue, 3)
		subscriptions = append(subscriptions, old.Subscribe(queue))
		s.awaitProblem(queue, "blocks publishers")
	}
	setAlarm(t, s.old, false)
	for _, deliveries := range subscriptions {
		bt.ExpectRange(t, deliveries, 0, 3)
	}
}

func TestAnAlarmOfThisClusterStrandsNoMessage(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.source.QuietMillis = 100
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("jobs", nil)
	fill(t, s.old, "jobs", 3)
	s.start()
	setAlarm(t, s.here, true)
	consumeWithAcks(here, "jobs", "worker", false)
	s.awaitProblem("jobs", "blocks publishers")
	bt.Must(t, here.Cancel("worker", false))
	bt.ExpectRange(t, old.Subscribe("jobs"), 0, 3)
}

func TestAMessageThatIsTooLargeIsNamedAndStays(t *testing.T) {
	t.Parallel()
	old, _ := bt.StartBroker(t, func(c *broker.Config) { c.Name, c.Groups = "old", 1 })
	here, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups, c.MaxMessageSize = 1, 1<<16 })
	s, there := &sides{t: t, old: old, here: here, source: sourceOf(old)}, bt.NewClient(t, old)
	there.Declare("jobs", nil)
	there.PublishConfirmed("jobs", bt.Texts("a "+strings.Repeat("x", 1<<17)+" b")...)
	s.start()
	s.request("drain?force=true")
	s.await("the drain to name the message", func(m apitypes.Migration) bool {
		q := bridged(m, "jobs")
		return q.Moved == 2 && q.InFlight == 1 && strings.Contains(m.Waiting, "message size 131072")
	})
	bt.NewClient(t, here).ExpectQueue("jobs", "a b")
	s.request("finish?force=true")
	s.awaitStep(apitypes.StepDone)
	wait.For(t, "the large message to be ready again", func() bool { return there.Messages("jobs") == 1 })
}

func TestAForeignUserIDReturnsInAHeaderAndUnflagged(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("jobs", nil)
	s.start()
	bt.Request(t, s.here, bt.Guest, "PUT", "users/guest", `{"password":"guest","tags":"administrator,impersonator"}`, 204)
	here.PublishConfirmed("jobs", amqp091.Publishing{UserId: "billing"})
	if d := bt.Next(t, old.Subscribe("jobs")); d.Headers["x-original-user-id"] != "billing" || d.Headers["x-redelivered"] != nil {
		t.Errorf("got the headers %v, want x-original-user-id, and no x-redelivered", d.Headers)
	}
}

func TestOrderedAndSingleActiveQueuesWaitForTheOldConsumer(t *testing.T) {
	t.Parallel()
	s := startSides(t)
	s.source.Ordered = []string{"ordered"}
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("ordered", nil)
	old.Declare("single", amqp091.Table{"x-single-active-consumer": true})
	bt.Must(t, old.Qos(1, 0, false))
	held := map[string]amqp091.Delivery{}
	for _, queue := range []string{"ordered", "single"} {
		old.PublishRange(queue, 0, 5)
		held[queue] = bt.Next(t, consumeWithAcks(old, queue, queue, false))
	}
	s.start()
	for queue, first := range held {
		deliveries := here.Subscribe(queue)
		seen := s.awaitBridge(queue, "both consumers", func(q apitypes.MigrationQueue) bool { return q.ConsumersHere == 1 })
		later := s.awaitBridge(queue, "another count", func(q apitypes.MigrationQueue) bool { return q.Checked.After(seen.Checked) })
		if later.There != 4 || later.Problem != "" {
			t.Errorf("got %+v, want 4 messages that wait for the old broker's consumer", later)
		}
		bt.Must(t, old.Cancel(queue, false))
		bt.Must(t, first.Ack(false))
		bt.ExpectRange(t, deliveries, 1, 5)
	}
	// The bridge of an ordered queue keeps other consumers out of the old broker.
	wait.For(t, "the old broker to refuse a consumer", func() bool {
		ch := bt.OpenChannel(t, bt.Dial(t, s.old.AMQPAddr().String()))
		defer ch.Close()
		_, err := ch.Consume("ordered", "", false, false, false, false, nil)
		return err != nil && strings.Contains(err.Error(), "exclusive use")
	})
}

func TestAQueueDoesNotExpireHereWhileItsClientsUseTheOldBroker(t *testing.T) {
	t.Parallel()
	const lifetime = 2000
	s := startSides(t)
	old, here := bt.NewClient(t, s.old), bt.NewClient(t, s.here)
	old.Declare("jobs", bt.ExpiresAfter(lifetime))
	consumeWithAcks(old, "jobs", "worker", false)
	s.start()
	here.Declare("mirrormq.migration.clock", bt.ExpiresAfter(lifetime+200)) // This name gets no bridge.
	bt.AwaitDeleted(t, s.here, "mirrormq.migration.clock")
	if !bt.HasQueue(t, s.here, "jobs") {
		t.Error("the queue has expired, want the bridge to keep it")
	}
}
