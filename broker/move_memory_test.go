package broker_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// declareInMemory gives a broker the non-durable queue "q", with confirmed messages.
func declareInMemory(t *testing.T, b *broker.Broker, bodies ...string) *topology.Queue {
	t.Helper()
	wait.For(t, "the format level", func() bool { return b.Metadata().FormatLevel() >= topology.StoreLevel })
	c := bt.Confirming(t, b.AMQPAddr().String())
	c.Declare("q", func(m *amqp.QueueDeclare) { m.Exclusive = false })
	for _, body := range bodies {
		c.Publish("", "q", body)
	}
	c.ExpectAcks(1, uint64(len(bodies)))
	q := b.Metadata().Queue("/", "q")
	if !q.InMemory() {
		t.Fatalf("the queue is in group %d, want it in memory", q.Group)
	}
	return q
}

func mirrorAll(t *testing.T, b *broker.Broker) {
	t.Helper()
	bt.Request(t, b, bt.Guest, "PUT", "policies/%2F/ha", `{"pattern":".*","definition":{"ha-mode":"all"}}`, http.StatusCreated)
}

// awaitStored waits until a queue is in a replicated group, and its former broker keeps nothing of it.
func awaitStored(t *testing.T, b *broker.Broker, q *topology.Queue) {
	t.Helper()
	wait.For(t, "the queue to be stored", func() bool { return !b.Metadata().QueueByID(q.ID).InMemory() })
	wait.For(t, "the frozen queue to leave the memory", func() bool {
		memory := b.Groups().Get(q.Group)
		return bt.ValueOf[int](t)(raftgroup.AskReadOnly(t.Context(), memory.Loop(), func() int { return len(memory.State().Infos()) })) == 0
	})
}

func expectDelivery(t *testing.T, c *bt.Raw, want string) {
	t.Helper()
	if d, body := c.Delivery(); body != want {
		t.Fatalf(bt.BrokenPromise+"got %+v with the body %.8q, want %.8q", d, body, want)
	}
}

func TestAQueueThatALaterPolicyMirrorsOutlivesItsBroker(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	// The consumer reads nothing at first, so most deliveries wait behind its socket, and refer to the lost memory.
	var bodies []string
	for n := range 48 {
		bodies = append(bodies, fmt.Sprintf("%03d%s", n, strings.Repeat("x", 256<<10)))
	}
	q := declareInMemory(t, c.Brokers["b1"], bodies...)
	consumer := bt.OpenChannelRaw(t, c.Address("b2"))
	bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q"})
	expectDelivery(t, consumer, bodies[0])

	mirrorAll(t, c.Brokers["b3"])
	awaitStored(t, c.Brokers["b1"], q)
	publisher := bt.Confirming(t, c.Address("b3"))
	publisher.Publish("", "q", "after the policy")
	publisher.ExpectAck(1)
	c.cut("b1")
	publisher.Publish("", "q", "after the loss")
	publisher.ExpectAck(2)

	for _, want := range append(bodies[1:], "after the policy", "after the loss") {
		expectDelivery(t, consumer, want)
	}
	consumer.Send(1, &amqp.BasicAck{DeliveryTag: uint64(len(bodies)), Multiple: true})
	bt.Call[*amqp.ChannelCloseOk](consumer, &amqp.ChannelClose{})
	bt.NewClient(t, c.Brokers["b3"]).ExpectReady("q", 2)
}

func TestAQueueThatLeavesTheMemoryEndsWithItsBrokerOnlyBeforeTheHandover(t *testing.T) {
	t.Parallel()
	loseBrokerAt := func(t *testing.T, step moveStep) (*broker.Broker, *bt.Raw) {
		c := startFormedCluster(t, 3)
		q := declareInMemory(t, c.Brokers["b1"], "a")
		consumer := bt.OpenChannelRaw(t, c.Address("b2"))
		bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q"})
		expectDelivery(t, consumer, "a")
		move := stopMovesOf(c.Brokers["b1"], c.Brokers["b2"], c.Brokers["b3"]).expect(t, q.ID, step)
		mirrorAll(t, c.Brokers["b3"])
		move.awaitStep(t)
		// This is the deletion of the broker's next process, which may come before the move's end.
		bt.Must(t, c.Brokers["b3"].Metadata().MemoryQueues.DeleteMemoryQueues(t.Context(), "b1", q.Boot+1))
		c.cut("b1")
		move.resume()
		return c.Brokers["b3"], consumer
	}
	t.Run("before", func(t *testing.T) {
		t.Parallel()
		b, consumer := loseBrokerAt(t, stepFrozen)
		bt.Receive[*amqp.BasicCancel](consumer, 1)
		bt.AwaitDeleted(t, b, "q")
	})
	t.Run("after", func(t *testing.T) {
		t.Parallel()
		b, consumer := loseBrokerAt(t, stepOpened)
		bt.NewClient(t, b).PublishConfirmed("q", bt.Texts("b")...)
		expectDelivery(t, consumer, "b")
		bt.Call[*amqp.ChannelCloseOk](consumer, &amqp.ChannelClose{})
		bt.NewClient(t, b).ExpectReady("q", 2)
	})
}

func TestAQueueLeavesTheMemoryAfterAFailedAttempt(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	q := declareInMemory(t, b, "a", "b")
	move := stopMovesOf(b).expect(t, q.ID, stepCancelled)
	mirrorAll(t, b)
	move.awaitStep(t)
	if shown := bt.Queue(t, b, "q"); shown.Policy != nil {
		t.Errorf("the queue shows the policy %q while it is in memory, want none", *shown.Policy)
	}
	move.resume()
	awaitStored(t, b, q)
	bt.NewClient(t, bt.StartIn(t, bt.CrashCopy(t, data))).ExpectQueue("q", "a b")
}

func TestADurableQueueThatAnOldReleaseKeptInMemoryIsStoredAtTheStart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	old := &topology.Queue{
		ID: 7, Vhost: "/", Name: "old", Type: "classic", Durable: true, AutoDelete: true, Group: entry.Volatile, Broker: b.Config().Name, Boot: 1,
	}
	ops := bt.ValueOf[[]byte](t)(topology.AppendDeclareQueue(raftgroup.TakeOps(), old))
	ops = bt.ValueOf[[]byte](t)(topology.AppendBind(ops, &topology.Binding{Vhost: "/", Source: "amq.fanout", Destination: "old"}))
	bt.Must(t, b.Metadata().Record(t.Context(), ops))
	bt.StopBroker(t, b)

	b = bt.StartIn(t, data)
	bt.NewClient(t, b).PublishAll("amq.fanout", "", bt.Texts("a b")...)
	bt.StopBroker(t, b)
	bt.NewClient(t, bt.StartIn(t, data)).ExpectQueue("old", "a b")
}
