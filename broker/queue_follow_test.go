package broker_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// twoGroups is a broker with a durable queue q in the first of two groups.
type twoGroups struct {
	*bt.Raw
	broker  *broker.Broker
	address string
	watcher *bt.Raw
}

func startTwoGroups(t *testing.T, arguments amqp.Table) *twoGroups {
	t.Helper()
	b := startFormedCluster(t, 1, bt.Standalone, func(c *broker.Config) { c.Groups = 2 }).Brokers["b1"]
	address := b.AMQPAddr().String()
	c := bt.Confirming(t, address)
	c.Declare("q", bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = arguments })
	return &twoGroups{c, b, address, bt.OpenChannelRaw(t, address)}
}

// move moves the queue to the other group.
func (c *twoGroups) move() {
	c.T.Helper()
	q := c.broker.Metadata().Queue("/", "q")
	if moved, err := c.broker.Metadata().Relocator.RelocateQueues(c.T.Context(), []entry.QueueID{q.ID}, 3-q.Group); err != nil || len(moved) != 1 {
		c.T.Fatalf("relocating the queue from group %d failed: %v", q.Group, err)
	}
}

func TestPartlyReceivedPublishFollowsRelocatedQueue(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	for _, size := range []int{10, 200 << 10} { // The small message shares a submission; the large one is submitted alone.
		body := []byte(strings.Repeat("x", size))
		frames := amqp.AppendContent(amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"}), 1, 4096, []byte{0, 0}, body)
		half := len(frames) - 9
		c.Write(frames[:half])
		other := bt.OpenChannelRaw(t, c.address)
		other.Publish("", "q", "between")
		wait.For(c.T, "the other client's message", func() bool { return c.ready() == 1 })
		c.move()
		c.Write(frames[half:])
		bt.Receive[*amqp.BasicAck](c.Raw, 1)
		other.ExpectQueue("q", "between", string(body))
		c.finish()
	}
}

func (c *twoGroups) ready() uint64 {
	return uint64(bt.Call[*amqp.QueueDeclareOk](c.watcher, &amqp.QueueDeclare{Queue: "q", Passive: true}).MessageCount)
}

// finish waits until only one group has the queue.
func (c *twoGroups) finish() {
	c.T.Helper()
	q := c.broker.Metadata().Queue("/", "q")
	awaitDropped(c.T, c.broker, 3-q.Group, q.ID)
}

// awaitDropped waits until a group has neither a queue nor copies of its contents.
func awaitDropped(t testing.TB, b *broker.Broker, id entry.GroupID, q entry.QueueID) {
	t.Helper()
	g := b.Groups().Get(id)
	wait.For(t, fmt.Sprintf("group %d to drop the queue", id), func() bool {
		return bt.ValueOf[bool](t)(raftgroup.Ask(t.Context(), g.Loop(), func() bool {
			_, isThere := g.State().Queue(q)
			return !isThere && g.State().Copies()[q] == 0
		}))
	})
}

func TestATransactionFollowsItsQueue(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	c.Declare("stays", bt.DurableQueue)
	tx := bt.OpenChannelRaw(t, c.address)
	bt.Call[*amqp.TxSelectOk](tx, &amqp.TxSelect{})
	bt.Call[*amqp.QueueBindOk](tx, &amqp.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	bt.Call[*amqp.QueueBindOk](tx, &amqp.QueueBind{Queue: "stays", Exchange: "amq.fanout"})
	for n := range 3 {
		tx.Publish("amq.fanout", "", fmt.Sprint(n))
	}
	tx.ExpectSilence()
	c.move()
	c.finish()
	bt.Call[*amqp.TxCommitOk](tx, &amqp.TxCommit{})
	for _, name := range []string{"q", "stays"} {
		bt.OpenChannelRaw(t, c.address).ExpectQueue(name, "0", "1", "2")
	}
}

func TestATransactionKeepsItsOrder(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	c.Declare("there", bt.DurableQueue)
	q, there := c.broker.Metadata().Queue("/", "q"), c.broker.Metadata().Queue("/", "there")
	if there.Group == q.Group {
		if moved, err := c.broker.Metadata().Relocator.RelocateQueues(t.Context(), []entry.QueueID{there.ID}, 3-q.Group); err != nil || len(moved) != 1 {
			t.Fatal(err)
		}
	}
	tx := bt.OpenChannelRaw(t, c.address)
	bt.Call[*amqp.TxSelectOk](tx, &amqp.TxSelect{})
	tx.Publish("", "there", "0")
	tx.Publish("", "q", "1")
	tx.ExpectSilence()
	c.move()
	tx.Publish("", "q", "2")
	bt.Call[*amqp.TxCommitOk](tx, &amqp.TxCommit{})
	bt.OpenChannelRaw(t, c.address).ExpectQueue("q", "1", "2")
}

// A client may take many messages before it acks any. So it must get more deliveries while it still
// holds messages from the queue's former group.
func TestTheActiveConsumerGetsMoreMessagesBeforeItAcks(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, amqp.Table{"x-single-active-consumer": true})
	consumer := bt.OpenChannelRaw(t, c.address)
	bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q"})
	for n := range 6 {
		if n == 3 {
			c.move()
		}
		c.Publish("", "q", fmt.Sprint(n))
		if _, body := consumer.Delivery(); body != fmt.Sprint(n) {
			t.Fatalf(bt.BrokenPromise+"got message %s, want %d", body, n)
		}
	}
	consumer.Send(1, &amqp.BasicAck{DeliveryTag: 6, Multiple: true})
	c.finish()
}

// A client keeps its unacked messages when the queue is relocated. A message that the client requeues
// keeps its position in the queue, which is now in the new group.
func TestRequeuedMessagesKeepPositionAfterRelocation(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	c.PublishNumbers("q", 6)
	c.ExpectAcks(1, 6)
	consumer := bt.OpenChannelRaw(t, c.address)
	bt.Call[*amqp.BasicQosOk](consumer, &amqp.BasicQos{PrefetchCount: 3})
	bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q", ConsumerTag: "t"})
	for n := range 3 {
		if d, body := consumer.Delivery(); body != fmt.Sprint(n) || d.Redelivered {
			t.Fatalf(bt.BrokenPromise+"got %+v with body %s, want message %d, not redelivered", d, body, n)
		}
	}
	c.move()
	consumer.Send(1, &amqp.BasicNack{DeliveryTag: 2, Requeue: true}, &amqp.BasicAck{DeliveryTag: 1})
	var got []string
	for range 5 {
		d, body := consumer.Delivery()
		if d.ConsumerTag != "t" || d.Redelivered != (body == "1") {
			t.Errorf("got %+v with body %s, want tag t and only message 1 redelivered", d, body)
		}
		got = append(got, body)
		consumer.Send(1, &amqp.BasicAck{DeliveryTag: d.DeliveryTag})
		if len(got) == 4 {
			break
		}
	}
	if !slices.Equal(got, []string{"1", "3", "4", "5"}) {
		t.Errorf(bt.BrokenPromise+"got the messages %v, want 1 3 4 5", got)
	}
	c.finish()
	consumer.Send(1, &amqp.BasicNack{DeliveryTag: 3, Requeue: true})
	if d, body := consumer.Delivery(); body != "2" || !d.Redelivered {
		t.Errorf(bt.BrokenPromise+"got %+v with body %s, want message 2 again, which the former group has dropped", d, body)
	}
}

func TestRelocatedMessagesKeepTheirPriorityAndTTL(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, amqp.Table{"x-max-priority": int32(3), "x-message-ttl": int32(60000)})
	priority := func(n uint8) func(*amqp.BasicPublish, *amqp.Properties) {
		return func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Priority = n }
	}
	c.Publish("", "q", "expires", func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Expiration = "300" })
	for n := range uint8(4) {
		c.Publish("", "q", fmt.Sprint(n), priority(n))
	}
	c.ExpectAcks(1, 5)
	c.move()
	c.finish()
	wait.For(c.T, "one message to expire", func() bool { return c.ready() == 4 })
	bt.OpenChannelRaw(t, c.address).ExpectQueue("q", "3", "2", "1", "0")
}

