package broker_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/queue"
)

// bodies returns the bodies of a queue's ready messages, in order.
func bodies(c bt.Client, queue string) (found []string) {
	c.T.Helper()
	left := c.Messages(queue)
	for deliveries := c.Subscribe(queue); left > 0; left-- {
		found = append(found, string(bt.Next(c.T, deliveries).Body))
	}
	return found
}

// A broker that stops while it dead-letters loses and doubles nothing. Each message is either in the
// source or in the target queue, even after a stop without a grace period.
func TestBehaviour23StopDuringDeadLetteringLosesNothing(t *testing.T) {
	t.Parallel()
	for _, grace := range []time.Duration{0, 10 * time.Second} {
		t.Run(grace.String(), func(t *testing.T) {
			data := t.TempDir()
			b := bt.StartIn(t, data)
			c := bt.NewClient(t, b)
			c.DeclareExchange("dlx", "fanout")
			c.Declare("work", amqp091.Table{"x-dead-letter-exchange": "dlx"})
			for i := range 3 {
				c.Declare(fmt.Sprint("dead", i), nil)
				c.Bind(fmt.Sprint("dead", i), "", "dlx")
			}
			const n = 2000
			for i := range n {
				c.Send("", "work", amqp091.Publishing{Body: strconv.AppendInt(nil, int64(i), 10)})
			}
			work := c.Subscribe("work")
			var last amqp091.Delivery
			for range n {
				last = bt.Next(t, work)
			}
			bt.Must(t, last.Nack(true, false))
			bt.Must(t, c.Qos(1, 0, false)) // The reply to basic.qos shows that the broker has read the nack.
			ctx, cancel := context.WithTimeout(context.Background(), grace)
			defer cancel()
			if err := b.Stop(ctx); err != nil && grace > 0 {
				t.Fatal(err)
			}

			b = bt.StartIn(t, data)
			c = bt.NewClient(t, b)
			b.Groups().Get(b.Metadata().Queue("/", "work").Group).Deaths.AwaitDeadLetters(t.Context()) // The restarted broker resumes dead-lettering.
			left := bodies(c, "work")
			if grace > 0 && len(left) > 0 {
				t.Errorf(bt.BrokenPromise+"%d messages are back in the source queue, want 0", len(left))
			}
			for i := range 3 {
				dead := fmt.Sprint("dead", i)
				bt.ExpectMessages(t, dead+", followed by work,", append(bodies(c, dead), left...), bt.Numbers(n))
			}
		})
	}
}

// expiries returns the expiry times of a queue's messages.
func expiries(t *testing.T, b *broker.Broker, name string) []int64 {
	t.Helper()
	q := b.Metadata().Queue("/", name)
	g := b.Groups().Get(q.Group)
	times, err := raftgroup.Ask(t.Context(), g.Loop(), func() (times []int64) {
		g.State().Each(q.ID, 0, func(m queue.Message) bool {
			at, _ := g.State().Expiry(q.ID, m.ID)
			times = append(times, at)
			return true
		})
		return times
	})
	bt.Must(t, err)
	return times
}

func TestExpiryOutlivesARestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	c := bt.NewClient(t, b)
	c.Declare("ttl", amqp091.Table{"x-message-ttl": int32(60000)})
	c.Declare("soon", nil)
	before := time.Now()
	c.PublishConfirmed("ttl", amqp091.Publishing{}, bt.Expiring("", "30000"), amqp091.Publishing{})
	c.PublishConfirmed("soon", bt.Expiring("", "2500"), bt.Expiring("", "3600000"))
	ttl, soon := expiries(t, b, "ttl"), expiries(t, b, "soon")
	for i, want := range []time.Duration{time.Minute, 30 * time.Second, time.Minute} {
		if at := time.Unix(0, ttl[i]); at.Before(before.Add(want)) || at.After(time.Now().Add(want)) {
			t.Errorf("message %d expires %v after it was published, want %v", i, at.Sub(before), want)
		}
	}
	bt.StopBroker(t, b)

	b = bt.StartIn(t, data)
	if again := expiries(t, b, "ttl"); !slices.Equal(again, ttl) {
		t.Errorf("after the restart the messages expire at %v, want %v", again, ttl)
	}
	wait.For(t, "the first message to expire", func() bool { return bt.Queue(t, b, "soon").Messages == 1 })
	if time.Now().UnixNano() < soon[0] {
		t.Error("the message expired too early")
	}
	if again := expiries(t, b, "soon"); again[0] != soon[1] {
		t.Errorf("the second message expires at %v, want %v", again[0], soon[1])
	}
}

