package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/queue"
)

// deleteWatcher watches for entries that delete queues. It calls before ahead of applying one, and
// after with the number of deleted messages.
type deleteWatcher struct {
	raftgroup.StateMachine
	model  *queue.Machine // with the same entries applied
	before func()
	after  func(messages uint64)
}

func (w deleteWatcher) Apply(term, index uint64, payload []byte) error {
	var b queue.Batch
	var op queue.Op
	deletes := func(kind queue.Kind) bool { return kind == queue.Delete || kind == queue.DeleteEmpty }
	for _ = b.Open(payload); b.NextSubmission(); {
		for b.NextOp(&op) {
			if deletes(op.Kind) {
				w.before()
			}
		}
	}
	err := w.StateMachine.Apply(term, index, payload)
	var fx queue.Effects
	if err := w.model.Apply(index, payload, &fx); err != nil {
		return err
	}
	for _, r := range fx.Results {
		for _, o := range r.Ops {
			if deletes(o.Kind) && o.Code == queue.OK {
				w.after(o.N)
			}
		}
	}
	return err
}

func watchDeletes(t *testing.T, b *Broker, before func(), after func(messages uint64)) {
	t.Helper()
	for _, g := range b.groups.All() {
		watch := func() error {
			var state bytes.Buffer
			if err := g.State().Checkpoint(&state); err != nil {
				return err
			}
			model, err := queue.Restore(&state)
			g.Loop().SetMachine(deleteWatcher{g, model, before, after})
			return err
		}
		failed, err := raftgroup.Ask(t.Context(), g.Loop(), watch)
		must(t, errors.Join(failed, err))
	}
}

// refused reports whether a method was refused with a code, and fails on any other error.
func refused(t *testing.T, err error, code int) bool {
	t.Helper()
	var refusal *amqp091.Error
	if err != nil && (!errors.As(err, &refusal) || refusal.Code != code) {
		t.Error(err)
	}
	return err != nil
}

// besideDeletes runs rounds with a new queue each, on a single broker and on a cluster. Two clients
// act concurrently; in the cluster they use different brokers.
func besideDeletes(t *testing.T, round func(t *testing.T, leader *Broker, name string, one, other deadLetterClient)) {
	play := func(t *testing.T, leader, b1, b2 *Broker) {
		one, other := dial(t, b1.AMQPAddr().String()), dial(t, b2.AMQPAddr().String())
		for i := range 100 {
			c1, c2 := deadLetterClient{openChannel(t, one), t}, deadLetterClient{openChannel(t, other), t}
			name := fmt.Sprint("q", i)
			c1.declare(name, nil)
			round(t, leader, name, c1, c2)
			c1.Close()
			c2.Close()
		}
	}
	t.Run("one broker", func(t *testing.T) {
		b := deadLetterBroker(t, t.TempDir())
		play(t, b, b, b)
	})
	t.Run("a cluster", func(t *testing.T) {
		cluster := startCluster(t, 3)
		leader := cluster.leader(firstGroup)
		mirrors := cluster.others(leader)
		play(t, cluster.brokers[leader], cluster.brokers[mirrors[0]], cluster.brokers[mirrors[1]])
	})
}

// Regression: the if-empty check ran before the deletion. Messages published in between were
// confirmed, and then deleted with the queue.
func TestDeletesOfEmptyQueuesTakeNoMessagesAlong(t *testing.T) {
	var taken atomic.Uint64
	var watched *Broker
	besideDeletes(t, func(t *testing.T, leader *Broker, name string, publisher, deleter deadLetterClient) {
		if watched != leader {
			watchDeletes(t, leader, func() {}, func(messages uint64) { taken.Add(messages) })
			watched = leader
		}
		before := taken.Load()
		var deleted error
		var both sync.WaitGroup
		both.Go(func() { publisher.confirmed(name, texts("1 2 3 4")...) })
		both.Go(func() { _, deleted = deleter.QueueDelete(name, false, true, false) })
		both.Wait()
		if refused(t, deleted, amqp091.PreconditionFailed) {
			if n := publisher.messages(name); n != 4 {
				t.Errorf("%s was not deleted, and has %d of 4 messages", name, n)
			}
		} else if n := taken.Load() - before; n > 0 {
			t.Errorf("%s was deleted with %d messages", name, n)
		}
	})
}