func TestCountPurgeAndDeleteCoverTheMessagesFromBeforeAMove(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	reader := bt.OpenChannelRaw(t, c.address)
	c.PublishNumbers("q", 4)
	c.ExpectAcks(1, 4)
	for range 2 {
		reader.Get("q")
	}
	c.move()
	c.Publish("", "q", "4")
	c.ExpectAck(5)
	wait.For(c.T, "3 ready messages", func() bool { return c.ready() == 3 })
	view := c.broker.Source()
	wait.For(c.T, "3 ready and 2 unacked messages in the HTTP API", func() bool {
		q, _, err := view.Queue("/", "q")
		return err == nil && q.Ready == 3 && q.Unacked == 2
	})
	if ok := bt.Call[*amqp.QueuePurgeOk](c.Raw, &amqp.QueuePurge{Queue: "q"}); ok.MessageCount != 3 {
		t.Errorf("%d messages were purged, want 3", ok.MessageCount)
	}
	reader.Send(1, &amqp.BasicNack{DeliveryTag: 2, Requeue: true})
	wait.For(c.T, "the requeued message to reach its new group", func() bool {
		q := c.broker.Metadata().Queue("/", "q")
		counts, err := c.broker.Gateways().Get(q.Group).Requests.Count(t.Context(), q.ID)
		return err == nil && counts.Ready == 1
	})
	c.Send(1, &amqp.QueueDelete{Queue: "q", IfEmpty: true})
	c.ExpectChannelError(amqp.CodePreconditionFailed, "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty")
	if ok := bt.Call[*amqp.QueueDeleteOk](bt.OpenChannelRaw(t, c.address), &amqp.QueueDelete{Queue: "q"}); ok.MessageCount != 1 {
		t.Errorf("%d messages were deleted, want 1", ok.MessageCount)
	}
	for _, g := range c.broker.Groups().All() {
		wait.For(c.T, fmt.Sprint("all queues to be removed from group ", g.ID()), func() bool {
			there := make(chan int, 1)
			g.Loop().Call(func() { there <- len(g.State().Queues()) })
			return <-there == 0
		})
	}
}

