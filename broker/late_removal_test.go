package broker_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Regression: if clients left while a majority of the brokers was down for longer than
// --publish-timeout, the clients' in-memory queues stayed until their broker restarted.
func TestAbandonedQueuesAreDeletedOnceMajorityIsBack(t *testing.T) {
	t.Parallel()
	const timeout = 200 * time.Millisecond
	c := startCluster(t, 3, func(c *broker.Config) { c.PublishTimeout = timeout })
	owner, consumer := bt.OpenChannelRaw(t, c.Address("b1")), bt.OpenChannelRaw(t, c.Address("b1"))
	owner.Declare("exclusive", func(m *amqp.QueueDeclare) { m.Exclusive = true })
	consumer.Declare("auto-delete", func(m *amqp.QueueDeclare) { m.Exclusive, m.AutoDelete = false, true })
	bt.Call[*amqp.BasicConsumeOk](consumer, &amqp.BasicConsume{Queue: "auto-delete"})
	c.Stop("b2", "b3")
	c.Eventually("the last broker to step down", func() bool { // If it still led, its proposals would commit later.
		loop := c.Brokers["b1"].Metadata().Loop()
		leads, err := raftgroup.Ask(t.Context(), loop, func() bool { return loop.Term() != 0 })
		return err == nil && !leads
	})
	owner.Socket.Close()
	consumer.Socket.Close()
	c.Eventually("the queue to be unlocked", func() bool {
		_, err := bt.OpenChannel(t, bt.Dial(t, c.Address("b1"))).QueueDeclare("exclusive", false, false, true, false, nil)
		refusal, ok := errors.AsType[*amqp091.Error](err)
		return ok && refusal.Code == amqp091.InternalError
	})
	<-time.After(10 * timeout)
	c.Start("b2", "b3")
	c.Eventually("the queues to be deleted", func() bool {
		metadata := c.Brokers["b2"].Metadata()
		return metadata.Queue("/", "exclusive") == nil && metadata.Queue("/", "auto-delete") == nil
	})
}

// frontStore is the part of the metadata store that connections use.
type frontStore interface {
	Version() uint64
	PurgeQueue(ctx context.Context, q *topology.Queue) (uint64, error)
	QueueCounts(ctx context.Context, q *topology.Queue, r groupmsg.Reading) (ready uint64, consumers int, err error)
	UnregisterMissing(ctx context.Context, q *topology.Queue) error
	DeleteOwned(ctx context.Context, owner string) error
}

// Regression: a client's delete failed because its broker was partitioned. Hours later the queue was
// deleted anyway, with all messages that had been confirmed in the meantime.
func TestFailedRequestsAreNotAppliedLater(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	_, address := serveFront(t, b)
	c := bt.OpenChannelRaw(t, address)
	c.Declare("q", bt.DurableQueue)
	c.Publish("", "q", "kept")
	m, q, front := b.Metadata(), b.Metadata().Queue("/", "q"), frontStore(b.Metadata().ForClients())
	wait.For(t, "the queue to have 1 ready message", func() bool { n, _, _ := front.QueueCounts(t.Context(), q, groupmsg.Strict); return n == 1 })
	reachAll := partitionedFromLeaders(b, b.Gateways().Keys()...)
	told, tell := context.WithCancel(t.Context())
	tell()
	change := func(ops []byte) error {
		_, err := m.Change(told, ops)
		return err
	}
	_, deleted := m.Deleter.DeleteQueue(told, q, false, false)
	_, purged := front.PurgeQueue(told, q)
	_, _, declared := m.Declarer.DeclareQueue(told, topology.Queue{Vhost: "/", Name: "new", Durable: true})
	for what, err := range map[string]error{
		"delete": deleted, "purge": purged, "declare": declared,
		"delete an exchange": change(topology.AppendDeleteExchange(raftgroup.TakeOps(), "/", "amq.topic", false)),
		"delete a user":      change(topology.AppendDeleteUser(raftgroup.TakeOps(), users.Guest)),
		"delete a vhost":     change(topology.AppendDeleteVhost(raftgroup.TakeOps(), "/")),
	} {
		testsupport.ExpectError(t, what, err, context.Canceled)
	}
	version := front.Version()
	reachAll()
	bt.Must(t, m.CatchUp(t.Context()))
	if n, _, err := front.QueueCounts(t.Context(), q, groupmsg.Strict); n != 1 || err != nil || front.Version() != version {
		t.Errorf(bt.BrokenPromise+"the queue has %d messages (error %v), and the topology has version %d; want 1 message and version %d", n, err, front.Version(), version)
	}
}

