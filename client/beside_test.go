package client_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/host/cputime"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	besideFor    = flag.Duration("beside", 0, "measure the SDK beside other libraries, and publish this long in each round")
	besideRounds = flag.Int("beside-rounds", 3, "how often to measure each library")
	besideCase   = flag.String("beside-case", "", "measure only the cases whose names contain this text")
)

// library uses one client library as its manual says, on one durable queue. It confirms and acks each message.
type library struct {
	name string
	// publish publishes while more returns true, with at most "window" messages unconfirmed.
	publish func(body []byte, window int, more func() bool)
	// consume consumes n messages. Unless it takes one at a time, it has the library's default prefetch.
	consume func(n int, oneAtATime bool)
}

// TestMeasureBeside prints what a message costs in each library. The brokers are other processes, so the CPU time, the
// allocations and the system calls are the library's own.
func TestMeasureBeside(t *testing.T) {
	if *besideFor == 0 {
		t.Skip("run make measure NAME=sdk")
	}
	binary := os.Getenv("MIRRORMQ")
	serve := func(program launch.Program) string {
		b, err := launch.Start(deadline(t), program, launch.Config{Dir: t.TempDir()})
		testsupport.Must(t, err)
		t.Cleanup(b.Kill)
		return b.URL()
	}
	ours := serve(launch.MirrorMQ{Binary: binary})
	libraries := []library{
		sdkLibrary(t, ours), amqp091Library(t, ours),
		natsLibrary(t, "nats.go, fsync", serve(launch.JetStream{Binary: binary, SyncAlways: true})),
		natsLibrary(t, "nats.go, no fsync", serve(launch.JetStream{Binary: binary})),
	}
	fmt.Println("| case | library | messages/s | µs of CPU | allocations | KiB allocated | reads | writes |")
	fmt.Println("| --- | --- | --- | --- | --- | --- | --- | --- |")
	for _, l := range []load{
		{"100 B, one at a time", 100, 1, 3000}, {"100 B, flat out", 100, 1000, 100_000},
		{"256 KiB, one at a time", 256 << 10, 1, 400},
		{"256 KiB, flat out", 256 << 10, 64, 200}, // With 400, the consumer of nats.go can stall for good.
	} {
		if strings.Contains(l.name, *besideCase) {
			l.measure(libraries)
		}
	}
}

// load is a case of TestMeasureBeside. A round publishes at most "most" messages, and then consumes them.
type load struct {
	name               string
	size, window, most int
}

func (l load) measure(libraries []library) {
	body := make([]byte, l.size)
	rand.Read(body)
	published, consumed := make([][]cost, len(libraries)), make([][]cost, len(libraries))
	for range *besideRounds {
		for i, library := range libraries {
			n := 0
			published[i] = append(published[i], costOf(&n, func() {
				end := time.Now().Add(*besideFor)
				library.publish(body, l.window, func() bool {
					if n > 0 && (n == l.most || time.Now().After(end)) {
						return false
					}
					n++
					return true
				})
			}))
			consumed[i] = append(consumed[i], costOf(&n, func() { library.consume(n, l.window == 1) }))
		}
	}
	printCosts("publish "+l.name, libraries, published)
	printCosts("consume "+l.name, libraries, consumed)
}

// cost holds the messages per second, and then what one message costs: the columns of TestMeasureBeside.
type cost [6]float64

// costOf runs a round, after which *n is its number of messages.
func costOf(n *int, round func()) (c cost) {
	runtime.GC()
	before, begun := usage(), time.Now()
	round()
	took, after := time.Since(begun), usage()
	for i := range c {
		c[i] = (after[i] - before[i]) / float64(*n)
	}
	c[0] = float64(*n) / took.Seconds()
	return c
}

// usage returns this process's totals. The system calls are 0 unless it runs on Linux.
func usage() cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var reads, writes float64
	counts, _ := os.ReadFile("/proc/self/io")
	if _, calls, found := bytes.Cut(counts, []byte("syscr:")); found {
		_, _ = fmt.Sscanf(string(calls), "%g\nsyscw: %g", &reads, &writes)
	}
	return cost{0, float64(cputime.Used().Microseconds()), float64(memory.Mallocs), float64(memory.TotalAlloc) / 1024, reads, writes}
}

// printCosts prints each library's round with the median rate.
func printCosts(name string, libraries []library, rounds [][]cost) {
	for i, l := range libraries {
		slices.SortFunc(rounds[i], func(a, b cost) int { return cmp.Compare(a[0], b[0]) })
		c := rounds[i][len(rounds[i])/2]
		fmt.Printf("| %s | %s | %.0f | %.1f | %.1f | %.1f | %.2f | %.2f |\n", name, l.name, c[0], c[1], c[2], c[3], c[4], c[5])
	}
}

