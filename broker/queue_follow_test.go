package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// twoGroups is a broker with a durable queue q in the first of two groups.
type twoGroups struct {
	*rawClient
	broker  *Broker
	address string
	watcher *rawClient
}

func startTwoGroups(t *testing.T, arguments amqp.Table) *twoGroups {
	t.Helper()
	b, address := startBroker(t, func(c *Config) { c.Groups = 2 })
	awaitLevel(t, b)
	c := confirming(t, address)
	c.declare("q", durableQueue, func(m *amqp.QueueDeclare) { m.Arguments = arguments })
	return &twoGroups{c, b, address, openChannelRaw(t, address)}
}

// awaitLevel waits until a broker writes the newest formats.
func awaitLevel(t *testing.T, b *Broker) {
	t.Helper()
	for end := time.Now().Add(patience); b.metadata.FormatLevel() < topology.FormatLevel; {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for the newest format level")
		}
		<-time.After(time.Millisecond)
	}
}

// move moves the queue to the other group.
func (c *twoGroups) move() {
	c.t.Helper()
	q := c.broker.metadata.Queue("/", "q")
	if moved, err := c.broker.metadata.MoveQueues(c.t.Context(), []entry.QueueID{q.ID}, 3-q.Group); err != nil || len(moved) != 1 {
		c.t.Fatalf("the queue does not move from group %d: %v", q.Group, err)
	}
}

func TestAMessageThatArrivesWhileItsQueueMovesGoesThere(t *testing.T) {
	c := startTwoGroups(t, nil)
	for _, size := range []int{10, 200 << 10} { // The small message shares a submission; the large one is submitted alone.
		body := []byte(strings.Repeat("x", size))
		frames := amqp.AppendContent(amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"}), 1, 4096, []byte{0, 0}, body)
		half := len(frames) - 9
		c.write(frames[:half])
		other := openChannelRaw(t, c.address)
		other.publish("", "q", "between")
		c.eventually("what came between", func() bool { return c.ready() == 1 })
		c.move()
		c.write(frames[half:])
		receive[*amqp.BasicAck](c.rawClient, 1)
		if got := other.drain("q"); !slices.Equal(got, []string{"between", string(body)}) {
			t.Errorf("the queue has %d messages, want 'between' and then the split message", len(got))
		}
		c.finish()
	}
}

func (c *twoGroups) eventually(what string, holds func() bool) {
	c.t.Helper()
	for end := time.Now().Add(patience); !holds(); <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (c *twoGroups) ready() uint64 {
	return uint64(call[*amqp.QueueDeclareOk](c.watcher, &amqp.QueueDeclare{Queue: "q", Passive: true}).MessageCount)
}

// finish waits until the queue's former group has dropped the queue.
func (c *twoGroups) finish() {
	c.t.Helper()
	c.eventually("the end of the move", func() bool { return c.broker.metadata.Queue("/", "q").Home().IsSettled() })
}

func TestATransactionFollowsItsQueue(t *testing.T) {
	c := startTwoGroups(t, nil)
	c.declare("stays", durableQueue)
	tx := openChannelRaw(t, c.address)
	call[*amqp.TxSelectOk](tx, &amqp.TxSelect{})
	call[*amqp.QueueBindOk](tx, &amqp.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	call[*amqp.QueueBindOk](tx, &amqp.QueueBind{Queue: "stays", Exchange: "amq.fanout"})
	for n := range 3 {
		tx.publish("amq.fanout", "", fmt.Sprint(n))
	}
	tx.silent()
	c.move()
	c.finish()
	call[*amqp.TxCommitOk](tx, &amqp.TxCommit{})
	for _, name := range []string{"q", "stays"} {
		if got := openChannelRaw(t, c.address).drain(name); !slices.Equal(got, []string{"0", "1", "2"}) {
			t.Errorf("queue %s has %v, want 0 1 2", name, got)
		}
	}
}

func TestATransactionKeepsItsOrder(t *testing.T) {
	c := startTwoGroups(t, nil)
	c.declare("there", durableQueue)
	q, there := c.broker.metadata.Queue("/", "q"), c.broker.metadata.Queue("/", "there")
	if there.Group == q.Group {
		if moved, err := c.broker.metadata.MoveQueues(t.Context(), []entry.QueueID{there.ID}, 3-q.Group); err != nil || len(moved) != 1 {
			t.Fatal(err)
		}
	}
	tx := openChannelRaw(t, c.address)
	call[*amqp.TxSelectOk](tx, &amqp.TxSelect{})
	tx.publish("", "there", "0")
	tx.publish("", "q", "1")
	tx.silent()
	c.move()
	tx.publish("", "q", "2")
	call[*amqp.TxCommitOk](tx, &amqp.TxCommit{})
	if got := openChannelRaw(t, c.address).drain("q"); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("the queue has %v, want 1 2", got)
	}
}

// A client may take many messages before it acks any. So it must get more while it holds messages
// of the former group.
func TestTheActiveConsumerGetsMoreBeforeItAcks(t *testing.T) {
	c := startTwoGroups(t, amqp.Table{"x-single-active-consumer": true})
	consumer := openChannelRaw(t, c.address)
	call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q"})
	for n := range 6 {
		if n == 3 {
			c.move()
		}
		c.publish("", "q", fmt.Sprint(n))
		if _, body := consumer.delivery(); body != fmt.Sprint(n) {
			t.Fatalf("got message %s, want %d", body, n)
		}
	}
	consumer.send(1, &amqp.BasicAck{DeliveryTag: 6, Multiple: true})
	c.finish()
}

// A client keeps its unacked messages when the queue moves. If requeued, they take their old
// positions in the new group.
func TestUnackedMessagesGoBackToTheirPlace(t *testing.T) {
	c := startTwoGroups(t, nil)
	for n := range 6 {
		c.publish("", "q", fmt.Sprint(n))
	}
	c.acks(1, 6)
	consumer := openChannelRaw(t, c.address)
	call[*amqp.BasicQosOk](consumer, &amqp.BasicQos{PrefetchCount: 3})
	call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "q", ConsumerTag: "t"})
	for n := range 3 {
		if d, body := consumer.delivery(); body != fmt.Sprint(n) || d.Redelivered {
			t.Fatalf("got %+v with body %s, want message %d, not redelivered", d, body, n)
		}
	}
	c.move()
	consumer.send(1, &amqp.BasicAck{DeliveryTag: 1}, &amqp.BasicNack{DeliveryTag: 2, Requeue: true})
	var got []string
	for range 5 {
		d, body := consumer.delivery()
		if d.ConsumerTag != "t" || d.Redelivered != (body == "1") {
			t.Errorf("got %+v with body %s, want tag t and only message 1 redelivered", d, body)
		}
		got = append(got, body)
		consumer.send(1, &amqp.BasicAck{DeliveryTag: d.DeliveryTag})
		if len(got) == 4 {
			break
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, []string{"1", "3", "4", "5"}) {
		t.Errorf("got the messages %v, want 1 3 4 5", got)
	}
	if c.ready() != 0 || c.broker.metadata.Queue("/", "q").Home().IsSettled() {
		t.Error("the former group dropped the queue while a client still holds one of its messages")
	}
	consumer.send(1, &amqp.BasicAck{DeliveryTag: 3})
	c.finish()
}

func TestMessagesKeepTheirPriorityAndTheirTimeToLive(t *testing.T) {
	c := startTwoGroups(t, amqp.Table{"x-max-priority": int32(3), "x-message-ttl": int32(60000)})
	priority := func(n uint8) func(*amqp.BasicPublish, *amqp.Properties) {
		return func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Priority = n }
	}
	c.publish("", "q", "expires", func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Expiration = "300" })
	for n := range uint8(4) {
		c.publish("", "q", fmt.Sprint(n), priority(n))
	}
	c.acks(1, 5)
	c.move()
	c.finish()
	c.eventually("the end of a message", func() bool { return c.ready() == 4 })
	if got := openChannelRaw(t, c.address).drain("q"); !slices.Equal(got, []string{"3", "2", "1", "0"}) {
		t.Errorf("the queue has %v, want 3 2 1 0", got)
	}
}