// partitionedFromLeaders disconnects a broker's gateways from the groups' leaders. The returned function
// reconnects them.
func partitionedFromLeaders(b *broker.Broker, groups ...entry.GroupID) (reach func()) {
	servers := make(map[entry.GroupID]*gateway.Server)
	for _, g := range groups {
		servers[g] = b.Servers().Get(g)
		b.Servers().Delete(g)
		b.Gateways().Get(g).LaneBroken(b.Config().Name)
	}
	return func() {
		for g, server := range servers {
			b.Servers().Put(g, server)
			b.Gateways().Get(g).LaneRestored(b.Config().Name)
		}
	}
}

// Regression: a broker deleted a queue from its group and was partitioned. The queue was still
// registered, so another broker recreated it, and clients filled it. Then the first broker came
// back and unregistered the recreated queue.
func TestLateRemovalKeepsRecreatedQueue(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	_, address := serveFront(t, b)
	c := bt.OpenChannelRaw(t, address)
	c.Declare("made again", bt.DurableQueue)
	c.Declare("gone", bt.DurableQueue)
	m, front := b.Metadata(), frontStore(b.Metadata().ForClients())
	again, gone := m.Queue("/", "made again"), m.Queue("/", "gone")
	reach := partitionedFromLeaders(b, entry.Topology)
	for _, q := range []*topology.Queue{again, gone} {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		_, err := m.Deleter.DeleteQueue(ctx, q, false, false)
		testsupport.ExpectError(t, "DeleteQueue", err, context.DeadlineExceeded)
		cancel()
		if _, _, err := front.QueueCounts(t.Context(), q, groupmsg.Strict); !errors.Is(err, queue.ErrNoQueue) {
			t.Errorf("counting the messages of queue %s returned %v, want ErrNoQueue", q.Name, err)
		}
	}
	_, err := b.Gateways().Get(again.Group).SubmitAndWait(t.Context(), queue.AppendCreate(raftgroup.TakeOps(), again.ID, queue.Settings{}))
	bt.Must(t, err)
	c.Publish("", "made again", "kept")
	wait.For(t, "the recreated queue to have 1 ready message", func() bool { n, _, _ := front.QueueCounts(t.Context(), again, groupmsg.Strict); return n == 1 })
	reach()
	wait.For(t, "the other queue to be unregistered", func() bool { return m.Queue("/", "gone") == nil })
	if m.Queue("/", "made again") == nil {
		t.Error(bt.BrokenPromise + "the recreated queue was deleted with its message")
	}
}

// Regression: each client that reconnected and tried to declare its queue added another pending
// removal to the gateway.
func TestPendingRemovalsDoNotAccumulate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testPendingRemovals)
}

func testPendingRemovals(t *testing.T) {
	b := broker.StartInMemory(t, 1)
	m, front := b.Metadata(), frontStore(b.Metadata().ForClients())
	q, _, err := m.Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "q", Durable: true})
	bt.Must(t, err)
	_, err = b.Gateways().Get(q.Group).Requests.Delete(t.Context(), q.ID, false, false)
	bt.Must(t, err)
	synctest.Wait() // New leaders submit ops of their own. Those end here, and no timer starts more.
	reach := partitionedFromLeaders(b, entry.Topology)
	told, tell := context.WithCancel(t.Context())
	tell()
	for i := range 100 {
		_ = front.UnregisterMissing(told, q)
		_, _ = m.Deleter.DeleteQueue(told, q, false, false)
		_ = front.DeleteOwned(told, fmt.Sprint(i))
	}
	synctest.Wait()
	if submissions, _ := b.Gateways().Get(entry.Topology).Pending(); submissions != 1 {
		t.Errorf("%d submissions are pending, want 1 that retries all removals", submissions)
	}
	reach()
	wait.For(t, "the queue to be unregistered", func() bool { return m.Queue("/", "q") == nil })
}

