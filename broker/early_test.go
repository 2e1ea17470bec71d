package broker_test

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// earlyOps counts the ops in the entries that may be applied before their fsync.
type earlyOps struct {
	mu    sync.Mutex
	kinds map[queue.Kind]int
}

type earlyOpsLog struct {
	replicate.EarlyLog
	ops *earlyOps
}

func (e *earlyOps) wrap(l replicate.EarlyLog) replicate.Log { return earlyOpsLog{l, e} }

// take returns the counts since its last call.
func (e *earlyOps) take() (kinds map[queue.Kind]int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	kinds, e.kinds = e.kinds, make(map[queue.Kind]int)
	return kinds
}

func (l earlyOpsLog) AppendEarly(g entry.GroupID, entries []entry.Entry, state *entry.HardState, done func(error)) {
	l.ops.mu.Lock()
	for _, e := range entries {
		var b queue.Batch
		for err := b.Open(e.Payload); err == nil && b.NextSubmission(); {
			for op := new(queue.Op); b.NextOp(op); {
				l.ops.kinds[op.Kind]++
			}
		}
	}
	l.ops.mu.Unlock()
	l.EarlyLog.AppendEarly(g, entries, state, done)
}

// publishRequeueAndAck sends three messages through a queue, one step after the other. prepare may
// change each message, and commit follows each step.
func publishRequeueAndAck(c bt.Client, exchange, name string, prepare func(*amqp091.Publishing, int64), commit func()) {
	for i, size := range []int{10, 10, 300_000} { // The last body arrives in pieces.
		p := amqp091.Publishing{Body: make([]byte, size), Headers: amqp091.Table{"x-deduplication-header": fmt.Sprint(name, i)}}
		prepare(&p, int64(i+1))
		c.Send(exchange, name, p)
		commit()
		c.Messages(name) // Otherwise the ops that basic.get needs might share the publish's entry.
		for _, requeue := range []bool{true, false} {
			d, found, err := c.Get(name, false)
			if err != nil || !found {
				c.T.Fatalf("basic.get found %v, with the error %v; want a message", found, err)
			}
			bt.Must(c.T, d.Reject(requeue))
			commit()
		}
		c.ExpectEmpty(name)
	}
}

func TestOnlyAPromiseWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	ops := &earlyOps{kinds: make(map[queue.Kind]int)}
	config := broker.Config{Name: "b1", Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Groups: 1}
	b, err := broker.Tuning{WrapLog: ops.wrap}.Start(t.Context(), config)
	bt.Must(t, err)
	t.Cleanup(func() { bt.StopBroker(t, b) })
	for _, test := range []struct {
		name                   string
		arguments              amqp091.Table
		publishes, settlements bool // whether they are early
	}{
		{name: "classic", publishes: true, settlements: true},
		{name: "confirms", settlements: true},
		{name: "producer", settlements: true},
		{name: "deduplicating exchange", settlements: true},
		{name: "also to a quorum queue", settlements: true},
		{name: "transaction"},
		{name: "quorum", arguments: amqp091.Table{"x-queue-type": "quorum"}},
		{name: "deduplicating queue", arguments: amqp091.Table{"x-message-deduplication": true}},
		{name: "consumer of identities"},
		{name: "after that consumer", publishes: true, settlements: true},
	} {
		c := bt.NewClient(t, b)
		// Without a limit, nothing waits for a requeue, so it would follow the previous entry, as an ack does.
		arguments := amqp091.Table{"x-max-length": 100}
		maps.Copy(arguments, test.arguments)
		c.Declare(test.name, arguments)
		exchange, prepare, commit := "", func(*amqp091.Publishing, int64) {}, func() {}
		switch test.name {
		case "confirms":
			bt.Must(t, c.Confirm(false))
		case "producer":
			prepare = func(p *amqp091.Publishing, n int64) {
				p.Headers = amqp091.Table{"x-producer": "p", "x-producer-sequence": n}
			}
		case "deduplicating exchange":
			exchange = "once"
			bt.Must(t, c.ExchangeDeclare(exchange, "x-message-deduplication", true, false, false, false, amqp091.Table{"x-cache-size": 9}))
			c.Bind(test.name, test.name, exchange)
		case "also to a quorum queue":
			exchange = "amq.fanout"
			c.Declare("other", amqp091.Table{"x-queue-type": "quorum"})
			c.Bind("other", "", exchange)
			c.Bind(test.name, "", exchange)
		case "transaction":
			bt.Must(t, c.Tx())
			commit = func() { bt.Must(t, c.TxCommit()) }
		case "consumer of identities":
			_, err := c.Consume("classic", "", false, false, false, false, amqp091.Table{entry.IdentityKey: true})
			bt.Must(t, err)
		}
		publishRequeueAndAck(c, exchange, test.name, prepare, commit)
		bt.ValueOf[int](t)(c.QueuePurge(test.name, false))
		bt.Must(t, c.Close())
		want := make(map[queue.Kind]int)
		if test.publishes {
			want[queue.Enqueue] = 3
		}
		if test.settlements {
			want[queue.Requeue] = 3
		}
		got := ops.take()
		if test.settlements {
			delete(got, queue.Settle) // An ack is early only if a request already waits when the ack is proposed.
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: the early ops are %v, want %v", test.name, got, want)
		}
	}
}

// Message ids repeat after a power failure, so no gateway of another broker may have seen them.
func TestAClusterWithOneCopyWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	ops := &earlyOps{kinds: make(map[queue.Kind]int)}
	c := bt.NewCluster(t, 3, func(c *broker.Config) { c.Copies = 1 })
	c.Launch = func(ctx context.Context, config broker.Config) (*broker.Broker, error) {
		return broker.Tuning{WrapLog: ops.wrap}.Start(ctx, config)
	}
	c.SetUp()
	for name, b := range c.Brokers {
		client := bt.NewClient(t, b)
		client.Declare(name, nil)
		publishRequeueAndAck(client, "", name, func(*amqp091.Publishing, int64) {}, func() {})
	}
	if got := ops.take(); len(got) > 0 {
		t.Errorf("the early ops are %v, want none", got)
	}
}