// Regression: the if-unused check ran before the deletion. A client that got consume-ok in between
// lost its queue and the messages in it.
func TestDeletesOfUnusedQueuesTakeNoConsumersAlong(t *testing.T) {
	besideDeletes(t, func(t *testing.T, _ *Broker, name string, consumer, deleter deadLetterClient) {
		var consumed, deleted error
		var deliveries <-chan amqp091.Delivery
		var both sync.WaitGroup
		both.Go(func() {
			if deliveries, consumed = consumer.Consume(name, "", true, false, false, false, nil); consumed == nil {
				consumer.confirmed(name, texts("mine")...)
			}
		})
		both.Go(func() { _, deleted = deleter.QueueDelete(name, true, false, false) })
		both.Wait()
		missing, used := refused(t, consumed, amqp091.NotFound), refused(t, deleted, amqp091.PreconditionFailed)
		if missing == used {
			t.Fatalf("%s: consume: %v, delete: %v; want exactly one to succeed", name, consumed, deleted)
		}
		if used {
			if d := next(t, deliveries); string(d.Body) != "mine" {
				t.Errorf("%s: got %q, want mine", name, d.Body)
			}
		}
	})
}

// Regression: a queue stayed registered if its client disconnected during the deletion. Publishes
// to it were confirmed and dropped until the next sweep.
func TestADeletionWhoseClientIsGoneIsFinished(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	deadLetterChannel(t, b).declare("q", nil)
	ctx, leave := context.WithCancel(t.Context())
	left := make(chan struct{})
	watchDeletes(t, b, func() { leave(); <-left }, func(uint64) {})
	if _, err := b.metadata.DeleteQueue(ctx, b.metadata.Queue("/", "q"), false, false); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	close(left)
	until(t, "it is registered no more", func() bool { return b.metadata.Queue("/", "q") == nil })
}

// Regression: cancelling an auto-delete queue's last consumer waited for the queue's dead letters
// without a time limit.
func TestACancelDoesNotWaitForDeadLettersForLong(t *testing.T) {
	b := memoryBroker(t, 1)
	_, address := serveFront(t, b)
	c := openChannelRaw(t, address)
	c.declare("dead", durableQueue)
	c.declare("q", func(m *amqp.QueueDeclare) {
		m.Exclusive, m.AutoDelete = false, true
		m.Arguments = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	})
	w := b.gateways.Get(b.metadata.Queue("/", "dead").Group)
	there := w.Connect
	connect := func(way func(string) func(*gateway.Message) bool) {
		w.Configure(func(c *gateway.Config) { c.Connect = way })
		w.LinkBroken(b.config.Name)
	}
	connect(func(string) func(*gateway.Message) bool { return nil })
	call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", ConsumerTag: "last"})
	c.publish("", "q", "dies")
	d, _ := c.delivery()
	c.send(1, &amqp.BasicReject{DeliveryTag: d.DeliveryTag})
	call[*amqp.BasicCancelOk](c, &amqp.BasicCancel{ConsumerTag: "last"})
	if b.metadata.Queue("/", "q") == nil {
		t.Error("the queue is deleted before its dead letters have reached their target")
	}
	connect(there)
	w.LinkRestored(b.config.Name)
	until(t, "the queue is deleted", func() bool { return b.metadata.Queue("/", "q") == nil })
	if _, _, body := c.get("dead"); body != "dies" {
		t.Errorf("the dead letter is %q, want dies", body)
	}
}
