package delays

import (
	"encoding/binary"
	"flag"
	"fmt"
	"net"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var (
	messages = flag.Int("messages", 5_000_000, "the number of delayed messages")
	window   = flag.Duration("window", 10*time.Minute, "the period in which they are due")
	burst    = flag.Int("burst", 1_000_000, "the number of messages that are due in the same second")
	rate     = flag.Int("rate", 20_000, "messages a second that others publish")
	judge    = flag.Bool("judge", true, "fail if a time or the memory misses its goal")
)

const (
	bodySize = 100
	// unconfirmed is how many messages a publisher sends before it waits for confirms.
	unconfirmed = 2000
	// perWrite is how many messages fill sends with one system call.
	perWrite = 250
	// otherQueues is the number of the other clients' queues. With several, some share a group with the
	// delayed messages.
	otherQueues = 8
	// patience is how long a test waits for progress.
	patience = time.Minute
)

// broker is a running broker with a profiler.
type broker struct {
	*launch.Broker
	t        *testing.T
	profiler string
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(err error) { must(0, err) }

// step runs a subtest. A panic fails only that subtest, so the other figures are still measured.
func step(t *testing.T, name string, measure func(*broker)) {
	dir := t.TempDir() // It is removed after all steps: freeing that much space would stall the next step's disk.
	t.Run(name, func(t *testing.T) {
		defer func() {
			if err := recover(); err != nil {
				t.Errorf("%v\n%s", err, debug.Stack())
			}
		}()
		measure(startBroker(t, dir))
	})
}

func startBroker(t *testing.T, dir string) *broker {
	b := &broker{t: t, profiler: fmt.Sprint("127.0.0.1:", must(launch.FreePort()))}
	program := launch.MirrorMQ{Binary: systemtest.Binary(t)}
	b.Broker = systemtest.Start(t, program, launch.Config{Dir: dir, Args: []string{"--pprof", b.profiler}})
	return b
}

// channel opens a connection with one channel, and declares a queue.
func (b *broker) channel(queue string) *amqp091.Channel {
	ch, _ := b.channelAndSocket(queue)
	return ch
}

func (b *broker) channelAndSocket(queue string) (ch *amqp091.Channel, socket net.Conn) {
	c := must(amqp091.DialConfig(b.URL(), amqp091.Config{Dial: func(network, address string) (_ net.Conn, err error) {
		socket, err = net.Dial(network, address)
		return socket, err
	}}))
	b.t.Cleanup(func() { c.Close() })
	ch = must(c.Channel())
	must(ch.QueueDeclare(queue, true, false, false, false, nil))
	return ch, socket
}

// liveHeap returns the bytes on the broker's heap after a garbage collection.
func (b *broker) liveHeap() float64 {
	var profile string
	check(systemtest.API{URL: "http://" + b.profiler}.Get(b.t.Context(), "/debug/pprof/heap?gc=1&debug=1", &profile))
	return must(strconv.ParseFloat(regexp.MustCompile(`# HeapAlloc = (\d+)`).FindStringSubmatch(profile)[1], 64))
}

// restart returns the time from a new start until the broker has answered a request about the queue.
func (b *broker) restart(queue string) time.Duration {
	check(b.Stop(b.t.Context()))
	begin := time.Now()
	b.Broker = systemtest.Start(b.t, b.Program, b.Config)
	b.channel(queue)
	return time.Since(begin)
}

// load fills a queue and restarts the broker three times. It returns the live heap of each message
// and the shortest restart.
func (b *broker) load(queue string, n int, due func() time.Time) (bytesEach float64, restart time.Duration) {
	before := b.liveHeap()
	b.fill(queue, n, due)
	bytesEach = (b.liveHeap() - before) / float64(n)
	times := durations{b.restart(queue), b.restart(queue), b.restart(queue)}
	b.t.Logf("restarts: %v", times)
	return bytesEach, slices.Min(times).Round(time.Millisecond)
}

// fill publishes n messages with confirms. Each body holds the message's number and its due time.
// fill writes the frames itself, because the client library makes a system call for each message.
func (b *broker) fill(queue string, n int, due func() time.Time) {
	ch, socket := b.channelAndSocket(queue)
	check(ch.Confirm(false))
	confirms, begin := ch.NotifyPublish(make(chan amqp091.Confirmation, unconfirmed)), time.Now()
	persistent := amqp.RawProperties{byte(amqp.FlagDeliveryMode >> 8), 0, amqp091.Persistent}
	var frames, properties []byte
	body := make([]byte, bodySize)
	for sent, confirmed := 0, 0; confirmed < n; {
		if sent == n || sent-confirmed > unconfirmed-perWrite {
			confirmed++
			if !(<-confirms).Ack {
				b.t.Fatalf("message %d was not confirmed", confirmed)
			}
			continue
		}
		now := time.Now()
		for end := min(sent+perWrite, n); sent < end; sent++ {
			delay := max(due().Sub(now), 0).Truncate(time.Millisecond)
			binary.BigEndian.PutUint64(body, uint64(sent))
			binary.BigEndian.PutUint64(body[8:], uint64(now.Add(delay).UnixNano()))
			properties = persistent.AppendWithInteger(properties[:0], "x-delay", delay.Milliseconds())
			frames = amqp.AppendContent(amqp.AppendPublish(frames, 1, nil, []byte(queue), false), 1, 4096, properties, body)
		}
		must(socket.Write(frames))
		frames = frames[:0]
	}
	b.t.Logf("published %d messages in %v", n, time.Since(begin).Round(time.Millisecond))
}

// drain consumes the n messages of fill, and returns how late each one came. The last one is due at
// the given time. The lateness includes the time that the publish took to reach the log.
func (b *broker) drain(queue string, n int, last time.Time) durations {
	ch, late, wrong := b.channel(queue), make(durations, 0, n), 0
	check(ch.Qos(unconfirmed, 0, false))
	deliveries, seen := must(ch.Consume(queue, "", false, false, false, false, nil)), make([]bool, n)
	timeout := time.NewTimer(0)
	defer timeout.Stop()
	for len(late) < n {
		timeout.Reset(max(time.Until(last), 0) + patience)
		var d amqp091.Delivery
		select {
		case d = <-deliveries:
		case <-timeout.C:
		}
		if d.Body == nil {
			b.t.Errorf("BROKEN PROMISE: got %d messages, want %d", len(late), n)
			return late
		}
		number, by := binary.BigEndian.Uint64(d.Body), time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(d.Body[8:]))))
		if seen[number] || by < 0 {
			if wrong++; wrong <= 10 {
				b.t.Errorf("BROKEN PROMISE: message %d came %v after its time (repeated: %v), want it once and not early", number, by, seen[number])
			}
		}
		if !seen[number] {
			seen[number], late = true, append(late, by)
		}
		if d.DeliveryTag%100 == 0 {
			_ = d.Ack(true) // If the connection is gone, the next round reports the missing messages.
		}
	}
	return late
}

