//go:build unix

package client_test

import (
	"context"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// benchWindow is the limit of unconfirmed messages. benchSize is a message's size in bytes.
const (
	benchWindow = 500
	benchSize   = 1024
)

// BenchmarkPublish compares the SDK's producer with plain amqp091-go, using one goroutine and a
// window of unconfirmed messages. The broker does nothing but confirm. The case "bare" publishes
// only a body. The case "bare with headers" adds the id and the two headers that make the SDK's
// messages idempotent. To see the SDK's own overhead, compare "async not idempotent" with
// "bare with id", and "async idempotent" with "bare with headers".
func BenchmarkPublish(b *testing.B) {
	body := make([]byte, benchSize)
	id := "p-ABTJVXGG4JHXAHGWYN3EOXDQ56-1000000"
	bare := func(publishing func(n int64) amqp091.Publishing) func(b *testing.B) {
		return func(b *testing.B) { benchBare(b, publishing) }
	}
	b.Run("bare", bare(func(int64) amqp091.Publishing {
		return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body}
	}))
	b.Run("bare with id", bare(func(int64) amqp091.Publishing {
		return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body, MessageId: id}
	}))
	b.Run("bare with headers", bare(func() func(int64) amqp091.Publishing {
		headers := amqp091.Table{"x-producer": id}
		return func(n int64) amqp091.Publishing {
			headers["x-producer-sequence"] = n
			return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body, MessageId: id, Headers: headers}
		}
	}()))
	b.Run("async not idempotent", func(b *testing.B) {
		benchAsync(b, client.ProducerConfig{Window: benchWindow, NotIdempotent: true}, client.Message{RoutingKey: "q", Body: body, MessageID: id})
	})
	b.Run("async idempotent", func(b *testing.B) {
		benchAsync(b, client.ProducerConfig{Window: benchWindow}, client.Message{RoutingKey: "q", Body: body})
	})
	b.Run("sync idempotent", func(b *testing.B) {
		benchSync(b, client.Message{RoutingKey: "q", Body: body})
	})
}

// benchBare publishes with plain amqp091-go. It limits the unconfirmed messages, and waits for
// their confirms in order.
func benchBare(b *testing.B, publishing func(int64) amqp091.Publishing) {
	round, end := bareRounds(b, publishing)
	defer end()
	b.ReportAllocs()
	b.ResetTimer()
	round(b.N)
}

func benchAsync(b *testing.B, config client.ProducerConfig, m client.Message) {
	round := sdkRounds(b, config, m)
	b.ReportAllocs()
	b.ResetTimer()
	round(b.N)
}

// benchSync publishes from many goroutines, each waiting for its confirm.
func benchSync(b *testing.B, m client.Message) {
	p := producer(b, dial(b, startNull(b), client.Config{}), client.ProducerConfig{Window: benchWindow})
	b.SetParallelism(64)
	b.ReportAllocs()
	b.RunParallel(func(loop *testing.PB) {
		for loop.Next() {
			if err := p.Publish(context.Background(), m); err != nil {
				b.Error(err)
			}
		}
	})
}

// overheadRound is how many messages each library publishes in one round of BenchmarkOverhead.
const overheadRound = 20_000

// BenchmarkOverhead publishes the same messages with amqp091-go and with the SDK in alternating
// rounds, so that background load affects both alike. It reports the SDK's wall and CPU time
// relative to amqp091-go, and the SDK's extra allocations per message. The times are the medians of
// all rounds, and include the time that the broker uses. In a case named "A over B", A is the SDK's
// setting, and B is the content that amqp091-go publishes for comparison.
func BenchmarkOverhead(b *testing.B) {
	body := make([]byte, benchSize)
	id := "p-ABTJVXGG4JHXAHGWYN3EOXDQ56-1000000"
	plain := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body}
	withID := plain
	withID.MessageId = id
	headers := amqp091.Table{"x-producer": id}
	withHeaders := withID
	withHeaders.Headers = headers
	always := func(p amqp091.Publishing) func(int64) amqp091.Publishing {
		return func(int64) amqp091.Publishing { return p }
	}
	numbered := func(n int64) amqp091.Publishing {
		headers["x-producer-sequence"] = n
		return withHeaders
	}
	notIdempotent := client.ProducerConfig{Window: benchWindow, NotIdempotent: true}
	idempotent := client.ProducerConfig{Window: benchWindow}
	for _, test := range []struct {
		name   string
		bare   func(int64) amqp091.Publishing
		config client.ProducerConfig
	}{
		{"not idempotent over a body alone", always(plain), notIdempotent},
		{"not idempotent over an id", always(withID), notIdempotent},
		{"idempotent over id and headers", numbered, idempotent},
		{"idempotent over a body alone", always(plain), idempotent},
	} {
		b.Run(test.name, func(b *testing.B) {
			bare, end := bareRounds(b, test.bare)
			defer end()
			sdk := sdkRounds(b, test.config, client.Message{RoutingKey: "q", Body: body})
			bare(overheadRound)
			sdk(overheadRound)
			var times, cpus []float64
			var more int64
			for b.Loop() {
				first := measured(bare)
				second := measured(sdk)
				times = append(times, float64(second.took)/float64(first.took))
				cpus = append(cpus, float64(second.cpu)/float64(first.cpu))
				more += second.allocations - first.allocations
			}
			slices.Sort(times)
			slices.Sort(cpus)
			b.ReportMetric(0, "ns/op") // The time per round is meaningless.
			b.ReportMetric(times[len(times)/2], "x-time")
			b.ReportMetric(cpus[len(cpus)/2], "x-cpu")
			b.ReportMetric(float64(more)/float64(len(times)*overheadRound), "allocs-more/msg")
		})
	}
}

