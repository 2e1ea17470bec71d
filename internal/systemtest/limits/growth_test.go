package limits

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// growth is a broker with 512 MiB, and a channel to it that never publishes.
type growth struct {
	*broker
	*amqp091.Channel
	t *testing.T
	// times multiplies the input. Once is enough to kill or block a broker that lacks the bound.
	times int
	// delays is set if the run publishes delayed messages, which a queue's publish total omits.
	delays bool
}

// TestGrowth grows state that outlives its publishes. Each run must end with a wait or a refusal: the
// broker stays up, and its alarm ends.
func TestGrowth(t *testing.T) {
	systemtest.Suite(t)
	for _, run := range []struct {
		name string
		play func(growth)
	}{
		{"deduplication keys", growth.keys},
		{"paused keys", growth.pausedKeys},
		{"copies of a history", growth.histories},
		{"consumers", growth.consumers},
		{"delayed messages in memory", func(g growth) { g.delayed(1114, false) }},
		{"delayed messages on disk", func(g growth) { g.delayed(2000, true) }},
	} {
		t.Run(run.name, func(t *testing.T) {
			b := start(t, systemtest.Binary(t), 512<<20, "--memory-high-watermark", "205MiB")
			connection, channel, err := b.channel()
			testsupport.Must(t, err)
			defer connection.Close()
			g := growth{b, channel, t, size(10, 1), false}
			g.declare("afterwards", true, nil)
			run.play(g)
			ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
			defer cancel()
			if err := publishOne(ctx, channel, "", "afterwards", nil); err != nil {
				t.Errorf("a publish after the run returned %v, want a confirm", err)
			}
			t.Logf("%d alarms; %d MiB resident at most", b.lines("alarm: publishers are blocked"), resident(b.PID(), "VmHWM:")>>20)
		})
	}
}

func (g growth) declare(name string, durable bool, arguments amqp091.Table) {
	g.t.Helper()
	_, err := g.QueueDeclare(name, durable, false, false, false, arguments)
	testsupport.Must(g.t, err)
}

func (g growth) queue(name string) (q apitypes.Queue) {
	g.t.Helper()
	testsupport.Must(g.t, g.api().Get(g.t.Context(), "/api/queues/%2F/"+name, &q))
	return q
}

// flood publishes n messages without confirms, until the named queue has received them. It calls the
// optional remedy whenever the queue gets nothing for a second. It fails if that lasts for a minute.
func (g growth) flood(exchange, queue string, n int, message func(i int) (wire.Table, []byte), remedy func()) {
	g.t.Helper()
	c, err := raw(g.broker, 1)
	testsupport.Must(g.t, err)
	defer c.Close()
	go func() {
		w := bufio.NewWriterSize(c, 64<<10)
		for i := 0; i < n; i++ {
			headers, body := message(i)
			frames := wire.AppendPublish(w.AvailableBuffer(), 1, []byte(exchange), []byte(queue), false)
			if _, err := w.Write(wire.AppendContent(frames, 1, 131072, (&wire.Properties{Headers: headers}).Append(nil), body)); err != nil {
				return // The queue's count reports the failure.
			}
		}
		_ = w.Flush()
	}()
	for got := uint64(0); got < uint64(n); {
		began := time.Now()
		wait.For(g.t, fmt.Sprintf("the queue to get more than %d of %d messages", got, n), func() bool {
			pause(g.t, 100*time.Millisecond)
			if remedy != nil && time.Since(began) > time.Second {
				remedy()
			}
			q, before := g.queue(queue), got
			got = max(got, q.Stats().Publish.Total)
			if g.delays {
				got = max(got, q.Stats().Publish.Total+q.Delayed)
			}
			return got > before
		})
	}
}

// keys fills the windows of 100 short queues. The alarm stops the publishes until the keys expire.
func (g growth) keys() {
	testsupport.Must(g.t, g.ExchangeDeclare("once", "x-message-deduplication", true, false, false, false, amqp091.Table{"x-cache-ttl": 6000}))
	for i := range 100 {
		g.declare(fmt.Sprint("short", i), true, amqp091.Table{"x-max-length": 1})
		testsupport.Must(g.t, g.QueueBind(fmt.Sprint("short", i), "", "once", false, nil))
	}
	g.flood("once", "short0", g.times*28_500, func(i int) (wire.Table, []byte) { return wire.Table{"x-deduplication-header": int64(i)}, nil }, nil)
	wait.For(g.t, "the expired keys to be freed", func() bool { return g.queue("short0").Memory < 64<<10 })
}