// After a crash, the data consists of a checkpoint and the later log entries. After a clean stop, the
// checkpoint alone is complete. The test restarts from both.
func TestProducersAreRememberedOverARestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b, err := broker.Start(t.Context(), broker.Config{Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "-"})
	bt.Must(t, err)
	p := bt.NewProducer(t, b.AMQPAddr().String(), "p")
	p.Declare("q", nil)
	p.PublishSequences("q", 1, 2, 4)
	g := b.Groups().Get(bt.FirstGroup)
	g.Loop().Call(g.Checkpoints().Request)
	g.Loop().Wake()
	wait.For(t, "a checkpoint", func() bool { return b.Log().Floor(bt.FirstGroup).Index > 0 })
	p.PublishSequences("q", 5)
	crashed := bt.CrashCopy(t, data)
	bt.StopBroker(t, b)
	for _, left := range []string{data, crashed} {
		p = bt.NewProducer(t, bt.StartIn(t, left).AMQPAddr().String(), "p")
		p.PublishSequences("q", 1, 2, 3, 4, 5, 6)
		p.ExpectSequences("q", 1, 2, 4, 5, 3, 6)
	}
}

// A checkpoint ends at a fixed entry. Later entries may be applied before the checkpoint is written.
// The checkpoint must not include those entries, or a restart would apply them twice.
func TestTopologySnapshotExcludesLaterEntries(t *testing.T) {
	t.Parallel()
	b := broker.StartInMemory(t, 1)
	var before uint64
	var write func() *bytes.Buffer
	taken := make(chan struct{})
	b.Metadata().Loop().Call(func() {
		b.Metadata().View(func(s *topology.State) { before = s.Applied() })
		snapshot := b.Metadata().Checkpoints().State().Snapshot()
		write = func() *bytes.Buffer {
			var w bytes.Buffer
			if err := snapshot(&w); err != nil {
				t.Error(err)
			}
			return &w
		}
		close(taken)
	})
	<-taken
	_, err := b.Metadata().Change(t.Context(), topology.AppendPutVhost(raftgroup.TakeOps(), topology.Vhost{Name: "later"}))
	bt.Must(t, err)
	state, err := topology.Restore(write())
	bt.Must(t, err)
	if _, there := state.Vhost("later"); there || state.Applied() != before {
		t.Errorf("the checkpoint is at index %d, want %d; it has the later vhost: %v, want false", state.Applied(), before, there)
	}
}

// Topology entries must be freed, or the log would keep every declare and delete for ever.
func TestLogFreesTopologyEntriesBelowCheckpoint(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := bt.StartIn(t, data)
	for i := range 20 {
		name := fmt.Sprint("temporary", i)
		ops := topology.AppendPutVhost(raftgroup.TakeOps(), topology.Vhost{Name: name})
		_, err := b.Metadata().Change(t.Context(), topology.AppendDeleteVhost(ops, name))
		bt.Must(t, err)
	}
	freed := func() bool {
		floor, live := b.Log().Floor(entry.Topology), 0
		b.Log().LiveEntries(entry.Topology, 0, floor.Index, func(uint64) bool {
			live++
			return true
		})
		return floor.Index > 20 && live == 0
	}
	b.CheckpointNow()
	wait.For(t, "the entries below the checkpoint to be freed", freed)
	bt.Must(t, b.Stop(t.Context()))
	// A restart brings back the freed entries that were not compacted yet, so they must be freed again.
	b = bt.StartIn(t, data)
	wait.For(t, "the entries to be freed again after the restart", freed)
}