// spent is the cost of one round.
type spent struct {
	took, cpu   time.Duration
	allocations int64
}

// measured runs the garbage collector, then runs a round and returns the round's cost.
func measured(round func(int)) (s spent) {
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpu, begun := processorTime(), time.Now()
	round(overheadRound)
	s.took, s.cpu = time.Since(begun), processorTime()-cpu
	runtime.ReadMemStats(&after)
	s.allocations = int64(after.Mallocs - before.Mallocs)
	return s
}

// processorTime returns the CPU time that the process has used so far.
func processorTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// bareRounds returns a function that publishes n messages as benchBare does, and
// waits for all confirms.
func bareRounds(b *testing.B, publishing func(int64) amqp091.Publishing) (round func(n int), end func()) {
	conn, err := amqp091.Dial(startNull(b))
	if err != nil {
		b.Fatal(err)
	}
	ch, err := conn.Channel()
	if err != nil {
		b.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		b.Fatal(err)
	}
	total := int64(0)
	return func(n int) {
		pending, wait := inOrder(b)
		for range n {
			total++
			confirmation, err := ch.PublishWithDeferredConfirm("", "q", true, false, publishing(total))
			if err != nil {
				b.Fatal(err)
			}
			pending <- confirmation
		}
		wait()
	}, func() { conn.Close() }
}

// inOrder waits for confirms in order. The returned channel's capacity acts as the window.
func inOrder(b *testing.B) (pending chan<- *amqp091.DeferredConfirmation, wait func()) {
	window := make(chan *amqp091.DeferredConfirmation, benchWindow)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for confirmation := range window {
			if !confirmation.Wait() {
				b.Error("a publish was nacked, want a confirm")
			}
		}
	}()
	return window, func() {
		close(window)
		<-done
	}
}

// sdkRounds returns a function that publishes n messages with the SDK, and waits
// for all confirms.
func sdkRounds(b *testing.B, config client.ProducerConfig, m client.Message) (round func(n int)) {
	p := producer(b, dial(b, startNull(b), client.Config{}), config)
	ctx := context.Background()
	return func(n int) {
		for range n {
			if _, err := p.PublishAsync(ctx, m); err != nil {
				b.Fatal(err)
			}
		}
		if err := p.Flush(ctx); err != nil {
			b.Fatal(err)
		}
	}
}

// startNull starts a broker that only confirms publishes, in batches, so that it uses as little CPU
// as possible.
func startNull(b *testing.B) (url string) {
	f := startFake(b, nil)
	f.serve = func(c *fakeConn) error { return c.serveNull() }
	return f.url()
}

// serveNull behaves like fakeConn.play until the first publish. From then on it only counts and
// confirms publishes.
func (c *fakeConn) serveNull() error {
	reader := amqp.NewReader(c.socket, 131072)
	if err := reader.ProtocolHeader(); err != nil {
		return err
	}
	c.start()
	var published, confirmed uint64
	for {
		frame, err := reader.Next()
		if err != nil {
			return err
		}
		if frame.Type == amqp.FrameMethod {
			if id, _, _ := amqp.CutMethod(frame.Payload); id == amqp.IDBasicPublish {
				published++
			} else if err := c.method(frame); err != nil {
				return err
			}
		}
		if published > confirmed && frame.Type == amqp.FrameBody && !reader.Buffered() {
			confirmed = published
			c.write(amqp.AppendAck(nil, frame.Channel, confirmed, true))
		}
	}
}