// pausedKeys nacks messages with distinct order keys, each of which then pauses for an hour. The queue
// holds back the rest. If these raise the alarm, a purge ends it.
func (g growth) pausedKeys() {
	g.declare("jobs", true, amqp091.Table{"x-group-header": "key", "x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000})
	connection, consumer, err := g.channel()
	testsupport.Must(g.t, err)
	defer connection.Close()
	testsupport.Must(g.t, consumer.Qos(1000, 0, false))
	deliveries, err := consumer.Consume("jobs", "", false, false, false, false, nil)
	testsupport.Must(g.t, err)
	go func() {
		for d := range deliveries {
			_ = d.Nack(false, true) // A closed channel ends the loop.
		}
	}()
	purges := 0
	g.flood("", "jobs", g.times*1_300_000, func(i int) (wire.Table, []byte) { return wire.Table{"key": int64(i)}, nil }, func() {
		if alarms := g.lines("alarm: publishers are blocked"); alarms > purges {
			_, err := g.QueuePurge("jobs", false)
			testsupport.Must(g.t, err)
			purges = alarms
		}
	})
	wait.For(g.t, "the queue to hold back messages", func() bool { return g.lines("a queue holds back messages") > 0 })
	q := g.queue("jobs")
	g.t.Logf("%d paused, %d ready, %d purges", q.Delayed, q.Ready, purges)
	if purges == 0 && q.Delayed+q.Ready+q.Unacked != uint64(g.times*1_300_000) {
		g.t.Errorf("BROKEN PROMISE: the queue has %+v, want all messages", q)
	}
	_, err = g.QueuePurge("jobs", false)
	testsupport.Must(g.t, err)
}

// histories binds in-memory queues to a history of 100 MB, all at once. Each bind must copy the whole
// history, or be refused. The alarm ends when the subscribers leave.
func (g growth) histories() {
	const length = 1000
	testsupport.Must(g.t, g.ExchangeDeclare("news", "x-recent-history", true, false, false, false, amqp091.Table{"x-recent-history-length": length}))
	g.declare("first", true, amqp091.Table{"x-max-length": 1})
	testsupport.Must(g.t, g.QueueBind("first", "", "news", false, nil))
	body := make([]byte, 100_000)
	g.flood("news", "first", length, func(int) (wire.Table, []byte) { return nil, body }, nil)
	subscribers := make([]*amqp091.Channel, g.times*8)
	for i := range subscribers {
		connection, channel, err := g.channel()
		testsupport.Must(g.t, err)
		defer connection.Close()
		_, err = channel.QueueDeclare(fmt.Sprint("subscriber", i), false, false, true, false, nil)
		testsupport.Must(g.t, err)
		subscribers[i] = channel
	}
	var refused atomic.Int64
	testsupport.Must(g.t, inParallel(len(subscribers), func(i int) error {
		name := fmt.Sprint("subscriber", i)
		err := subscribers[i].QueueBind(name, "", "news", false, nil)
		if refusal, is := errors.AsType[*amqp091.Error](err); is && refusal.Code == amqp091.PreconditionFailed && strings.Contains(refusal.Reason, "memory") {
			refused.Add(1)
			return nil
		} else if err != nil {
			return err
		}
		if q, err := subscribers[i].QueueDeclarePassive(name, false, false, true, false, nil); err != nil || q.Messages != length {
			return errors.Join(fmt.Errorf("BROKEN PROMISE: a bind copied %d messages, want %d", q.Messages, length), err)
		}
		return nil
	}))
	g.t.Logf("%d of %d binds were refused", refused.Load(), len(subscribers))
	if refused.Load() == 0 {
		g.t.Error("no bind was refused, want refusals once the memory is full")
	}
}

// consumers adds consumers over many connections, until the broker refuses one.
func (g growth) consumers() {
	var frames []byte
	for i := range 60_000 {
		frames = wire.AppendMethod(frames, 1, &wire.BasicConsume{Queue: "afterwards", ConsumerTag: fmt.Sprint(i), NoWait: true})
	}
	var last *rawConnection
	for range g.times * 16 {
		c, err := raw(g.broker, 1)
		testsupport.Must(g.t, err)
		defer c.Close()
		_, _ = c.Write(frames) // A refusal ends the write.
		last = c
	}
	wait.Until(g.t, "a refusal", func() error { return last.wasRefused(g.t.Context()) })
}

// delayed publishes one tiny delayed message for every 200 messages of 1 kB, which the queue drops. The
// delayed messages must not keep their neighbours in memory or on disk.
func (g growth) delayed(n int, durable bool) {
	g.delays = true
	g.declare("mixed", durable, amqp091.Table{"x-max-length": 1})
	later, body := wire.Table{"x-delay": int32(3_600_000)}, make([]byte, 1000)
	g.flood("", "mixed", g.times*n*201, func(i int) (wire.Table, []byte) {
		if i%201 == 0 {
			return later, nil
		}
		return nil, body
	}, nil)
	if got := g.queue("mixed").Delayed; got != uint64(g.times*n) {
		g.t.Errorf("BROKEN PROMISE: the queue has %d delayed messages, want %d", got, g.times*n)
	}
	// The log needs the entries since its last checkpoint, and what docs/reference/limits.md allows for each message.
	// Compaction allows twice that plus 80 MiB. The reserves and the open segment add three segments.
	live := 48<<20 + int64(g.times*n)*(8<<10)
	limit := 2*live + (80+3*8)<<20
	wait.Until(g.t, "the log to shrink", func() error {
		var bytes int64
		err := filepath.Walk(g.Config.Dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				bytes += info.Size()
			}
			return err
		})
		if err == nil && bytes > limit {
			return fmt.Errorf("the data take %d MiB, want at most %d", bytes>>20, limit>>20)
		}
		return err
	})
}
