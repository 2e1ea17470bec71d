package links

import (
	"fmt"
	"net/http"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// awaitConsumers waits until the queue "jobs" has n consumers, links included.
func (s *site) awaitConsumers(n int) {
	s.T.Helper()
	wait.For(s.T, "the number of consumers", func() bool {
		q, err := s.QueueDeclarePassive("jobs", true, false, false, false, nil)
		bt.Must(s.T, err)
		return q.Consumers == n
	})
}

// work starts a consumer of the queue "jobs" that has room for one message.
func (s *site) work(tag string, priority int32) <-chan amqp091.Delivery {
	s.T.Helper()
	bt.Must(s.T, s.Qos(1, 0, false))
	deliveries, err := s.Consume("jobs", tag, false, false, false, false, amqp091.Table{"x-priority": priority})
	bt.Must(s.T, err)
	return deliveries
}

func TestAQueueLinkConsumesOnlyWhileAConsumerHasRoom(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	down.Declare("jobs", amqp091.Table{"x-max-length": int32(99)})
	down.federate("jobs", up.uri(), "")
	up.Declare("jobs", amqp091.Table{"x-max-length": int32(99)}) // The link has declared an equivalent queue.
	deliveries := down.work("worker", 0)
	up.awaitConsumers(1)
	up.PublishConfirmed("jobs", amqp091.Publishing{Body: []byte("held"), Headers: amqp091.Table{"x-received-from": "text"}})
	held := bt.Next(t, deliveries)
	if hopsOf(held, "queue") != "jobs" || held.Headers["x-original-routing-key"] != "jobs" {
		t.Errorf("the headers are %v, want one hop and the original routing key", held.Headers)
	}
	up.awaitConsumers(0)
	up.PublishRange("jobs", 0, 20)
	bt.Must(t, held.Ack(false))
	bt.ExpectRange(t, deliveries, 0, 20)

	// A consumer with a negative priority does not count as demand.
	up.awaitConsumers(1)
	down.work("reserve", -1)
	bt.Must(t, down.Cancel("worker", false))
	up.awaitConsumers(0)
}

func TestQueuesFederatedBothWaysFollowTheConsumer(t *testing.T) {
	t.Parallel()
	east, west := twoSites(t)
	for _, pair := range [][2]*site{{east, west}, {west, east}} {
		pair[0].Declare("jobs", nil)
		pair[0].federate("jobs", pair[1].uri(), "")
	}
	east.PublishConfirmed("jobs", bt.Texts("job")...)
	// Each site's worker gets the message, and leaves without an ack.
	var d amqp091.Delivery
	for _, s := range []*site{west, east, west} {
		d = bt.Next(t, s.work("worker", 0))
		bt.Must(t, s.Cancel("worker", false))
		east.awaitConsumers(0)
		west.awaitConsumers(0)
		bt.Must(t, d.Nack(false, true))
	}
	if got := hopsOf(d, "visit-count"); got != "2 1" {
		t.Errorf("the counts of visits are %q, want \"2 1\"", got)
	}
	east.ExpectEmpty("jobs")
	west.ExpectQueue("jobs", "job")
}

func TestAnIdleQueueLinkNoticesALostConnection(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line := up.proxy()
	down.Declare("jobs", nil)
	down.federate("jobs", up.uriAt(line.Address()), "")
	line.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	line.Heal()
	up.PublishRange("jobs", 0, 3)
	bt.ExpectRange(t, down.Subscribe("jobs"), 0, 3)
}

func TestAQueueLinkFollowsItsQueueToANewLeader(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	up, down := newSite(t, c.Brokers["b1"], "up"), newSite(t, c.Brokers["b1"], "down")
	down.Declare("jobs", nil)
	down.federate("jobs", "amqp:///up", "")
	node := down.awaitLink(apitypes.LinkRunning, "").Node
	c.Transfer(bt.FirstGroup, c.Others(node, c.Leader(bt.FirstGroup))[0])
	up.PublishRange("jobs", 0, 3)
	bt.ExpectRange(t, down.Subscribe("jobs"), 0, 3)
}

func TestAQueueLinkFollowsItsQueueToAnotherGroup(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 2 })
	up, down := newSite(t, b, "up"), &site{Client: bt.NewClient(t, b), broker: b, vhost: "%2f"}
	down.Declare("jobs", nil)
	down.federate("jobs", up.uri(), "")
	to := 3 - bt.GroupOf(t, b, "jobs")
	bt.Request(t, b, bt.Guest, http.MethodPost, "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":"jobs","group":%d}`, to), http.StatusOK)
	wait.For(t, "the queue to change its group", func() bool { return bt.GroupOf(t, b, "jobs") == to })
	up.PublishRange("jobs", 0, 3)
	bt.ExpectRange(t, down.Subscribe("jobs"), 0, 3)
}

func TestAMessageThatReturnsToItsQueueIsNoDuplicate(t *testing.T) {
	t.Parallel()
	east, west := twoSites(t)
	for _, mode := range []string{"on-confirm", "on-publish"} { // Only with confirms do messages have identities.
		for _, pair := range [][2]*site{{east, west}, {west, east}} {
			pair[0].Declare("jobs", amqp091.Table{"x-message-deduplication": true, "x-cache-size": int32(100)})
			pair[0].federate("jobs", pair[1].uri(), fmt.Sprintf(`,"ack-mode":%q`, mode))
		}
		job := amqp091.Publishing{Body: []byte(mode), Headers: amqp091.Table{"x-deduplication-header": mode}}
		east.PublishConfirmed("jobs", job)
		d := bt.Next(t, west.work("worker", 0))
		bt.Must(t, west.Cancel("worker", false))
		east.awaitConsumers(0)
		bt.Must(t, d.Nack(false, true))
		expectWords(t, east.work("worker", 0), mode)
		bt.Must(t, east.Cancel("worker", false))
		west.awaitConsumers(0)
		east.PublishConfirmed("jobs", job)
		east.ExpectEmpty("jobs")
	}
}
