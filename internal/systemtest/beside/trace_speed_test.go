package beside

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var traceTime = flag.Duration("trace-time", 0, "measure the cost of traces, for this long in each round")

const (
	traceRounds = 5
	traceWindow = 1000 // messages between the publisher and the consumer

	traceOff, traceFew, traceFirehose = "off", "one in 1,000", "firehose"
)

// TestMeasureTraces sends persistent messages of 1 KiB through a quorum queue, with confirms and acks. The clients
// share the machine with the broker, so the broker's CPU time shows a cost more clearly than the rate does.
func TestMeasureTraces(t *testing.T) {
	if *traceTime == 0 {
		t.Skip("run make measure NAME=traces")
	}
	t.Run("MirrorMQ", func(t *testing.T) {
		rates := measureTraces(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, traceOff, traceFew, traceFirehose)
		if share := rates[traceFew] / rates[traceOff]; share < 0.9 {
			t.Errorf("a trace of one message in 1,000 leaves %.0f %% of the rate, want 90 %%", 100*share)
		}
	})
	t.Run("RabbitMQ", func(t *testing.T) {
		program := peer.RabbitMQ(t)
		program.Frugal = false
		measureTraces(t, program, traceOff, traceFirehose)
	})
}

// measureTraces lets the modes take turns, and returns their median rates.
func measureTraces(t *testing.T, program launch.Program, modes ...string) map[string]float64 {
	b := systemtest.Start(t, program, launch.Config{Dir: t.TempDir(), HTTP: true})
	l := newTracedLoad(asked{t, b.HTTPURL(), b.URL()})
	l.run() // It warms up.
	rates, costs, sent := map[string][]float64{}, map[string][]float64{}, map[string]float64{}
	for range traceRounds {
		for _, mode := range modes {
			end := l.begin(mode)
			before := l.cpuTime(b)
			n, took := l.run()
			rates[mode] = append(rates[mode], n/took.Seconds())
			costs[mode] = append(costs[mode], float64((l.cpuTime(b)-before).Microseconds())/n)
			sent[mode] += n
			end()
		}
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	medians := map[string]float64{}
	for _, mode := range modes {
		medians[mode] = median(rates[mode])
		t.Logf("%-12s %7.0f messages/s (%3.0f %%), %5.1f µs of the broker's CPU each", mode, medians[mode], 100*medians[mode]/medians[traceOff], median(costs[mode]))
	}
	t.Logf("the firehose has delivered %.1f %% of its copies", 100*float64(l.copies.Load())/(2*sent[traceFirehose]))
	return medians
}

// tracedLoad is a publisher, a consumer, and a reader of the firehose.
type tracedLoad struct {
	asked
	publisher *amqp091.Channel
	inFlight  chan struct{}
	copies    atomic.Int64
}

func newTracedLoad(a asked) *tracedLoad {
	l := &tracedLoad{asked: a, publisher: a.channel(), inFlight: make(chan struct{}, traceWindow)}
	a.must(l.publisher.Confirm(false))
	consume := func(queue, kind string, noAck bool, each func(*amqp091.Delivery)) {
		ch := a.channel()
		_, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": kind})
		a.must(err)
		a.must(ch.Qos(traceWindow, 0, false))
		deliveries, err := ch.Consume(queue, "", noAck, false, false, false, nil)
		a.must(err)
		go func() {
			for d := range deliveries {
				each(&d)
			}
		}()
	}
	consume("load", "quorum", false, func(d *amqp091.Delivery) {
		if d.DeliveryTag%100 == 0 {
			_ = d.Ack(true) // If it fails, the load stalls, and run says so.
		}
		<-l.inFlight
	})
	consume("hose", "classic", true, func(*amqp091.Delivery) { l.copies.Add(1) })
	a.must(l.publisher.QueueBind("hose", "#", "amq.rabbitmq.trace", false, nil))
	return l
}

func (l *tracedLoad) cpuTime(b *launch.Broker) time.Duration {
	sample, err := procstat.Of(b.PID())
	l.must(err)
	return sample.CPU
}

// begin turns a mode on, and returns the function that turns it off.
func (l *tracedLoad) begin(mode string) (end func()) {
	switch mode {
	case traceFew:
		const path = "message-traces/%2f/few"
		l.become("PUT", path, `{"header":"customer","value":"7"}`, 201, "")
		return func() {
			l.become("GET", path+"/stories", "", 200, "acked")
			l.expect("DELETE", path, "", 204, "")
		}
	case traceFirehose:
		l.expect("PUT", "vhosts/%2f", `{"tracing":true}`, 204, "")
		return func() {
			l.expect("PUT", "vhosts/%2f", `{"tracing":false}`, 204, "")
			for seen := int64(-1); seen != l.copies.Load(); { // Copies may be dropped, so only silence shows their end.
				seen = l.copies.Load()
				<-time.After(500 * time.Millisecond)
			}
		}
	}
	return func() {}
}

// run publishes for one round, and waits until all messages have arrived.
func (l *tracedLoad) run() (messages float64, took time.Duration) {
	m := amqp091.Publishing{DeliveryMode: 2, Body: make([]byte, 1024), Headers: amqp091.Table{"region": "west"}}
	began, stalled, n := time.Now(), time.After(*traceTime+wait.Patience), 0
	for ; n%1000 != 0 || time.Since(began) < *traceTime; n++ {
		select {
		case l.inFlight <- struct{}{}:
		case <-stalled:
			l.Fatal("the consumer gets no more messages, want all")
		}
		m.MessageId, m.Headers["customer"] = fmt.Sprint("order-", n), strconv.Itoa(n%1000)
		if err := l.publisher.Publish("", "load", false, false, m); err != nil {
			l.Fatal(err)
		}
	}
	wait.For(l.TB, "the last message", func() bool { return len(l.inFlight) == 0 })
	return float64(n), time.Since(began)
}
