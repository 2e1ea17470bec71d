package broker_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The deletion waits for a dead letter, so it is still pending when the queue moves.
func TestAConditionalDeletionFollowsItsQueue(t *testing.T) {
	t.Parallel()
	b := startFormedCluster(t, 1, bt.Standalone, func(c *broker.Config) { c.Groups = 3 }).Brokers["b1"]
	c, deleter := bt.OpenChannelRaw(t, b.AMQPAddr().String()), bt.OpenChannelRaw(t, b.AMQPAddr().String())
	c.Declare("dead", bt.DurableQueue)
	c.Declare("q", bt.DurableQueue, func(m *amqp.QueueDeclare) {
		m.Arguments = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	})
	q, dead := b.Metadata().Queue("/", "q"), b.Metadata().Queue("/", "dead")
	awaitCalls := func(what string, want int) {
		wait.For(t, what, func() bool {
			_, calls := b.Gateways().Get(q.Group).Pending()
			return calls >= want
		})
	}
	c.Publish("", "q", "dies")
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", ConsumerTag: "worker"})
	d, _ := c.Delivery()
	bt.Call[*amqp.BasicCancelOk](c, &amqp.BasicCancel{ConsumerTag: "worker"})
	reach := partitionedFromLeaders(b, dead.Group)
	c.Send(1, &amqp.BasicReject{DeliveryTag: d.DeliveryTag})
	awaitCalls("the rejection to reach the gateway", 1)
	deleter.Send(1, &amqp.QueueDelete{Queue: "q", IfUnused: true})
	awaitCalls("the deletion to reach the gateway", 2)

	third := 1 + 2 + 3 - q.Group - dead.Group
	wait.For(t, "the queue to move", func() bool {
		moved, _ := b.Metadata().Relocator.RelocateQueues(t.Context(), []entry.QueueID{q.ID}, third) // A busy broker refuses.
		return len(moved) == 1
	})
	reach()
	bt.Receive[*amqp.QueueDeleteOk](deleter, 1)
	if b.Metadata().Queue("/", "q") != nil {
		t.Error("the queue is still registered after its deletion")
	}
}

func TestAQueueThatIsDeletedDuringItsMoveLeavesNothing(t *testing.T) {
	t.Parallel()
	_, b := startWithGroups(t, 2)
	stops, client := stopMovesOf(b), bt.NewClient(t, b)
	for _, step := range moveSteps {
		t.Logf("deleting at the step %s", step.name)
		client.Declare("q", nil)
		client.ExpectEmpty("q")
		client.PublishConfirmed("q", bt.Texts("a b")...)
		q := b.Metadata().Queue("/", "q")
		deleted := stops.stopAt(t, b, "q", 3-q.Group, step).during(t, func() (int, string) {
			n, err := client.QueueDelete("q", false, false, false)
			return http.StatusOK, fmt.Sprint(n, err)
		})
		if deleted != "2 <nil>" || bt.HasQueue(t, b, "q") {
			t.Fatalf("the deletion returns %s, want 2 messages, and no queue afterwards", deleted)
		}
		awaitDropped(t, b, 1, q.ID)
		awaitDropped(t, b, 2, q.ID)
	}
}