// awaitReady waits until a queue has n ready messages. The last one is due at the given time.
func (b *broker) awaitReady(queue string, n int, last time.Time) {
	for ch, ready := b.channel(queue), 0; ready < n; <-time.After(100 * time.Millisecond) {
		if now := must(ch.QueueDeclarePassive(queue, true, false, false, false, nil)).Messages; now > ready {
			ready, last = now, time.Now()
		} else if time.Since(last) > patience {
			b.t.Errorf("only %d messages are ready after %v without progress, want %d", ready, patience, n)
			return
		}
	}
}

// others publishes to other queues at the rate of the flag, and consumes from them. The returned
// function ends the publishing, and returns the p99 of the times from a publish to its confirm. The
// argument says roughly how long the publishing will last.
func (b *broker) others(expected time.Duration) (stop func() time.Duration) {
	var workers sync.WaitGroup
	var names [otherQueues]string
	consumer, publisher := b.channel("other-0"), b.channel("other-0")
	for i := range names {
		names[i] = fmt.Sprint("other-", i)
		must(consumer.QueueDeclare(names[i], true, false, false, false, nil))
		deliveries := must(consumer.Consume(names[i], "", true, false, false, false, nil))
		workers.Go(func() {
			for range deliveries {
			}
		})
	}
	check(publisher.Confirm(false))
	confirms, sent, done := publisher.NotifyPublish(make(chan amqp091.Confirmation, *rate+1)), make(chan time.Time, *rate), make(chan struct{})
	took, begin := make(durations, 0, int((expected+patience).Seconds())**rate), time.Now()
	workers.Go(func() {
		defer close(sent)
		message := amqp091.Publishing{Body: make([]byte, bodySize), DeliveryMode: amqp091.Persistent}
		for i := 0; ; {
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
			}
			for upto := int(time.Since(begin).Seconds() * float64(*rate)); i < upto; i++ {
				sent <- time.Now()
				if err := publisher.Publish("", names[i%otherQueues], false, false, message); err != nil {
					b.t.Errorf("the other clients' publish: %v", err)
					return
				}
			}
		}
	})
	var refused int
	workers.Go(func() {
		for at := range sent {
			if !(<-confirms).Ack {
				refused++
			}
			took = append(took, time.Since(at))
		}
		consumer.Close()
	})
	end := sync.OnceFunc(func() {
		close(done)
		workers.Wait()
	})
	b.t.Cleanup(end)
	return func() time.Duration {
		elapsed := time.Since(begin)
		end()
		if refused > 0 {
			b.t.Errorf("%d messages of the other clients were not confirmed, want none", refused)
		}
		reached := float64(len(took)) / elapsed.Seconds()
		goal(b.t, reached >= 0.99*float64(*rate), "others published %.0f messages/s for %v (goal: %d, within 1 %%)", reached, elapsed.Round(time.Millisecond), *rate)
		return took.quantile(0.99)
	}
}

type durations []time.Duration

// quantile returns the duration that the given share of all durations doesn't exceed.
func (d durations) quantile(share float64) time.Duration {
	if len(d) == 0 {
		return 0
	}
	slices.Sort(d)
	return d[int(share*float64(len(d)-1))].Round(10 * time.Microsecond)
}

// goal reports a figure, and fails the test if the figure misses its goal.
func goal(t *testing.T, reached bool, format string, args ...any) {
	t.Helper()
	if reached {
		t.Logf("MET: "+format, args...)
		return
	}
	t.Logf("MISSED: "+format, args...)
	if *judge {
		t.Fail()
	}
}