// Counts, a purge and a deletion cover both groups.
func TestAQueueOnItsWayIsOneQueue(t *testing.T) {
	c := startTwoGroups(t, nil)
	reader := openChannelRaw(t, c.address)
	for n := range 4 {
		c.publish("", "q", fmt.Sprint(n))
	}
	c.acks(1, 4)
	for range 2 {
		reader.get("q")
	}
	c.move()
	c.publish("", "q", "4")
	c.acked(5)
	c.eventually("all but what a client has", func() bool { return c.ready() == 3 })
	view := sourceOf(c.broker)
	c.eventually("the same over HTTP, where what is carried is unacked for a moment", func() bool {
		q, _, err := view.Queue("/", "q")
		return err == nil && q.Ready == 3 && q.Unacked == 2
	})
	if ok := call[*amqp.QueuePurgeOk](c.rawClient, &amqp.QueuePurge{Queue: "q"}); ok.MessageCount != 3 {
		t.Errorf("%d messages purged, want 3", ok.MessageCount)
	}
	// The other unacked message keeps the queue in its former group.
	reader.send(1, &amqp.BasicNack{DeliveryTag: 2, Requeue: true})
	c.eventually("the requeued message to reach its new group", func() bool {
		q := c.broker.metadata.Queue("/", "q")
		counts, err := c.broker.gateways.Get(q.Group).Count(t.Context(), q.ID)
		return err == nil && counts.Ready == 1
	})
	c.send(1, &amqp.QueueDelete{Queue: "q", IfEmpty: true})
	c.channelError(amqp.CodePreconditionFailed, "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty")
	if ok := call[*amqp.QueueDeleteOk](openChannelRaw(t, c.address), &amqp.QueueDelete{Queue: "q"}); ok.MessageCount != 1 {
		t.Errorf("%d messages deleted, want 1", ok.MessageCount)
	}
	for _, g := range c.broker.groups.All() {
		c.eventually(fmt.Sprint("nothing left in group ", g.ID()), func() bool {
			there := make(chan int, 1)
			g.Loop().Call(func() { there <- len(g.State().Queues()) })
			return <-there == 0
		})
	}
}
