package queues

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// backlogLength messages of 2 KiB are four times what may pass an alarm.
const backlogLength = 1000

// These are bodies for PUT /api/broker/settings.
const (
	lowOnMemory = `{"memory_limit":{"bytes":1}}`
	lowOnDisk   = `{"disk_free_limit":{"bytes":1000000000000000000}}`
	withRoom    = `{"memory_limit":{"bytes":1000000000000},"disk_free_limit":{"bytes":1}}`
)

func setLimits(t *testing.T, b *broker.Broker, settings string) {
	t.Helper()
	bt.Request(t, b, bt.Guest, "PUT", "broker/settings", settings, 200, 204)
}

// declareKept declares a queue that is durable or in memory, and dead-letters to amq.fanout if its name is "q".
func declareKept(t *testing.T, c bt.Client, name string, durable bool) {
	t.Helper()
	var arguments amqp091.Table
	if name == "q" {
		arguments = amqp091.Table{"x-dead-letter-exchange": "amq.fanout"}
	}
	_, err := c.QueueDeclare(name, durable, false, false, false, arguments)
	bt.Must(t, err)
	if name != "q" {
		c.Bind(name, "", "amq.fanout")
	}
}

func publishBacklog(c bt.Client) {
	var messages []amqp091.Publishing
	for i := range backlogLength {
		messages = append(messages, amqp091.Publishing{MessageId: strconv.Itoa(i), Body: make([]byte, 2<<10)})
	}
	c.PublishAll("", "q", messages...)
}

func killBacklog(t *testing.T, b *broker.Broker) {
	t.Helper()
	c := bt.NewClient(t, b)
	deliveries := c.Subscribe("q")
	for range backlogLength {
		bt.Next(t, deliveries)
	}
	bt.Must(t, c.Nack(backlogLength, true, false))
	bt.Must(t, c.Close())
}

// awaitWaiting waits until "q" says that it lacks a resource, and its target has got a part of the backlog.
func awaitWaiting(t *testing.T, b *broker.Broker, target string, want figures.Shortage) {
	t.Helper()
	wait.For(t, "the source to wait for "+want.String(), func() bool {
		waits := bt.Queue(t, b, "q").WaitsFor == want
		passed := bt.Queue(t, b, target).Messages
		if passed > backlogLength/2 {
			t.Fatalf("%d of %d dead letters have passed the alarm, want them to wait", passed, backlogLength)
		}
		return waits && passed > 0
	})
}

// consumeBacklog consumes from all targets in turn, which must deliver the whole backlog once and in order.
func consumeBacklog(t *testing.T, b *broker.Broker, targets ...string) {
	t.Helper()
	var deliveries []<-chan amqp091.Delivery
	for _, name := range targets {
		deliveries = append(deliveries, bt.NewClient(t, b).Subscribe(name))
	}
	for i := range backlogLength {
		for _, from := range deliveries {
			d := bt.Next(t, from)
			if d.MessageId != strconv.Itoa(i) {
				t.Fatalf("BROKEN PROMISE: got the dead letter %s, want %d", d.MessageId, i)
			}
			bt.Must(t, d.Ack(false))
		}
	}
	bt.AwaitEmpty(t, b, "q")
}

func TestDeadLettersWaitUntilConsumersMakeRoom(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		alarm   string
		durable bool
		targets []string
		want    figures.Shortage
	}{
		"a queue in memory":  {lowOnMemory, false, []string{"dead"}, figures.LacksMemory},
		"two durable queues": {lowOnMemory, true, []string{"dead", "audit"}, figures.LacksMemory},
		"a low disk":         {lowOnDisk, true, []string{"dead"}, figures.LacksDisk},
	} {
		t.Run(name, func(t *testing.T) {
			b, client := bt.StartWithClient(t)
			declareKept(t, client, "q", true)
			for _, target := range c.targets {
				declareKept(t, client, target, c.durable)
			}
			publishBacklog(client)
			setLimits(t, b, c.alarm)
			killBacklog(t, b)
			awaitWaiting(t, b, "dead", c.want)
			wait.For(t, "the queue to need attention", func() bool {
				return slices.ContainsFunc(bt.Get[[]apitypes.Attention](t, b, "attention"), func(a apitypes.Attention) bool {
					return a.Reason == apitypes.ReasonWaitsForRoom && a.Cases[0].Queue == "q" && a.Cases[0].Cause == c.want.String()
				})
			})
			consumeBacklog(t, b, c.targets...) // The alarm lasts.
		})
	}
}

func TestADeadLetterThatTakesNoRoomPassesAnAlarm(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		alarm                  string
		fromDurable, toDurable bool
	}{{lowOnMemory, false, true}, {lowOnMemory, true, true}, {lowOnDisk, true, false}} {
		t.Run(fmt.Sprint(strings.Split(c.alarm, `"`)[1], c.fromDurable, c.toDurable), func(t *testing.T) {
			b, client := bt.StartWithClient(t)
			declareKept(t, client, "q", c.fromDurable)
			declareKept(t, client, "dead", c.toDurable)
			publishBacklog(client)
			setLimits(t, b, c.alarm)
			killBacklog(t, b)
			bt.AwaitEmpty(t, b, "q")
			client.ExpectReady("dead", backlogLength)
		})
	}
}

// The connection rejects more messages, one by one, than may await their dead letters. It must still be read, and
// close. The next leader must know that these messages are dead.
func TestWaitingDeadLettersHoldUpNoConsumer(t *testing.T) {
	t.Parallel()
	cluster := bt.StartFormedCluster(t, 3)
	first := cluster.Brokers["b1"]
	client := bt.NewClient(t, first)
	declareKept(t, client, "q", true)
	declareKept(t, client, "dead", true)
	publishBacklog(client)
	group := bt.GroupOf(t, first, "q")
	leader := cluster.Leader(group)
	b := cluster.Brokers[cluster.Others(leader)[0]]
	setLimits(t, b, lowOnDisk)
	wait.For(t, "the leader to see the mirror's alarm", func() bool {
		status, _ := bt.Try(t, cluster.Brokers[leader], bt.Guest, "GET", "health/checks/alarms", "")
		return status == 503
	})

	worker := bt.NewClient(t, b)
	for range backlogLength {
		d, got, err := worker.Get("q", false)
		if err != nil || !got {
			t.Fatalf("basic.get returned %v and %v, want a message", got, err)
		}
		bt.Must(t, d.Reject(false))
	}
	bt.Must(t, worker.Close())
	awaitWaiting(t, b, "dead", figures.LacksDisk)

	cluster.Stop(leader)
	cluster.Leader(group, leader)
	bt.NewClient(t, b).ExpectEmpty("q")
	setLimits(t, b, withRoom)
	consumeBacklog(t, b, "dead")
}

func TestAQueueBeginsNoMoveOntoALowDisk(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	bt.AwaitFormed(t, b)
	client := bt.NewClient(t, b)
	declareKept(t, client, "q", true)
	publishBacklog(client)
	move := fmt.Sprintf(`{"vhost":"/","queue":"q","group":%d}`, 3-bt.GroupOf(t, b, "q"))
	setLimits(t, b, lowOnDisk)
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "cluster/move", move, 409, "is low on disk")

	setLimits(t, b, withRoom)
	setLimits(t, b, lowOnMemory) // A move within one broker takes no memory.
	bt.Request(t, b, bt.Guest, "POST", "cluster/move", move, 200, 204)
	consumeBacklog(t, b, "q")
}
