package broker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// deleteWatcher watches for entries that delete queues. Its first hook runs before such an entry is
// applied. Its second hook runs afterwards, and receives the number of deleted messages.
type deleteWatcher struct {
	raftgroup.StateMachine
	model  *queue.Machine // a second state machine that applies the same entries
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

func watchDeletes(t *testing.T, b *broker.Broker, before func(), after func(messages uint64)) {
	t.Helper()
	for _, g := range b.Groups().All() {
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
		bt.Must(t, errors.Join(failed, err))
	}
}

// refused reports whether err is not nil. It fails the test unless err is nil or an AMQP error with
// the given code.
func refused(t *testing.T, err error, code int) bool {
	t.Helper()
	var refusal *amqp091.Error
	if err != nil && (!errors.As(err, &refusal) || refusal.Code != code) {
		t.Errorf("got the error %v, want nil or a refusal with code %d", err, code)
	}
	return err != nil
}

// besideDeletes calls the callback repeatedly, each time with a new queue, first on a single broker and
// then on a cluster. Each call gets two clients; in the cluster they use different brokers.
func besideDeletes(
	t *testing.T, round func(t *testing.T, leader *broker.Broker, name string, one, other bt.Client), change ...func(*broker.Config),
) {
	play := func(t *testing.T, leader, b1, b2 *broker.Broker) {
		one, other := bt.Dial(t, b1.AMQPAddr().String()), bt.Dial(t, b2.AMQPAddr().String())
		for i := range bt.Size(100, 25) {
			c1, c2 := bt.Client{Channel: bt.OpenChannel(t, one), T: t}, bt.Client{Channel: bt.OpenChannel(t, other), T: t}
			name := fmt.Sprint("q", i)
			c1.Declare(name, nil)
			round(t, leader, name, c1, c2)
			c1.Close()
			c2.Close()
		}
	}
	t.Run("one broker", func(t *testing.T) {
		b := bt.StartIn(t, t.TempDir())
		play(t, b, b, b)
	})
	t.Run("a cluster", func(t *testing.T) {
		cluster := startCluster(t, 3, change...)
		leader := cluster.PreferredLeader(bt.FirstGroup)
		mirrors := cluster.Others(leader)
		play(t, cluster.Brokers[leader], cluster.Brokers[mirrors[0]], cluster.Brokers[mirrors[1]])
	})
}

// Regression: the if-empty check and the deletion were two separate steps. Messages published in
// between were confirmed, and then deleted with the queue.
func TestDeleteIfEmptyLosesNoConcurrentPublish(t *testing.T) {
	t.Parallel()
	var taken atomic.Uint64
	var watched *broker.Broker
	besideDeletes(t, func(t *testing.T, leader *broker.Broker, name string, publisher, deleter bt.Client) {
		if watched != leader {
			watchDeletes(t, leader, func() {}, func(messages uint64) { taken.Add(messages) })
			watched = leader
		}
		before := taken.Load()
		var deleted error
		var both sync.WaitGroup
		both.Go(func() { publisher.PublishConfirmed(name, bt.Texts("1 2 3 4")...) })
		both.Go(func() { _, deleted = deleter.QueueDelete(name, false, true, false) })
		both.Wait()
		if refused(t, deleted, amqp091.PreconditionFailed) {
			if n := publisher.Messages(name); n != 4 {
				t.Errorf(bt.BrokenPromise+"queue %s was not deleted, and has %d messages, want 4", name, n)
			}
		} else if n := taken.Load() - before; n > 0 {
			t.Errorf(bt.BrokenPromise+"%s was deleted with %d messages, want it deleted only when empty", name, n)
		}
	})
}

// lostBrokers reads the brokers' logs. It counts how often a broker gives up on another one, and so on
// that broker's consumers. That happens if the machine stands still for seconds.
type lostBrokers struct{ atomic.Int64 }

var lostLine = regexp.MustCompile(`a broker is down|counts as down|has not resumed|not waiting any longer`)

func (n *lostBrokers) Write(line []byte) (int, error) {
	if lostLine.Match(line) {
		n.Add(1)
	}
	return len(line), nil
}

func (n *lostBrokers) watch(c *broker.Config) {
	c.Logger = slog.New(slog.NewMultiHandler(c.Logger.Handler(), slog.NewTextHandler(n, nil)))
}

// Regression: the if-unused check and the deletion were two separate steps. A client that got
// consume-ok in between lost its queue and the messages in it.
func TestDeleteIfUnusedDropsNoConcurrentConsumer(t *testing.T) {
	t.Parallel()
	var lost lostBrokers
	besideDeletes(t, func(t *testing.T, _ *broker.Broker, name string, consumer, deleter bt.Client) {
		lostBefore := lost.Load()
		var consumed, deleted error
		var deliveries <-chan amqp091.Delivery
		var both sync.WaitGroup
		both.Go(func() {
			if deliveries, consumed = consumer.Consume(name, "", true, false, false, false, nil); consumed == nil {
				consumer.PublishConfirmed(name, bt.Texts("mine")...)
			}
		})
		both.Go(func() { _, deleted = deleter.QueueDelete(name, true, false, false) })
		both.Wait()
		missing, used := refused(t, consumed, amqp091.NotFound), refused(t, deleted, amqp091.PreconditionFailed)
		if !missing && !used && lost.Load() > lostBefore {
			return // The consumers of a broker that is partitioned don't count: see docs/contributing/failures.md.
		}
		if missing == used {
			t.Fatalf("%s: consume: %v, delete: %v; want exactly one to succeed", name, consumed, deleted)
		}
		if used {
			bt.ExpectNext(t, deliveries, "mine")
		}
	}, lost.watch)
}

// Regression: a queue stayed registered if its client disconnected during the deletion. Publishes
// to that queue were confirmed and dropped until the next periodic cleanup.
func TestDeletionFinishesAfterClientDisconnects(t *testing.T) {
	t.Parallel()
	b := bt.StartIn(t, t.TempDir())
	bt.NewClient(t, b).Declare("q", nil)
	ctx, leave := context.WithCancel(t.Context())
	left := make(chan struct{})
	watchDeletes(t, b, func() { leave(); <-left }, func(uint64) {})
	_, err := b.Metadata().Deleter.DeleteQueue(ctx, b.Metadata().Queue("/", "q"), false, false)
	testsupport.ExpectError(t, "DeleteQueue", err, context.Canceled)
	close(left)
	wait.For(t, "the queue to be unregistered", func() bool { return b.Metadata().Queue("/", "q") == nil })
}

// Regression: cancelling an auto-delete queue's last consumer waited for the queue's dead letters
// without a time limit.
func TestCancelWaitsOnlyBrieflyForDeadLetters(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	_, address := serveFront(t, b)
	c := bt.OpenChannelRaw(t, address)
	c.Declare("dead", bt.DurableQueue)
	c.Declare("q", func(m *amqp.QueueDeclare) {
		m.Exclusive, m.AutoDelete = false, true
		m.Arguments = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	})
	reach := partitionedFromLeaders(b, b.Metadata().Queue("/", "dead").Group)
	bt.Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q", ConsumerTag: "last"})
	c.Publish("", "q", "dies")
	d, _ := c.Delivery()
	c.Send(1, &amqp.BasicReject{DeliveryTag: d.DeliveryTag})
	bt.Call[*amqp.BasicCancelOk](c, &amqp.BasicCancel{ConsumerTag: "last"})
	if b.Metadata().Queue("/", "q") == nil {
		t.Error("the queue was deleted before its dead letters reached their target")
	}
	reach()
	wait.For(t, "the queue to be deleted", func() bool { return b.Metadata().Queue("/", "q") == nil })
	if _, _, body := c.Get("dead"); body != "dies" {
		t.Errorf(bt.BrokenPromise+"the dead letter is %q, want 'dies'", body)
	}
}

// A leader deletes a queue from its group but fails to unregister the queue. The next leader or the
// next declare finishes the deletion.
func TestInterruptedQueueDeletionIsFinishedLater(t *testing.T) {
	t.Parallel()
	cluster, leader, mirrors := startLeaderAndMirrors(t)
	b := cluster.Brokers[mirrors[0]]
	c := bt.NewClient(t, b)
	remove := func(name string) {
		t.Helper()
		c.Declare(name, bt.ExpiresAfter(60000))
		q := b.Metadata().Queue("/", name)
		_, err := b.Gateways().Get(q.Group).SubmitAndWait(t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
		bt.Must(t, err)
	}
	remove("declared")
	c.Declare("declared", bt.ExpiresAfter(60000))
	c.PublishConfirmed("declared", bt.Texts("there")...)
	c.ExpectQueue("declared", "there")
	remove("looked at")
	if _, err := c.QueueDeclarePassive("looked at", true, false, false, false, nil); err == nil {
		t.Error("a passive declare found the deleted queue")
	}
	c = bt.NewClient(t, b)
	remove("inherited")
	cluster.cut(leader)
	cluster.Leader(bt.FirstGroup, leader)
	bt.AwaitDeleted(t, b, "inherited")
}

// A group's leader doesn't know the newest queues while it can't reach the topology's leader. During
// that time, the group's leader must not remove unknown queues, because they may hold confirmed messages.
func TestReconcileKeepsQueuesWhileTopologyIsUnreachable(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	g, ctx := b.Groups().Get(1), t.Context()
	const stray = entry.QueueID(7)
	_, err := b.Gateways().Get(g.ID()).SubmitAndWait(ctx, queue.AppendCreate(raftgroup.TakeOps(), stray, queue.Settings{}))
	bt.Must(t, err)
	there := func() bool {
		is, _ := raftgroup.Ask(t.Context(), g.Loop(), func() bool { _, there := g.State().Queue(stray); return there })
		return is
	}
	reach := partitionedFromLeaders(b, entry.Topology)
	soon, cancel := context.WithCancel(ctx)
	cancel()
	unregistered := map[entry.QueueID]bool{stray: true}
	left, err := b.Metadata().Reconciler.Reconcile(soon, g, unregistered)
	if err == nil || !left[stray] || !there() {
		t.Errorf("Reconcile returned error %v and the remaining queues %v (queue exists: %v); want an error and the queue kept", err, left, there())
	}
	reach()
	if _, err := b.Metadata().Reconciler.Reconcile(ctx, g, unregistered); err != nil || there() {
		t.Errorf("Reconcile returned %v, queue exists: %v; want the queue removed", err, there())
	}
}