func sdkLibrary(t *testing.T, url string) library {
	c := dial(t, url, client.Config{})
	declare(t, c, client.Queue{Name: "sdk"})
	p := producer(t, c, client.ProducerConfig{}) // Its default window has 1000 messages, or 16 MiB.
	publish := func(body []byte, window int, more func() bool) {
		m, before, sent := client.Message{RoutingKey: "sdk", Body: body}, c.Stats().Confirmed, uint64(0)
		for ; more(); sent++ {
			if window == 1 {
				testsupport.Must(t, p.Publish(t.Context(), m))
			} else if _, err := p.PublishAsync(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil || c.Stats().Confirmed != before+sent {
			t.Fatalf("%d messages are confirmed (error %v), want %d", c.Stats().Confirmed-before, err, sent)
		}
	}
	consume := func(n int, oneAtATime bool) {
		ctx, cancel := context.WithCancel(deadline(t))
		defer cancel()
		var config client.ConsumerConfig
		if oneAtATime {
			config.Prefetch = 1
		}
		err := c.Consume(ctx, "sdk", config, func(context.Context, *client.Delivery) error {
			n--
			if n == 0 {
				cancel()
			}
			return nil
		})
		if err != nil || n != 0 {
			t.Fatalf("%d messages are missing (error %v)", n, err)
		}
	}
	return library{"SDK", publish, consume}
}

func amqp091Library(t *testing.T, url string) library {
	conn, err := amqp091.Dial(url)
	testsupport.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	out, err := conn.Channel()
	testsupport.Must(t, err)
	_, err = out.QueueDeclare("bare", true, false, false, false, nil)
	testsupport.Must(t, cmp.Or(err, out.Confirm(false)))
	publish := func(body []byte, window int, more func() bool) {
		inWindow(window, more, func() *amqp091.DeferredConfirmation {
			confirmation, err := out.PublishWithDeferredConfirm("", "bare", true, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body})
			if err != nil {
				t.Fatal(err)
			}
			return confirmation
		}, func(confirmation *amqp091.DeferredConfirmation) {
			if !confirmation.Wait() {
				t.Fatal("a publish was nacked")
			}
		})
	}
	consume := func(n int, oneAtATime bool) {
		in, err := conn.Channel()
		testsupport.Must(t, err)
		defer in.Close()
		prefetch := client.DefaultPrefetch // The library's own default has no limit.
		if oneAtATime {
			prefetch = 1
		}
		testsupport.Must(t, in.Qos(prefetch, 0, false))
		deliveries, err := in.Consume("bare", "", false, false, false, false, nil)
		testsupport.Must(t, err)
		for range n {
			if err := (<-deliveries).Ack(false); err != nil {
				t.Fatal(err)
			}
		}
	}
	return library{"amqp091-go", publish, consume}
}

func natsLibrary(t *testing.T, name, url string) library {
	conn, err := nats.Connect(url)
	testsupport.Must(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	testsupport.Must(t, err)
	stream, err := js.CreateStream(deadline(t), jetstream.StreamConfig{Name: "q", Retention: jetstream.WorkQueuePolicy})
	testsupport.Must(t, err)
	consumer, err := stream.CreateConsumer(deadline(t), jetstream.ConsumerConfig{Durable: "worker"})
	testsupport.Must(t, err)
	publish := func(body []byte, window int, more func() bool) {
		inWindow(window, more, func() jetstream.PubAckFuture {
			future, err := js.PublishAsync("q", body)
			if err != nil {
				t.Fatal(err)
			}
			return future
		}, func(future jetstream.PubAckFuture) {
			select {
			case <-future.Ok():
			case err := <-future.Err():
				t.Fatal(err)
			}
		})
	}
	consume := func(n int, oneAtATime bool) {
		options := []jetstream.PullMessagesOpt{jetstream.StopAfter(n)}
		if oneAtATime {
			options = append(options, jetstream.PullMaxMessages(1))
		}
		messages, err := consumer.Messages(options...)
		testsupport.Must(t, err)
		defer messages.Stop()
		for left := n; left > 0; left-- {
			m, err := messages.Next()
			if err == nil && left == 1 { // The close of an AMQP channel waits for the acks too.
				err = m.DoubleAck(deadline(t))
			} else if err == nil {
				err = m.Ack()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return library{name, publish, consume}
}

// inWindow sends while more returns true, and awaits the oldest result whenever "window" results are open.
func inWindow[T any](window int, more func() bool, send func() T, await func(T)) {
	open := make(chan T, window)
	for more() {
		open <- send()
		if len(open) == window {
			await(<-open)
		}
	}
	for len(open) > 0 {
		await(<-open)
	}
}