func TestARestoreFindsTheUnackedMessagesOfAMovedQueue(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	c.Publish("", "q", "unacked")
	c.ExpectAcks(1, 1)
	saved := bt.BackupOf(t, c.broker, "")
	bt.Call[*amqp.BasicConsumeOk](c.watcher, &amqp.BasicConsume{Queue: "q"})
	c.watcher.Delivery()
	c.move()
	testsupport.ExpectText(t, "the restore", bt.RestoreTo(t, c.broker, "", saved, 409), "has 1 message. ")
}

// A backup catches up with the topology before and after it captures the groups. Here the queue switches
// just before the second time. Only another capture can find the later message.
func TestABackupCapturesAgainIfAQueueSwitchesGroups(t *testing.T) {
	t.Parallel()
	c := startTwoGroups(t, nil)
	c.Publish("", "q", "before")
	c.ExpectAck(1)
	config, calls := c.broker.Source().Backups.Config, 0
	config.CallContext = func(ctx context.Context) (context.Context, context.CancelFunc) {
		if calls++; calls == 2 {
			c.move()
			c.Publish("", "q", "after")
			c.ExpectAck(2)
			c.finish()
		}
		return context.WithCancel(ctx)
	}
	var saved bytes.Buffer
	bt.Must(t, backups.New(config).Backup(t.Context(), topology.Selection{}, &saved))
	restored, client := bt.StartWithClient(t)
	bt.RestoreTo(t, restored, "", saved.Bytes(), 200)
	client.ExpectQueue("q", "before after")
}