// Regression: if a broker was partitioned right after it deleted a queue, the queue stayed registered
// for a minute. Publishes to the queue were confirmed and dropped.
func TestLeaderFinishesDeletionStartedByPartitionedBroker(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	q, _, err := b.Metadata().Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "q", Durable: true})
	bt.Must(t, err)
	_, err = b.Gateways().Get(q.Group).Requests.Delete(t.Context(), q.ID, false, false)
	bt.Must(t, err)
	wait.For(t, "the queue to be unregistered", func() bool { return b.Metadata().Queue("/", "q") == nil })
}

// A queue leaves its group before it leaves the topology. A mandatory publish that arrives in
// between is not returned, so an ack would tell its publisher that a queue has the message.
func TestMandatoryPublishToJustDeletedQueueIsNacked(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 4)
	_, address := serveFront(t, b)
	conn, err := amqp091.Dial("amqp://guest:guest@" + address)
	bt.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	bt.Must(t, err)
	bt.Must(t, ch.Confirm(false))
	groups := make(map[entry.GroupID]bool)
	for _, name := range []string{"gone 1", "gone 2", "gone 3", "kept"} {
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		bt.Must(t, err)
		bt.Must(t, ch.QueueBind(name, "", "amq.fanout", false, nil))
		if name == "kept" {
			continue
		}
		bt.Must(t, ch.QueueBind(name, "all gone", "amq.direct", false, nil))
		q := b.Metadata().Queue("/", name)
		groups[q.Group] = true
		_, err = b.Gateways().Get(q.Group).SubmitAndWait(t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
		bt.Must(t, err)
	}
	if len(groups) < 2 {
		t.Fatalf("the deleted queues were in %d groups, want several", len(groups))
	}
	publishes := []struct {
		exchange, key    string
		size             int
		mandatory, acked bool
	}{
		{"", "gone 1", 10, false, true},
		{"", "gone 1", 10, true, false},
		{"", "gone 1", 10, true, false},
		{"", "gone 1", 10, false, true},
		{"", "kept", 10, true, true},
		{"", "gone 1", 140 << 10, true, false},
		{"", "gone 1", 1 << 20, true, false},
		{"", "gone 1", 1 << 20, false, true},
		{"amq.direct", "all gone", 10, true, false},
		{"amq.direct", "all gone", 10, false, true},
		{"amq.fanout", "one is left", 10, true, true},
	}
	var confirms []*amqp091.DeferredConfirmation
	for _, p := range publishes {
		confirm, err := ch.PublishWithDeferredConfirm(p.exchange, p.key, p.mandatory, false, amqp091.Publishing{Body: make([]byte, p.size)})
		bt.Must(t, err)
		confirms = append(confirms, confirm)
	}
	for i, p := range publishes {
		if acked := confirms[i].Wait(); acked != p.acked {
			t.Errorf("publish %d, %+v: acked is %t", i+1, p, acked)
		}
	}
}

func TestCommitFailsIfQueueOfMandatoryPublishWasDeleted(t *testing.T) {
	t.Parallel()
	_, address := serveFront(t, broker.StartInMemory(t, 1))
	conn, err := amqp091.Dial("amqp://guest:guest@" + address)
	bt.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	bt.Must(t, err)
	bt.Must(t, ch.Tx())
	commit := func(mandatory, deleted bool) error {
		_, err := ch.QueueDeclare("q", true, false, false, false, nil)
		bt.Must(t, err)
		bt.Must(t, ch.Publish("", "q", mandatory, false, amqp091.Publishing{}))
		if deleted {
			_, err = ch.QueueDelete("q", false, false, false)
			bt.Must(t, err)
		}
		return ch.TxCommit()
	}
	bt.Must(t, commit(true, false))
	bt.Must(t, commit(false, true))
	if refusal, ok := errors.AsType[*amqp091.Error](commit(true, true)); !ok || refusal.Code != amqp091.PreconditionFailed {
		t.Errorf("the commit returned %v, want 406", refusal)
	}
}
