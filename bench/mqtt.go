package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
)

// MQTTLoad selects a workload of MQTT.
type MQTTLoad int

// The workloads of MQTT.
const (
	// MQTTSessions is the usual workload at QoS 1. Each queue is one consumer's persistent session.
	MQTTSessions MQTTLoad = 1 + iota
	// MQTTFanOut has one publisher, which sends bursts of Window messages to all Consumers at QoS 0.
	MQTTFanOut
	// MQTTDevices connects Connections devices, leaves them idle for Duration, and reconnects them.
	MQTTDevices
)

// maxMQTTWindow is the brokers' limit on a client's unacked messages. The clients ask for less.
const maxMQTTWindow = 1000

func (s *Scenario) validateMQTT() error {
	switch {
	case s.KillAfter > 0 || s.Backlog:
		return errors.New("bench: the scenarios of MQTT take neither --kill-after nor --fill-first")
	case max(s.Window, s.Prefetch) > maxMQTTWindow:
		return fmt.Errorf("bench: with MQTT, --window and --prefetch must be at most %d", maxMQTTWindow)
	case s.MQTT == MQTTSessions && s.Consumers != s.Queues:
		return errors.New("bench: a session of MQTT has one client: give --queues and --consumers the same number")
	case s.MQTT == MQTTFanOut && s.Consumers < 1:
		return errors.New("bench: a fan-out needs consumers")
	}
	return nil
}

// measureRows runs a workload that has its own rows. A broker that is too slow for the clients fails
// verification, and keeps the rows that were measured until then.
func (r *run) measureRows(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{Broker: target.Name, Scenario: r.Name, Written: -1, Fsyncs: -1, Allocations: -1}
	measure := r.measureFanOut
	if r.MQTT == MQTTDevices {
		measure = r.measureDevices
	}
	err := measure(ctx, target, &result)
	if wrong, ok := errors.AsType[wrongAnswer](err); ok {
		result.Problems, err = append(result.Problems, string(wrong)), nil
	}
	return result, cmp.Or(context.Cause(ctx), err, fault(result))
}

// subscribers are clients with clean sessions and one subscription of QoS 0 each.
type subscribers []driver.Consumer

// subscribe connects n clients, width at a time, and spreads them over the brokers. An empty topic gives
// each client its own. The function deliver returns a client's callback.
func subscribe(ctx context.Context, addresses []string, n, width int, topic string, deliver func() func(driver.Delivery)) (subscribers, error) {
	ctx, cancel := context.WithTimeout(ctx, driver.MQTTPatience)
	defer cancel()
	all, errs := make(subscribers, n), make([]error, width)
	var connected atomic.Int64
	var connecting sync.WaitGroup
	for first := range width {
		connecting.Go(func() {
			for i := first; i < n && errs[first] == nil; i += width {
				route := driver.Route{Exchange: topic, Queue: fmt.Sprint("device-", i)}
				all[i], errs[first] = driver.MQTT{}.OpenConsumer(addresses[i%len(addresses)], route, maxMQTTWindow, deliver())
				if errs[first] = cmp.Or(errs[first], ctx.Err()); errs[first] == nil {
					connected.Add(1)
				}
			}
		})
	}
	connecting.Wait()
	if err := cmp.Or(errs...); err != nil {
		_ = all.close() // The first error says more.
		return nil, wrongAnswer(fmt.Sprintf("only %d of %d clients connected within %s: %v", connected.Load(), n, driver.MQTTPatience, err))
	}
	return all, nil
}

// close returns an error if the broker has already closed a connection.
func (all subscribers) close() (err error) {
	for _, c := range all {
		if c == nil {
			continue
		}
		select {
		case lost := <-c.Failed():
			err = cmp.Or(err, lost)
		default:
		}
		err = cmp.Or(err, c.Close())
	}
	return err
}

// burstPatience is how long the publisher of a fan-out waits after the last delivery. Then it sends the
// next burst, because QoS 0 may lose messages.
const burstPatience = time.Second

// fanOut counts the deliveries of a fan-out.
type fanOut struct {
	// passed counts the deliveries that have arrived or were dropped. A delivery counts as dropped when a
	// later one arrives, so a late one does not.
	passed, dropped, wrong atomic.Int64
	due                    atomic.Int64  // the value of passed that ends the current burst
	complete               chan struct{} // capacity 1
}

// subscriber returns one client's callback. Messages may be missing, but not damaged, repeated or out of order.
func (f *fanOut) subscriber() func(driver.Delivery) {
	var last uint64
	return func(d driver.Delivery) {
		s, err := readStamp(d.Body)
		if err != nil || s.sequence <= last {
			f.wrong.Add(1)
			return
		}
		step := int64(s.sequence - last)
		last = s.sequence
		if step > 1 {
			f.dropped.Add(step - 1)
		}
		if f.passed.Add(step) == f.due.Load() {
			select {
			case f.complete <- struct{}{}:
			default:
			}
		}
	}
}

func (f *fanOut) arrived() int64 { return f.passed.Load() - f.dropped.Load() }

// await returns when the burst has arrived, or deliveries have stopped.
func (f *fanOut) await() {
	for seen := int64(-1); seen < f.passed.Load() && f.passed.Load() < f.due.Load(); {
		seen = f.passed.Load()
		select {
		case <-f.complete:
			seen = -1
		case <-time.After(burstPatience):
		}
	}
}

// measureFanOut waits for each burst before it sends the next. A publisher without such a limit would
// only measure how fast a broker drops messages.
func (r *run) measureFanOut(ctx context.Context, target Target, result *report.Report) (err error) {
	rows := []report.Pattern{
		{Key: "delivery_rate", Name: "deliveries/s", Rate: -1},
		{Key: "delivery_cpu_ns", Name: "broker CPU ns/delivery", Rate: -1},
		{Key: "dropped", Name: "deliveries dropped", Rate: -1},
	}
	result.Patterns = rows
	f := &fanOut{complete: make(chan struct{}, 1)}
	all, err := subscribe(ctx, target.MQTT, r.Consumers, openers, "news", f.subscriber)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	out, err := driver.MQTT{}.OpenPublisher(target.MQTT[0], driver.Route{Exchange: "news"}, func(uint64, bool, bool) {})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	body := newBody(r.Sizes.Largest(), r.id)
	for _, length := range []time.Duration{r.WarmUp, r.Duration} {
		before, err := procstat.Of(target.PIDs...)
		start, sent, arrived := time.Now(), result.Total, f.arrived()
		for err == nil && (result.Total == sent || time.Since(start) < length) {
			f.due.Store((int64(result.Total) + int64(r.Window)) * int64(r.Consumers))
			for range r.Window {
				result.Total++
				stamp{sequence: result.Total, run: r.id}.put(body)
				err = cmp.Or(err, out.Publish(false, body))
			}
			err = cmp.Or(err, out.Flush(), context.Cause(ctx))
			f.await()
		}
		took, copies := time.Since(start), float64(f.arrived()-arrived)
		after, reading := procstat.Of(target.PIDs...)
		if err = errors.Join(err, reading); err != nil {
			return err
		}
		rows[0].Rate, rows[1].Rate = copies/took.Seconds(), float64(after.CPU-before.CPU)/max(copies, 1)
		rows[2].Rate = float64(f.dropped.Load())
	}
	if n := f.wrong.Load(); n > 0 {
		return wrongAnswer(fmt.Sprintf("%d deliveries were damaged, repeated or out of order", n))
	}
	return nil
}

// measureDevices measures the memory of idle devices. Then all devices lose their sockets, and connect
// again at once.
func (r *run) measureDevices(ctx context.Context, target Target, result *report.Report) (err error) {
	rows := []report.Pattern{
		{Key: "device_bytes", Name: "memory, bytes/idle device", Rate: -1},
		{Key: "reconnect_ms", Name: "all reconnect in ms", Rate: -1},
		{Key: "confirm_max_ms", Name: "AMQP confirm max ms, meanwhile", Rate: -1},
	}
	result.Patterns = rows
	memoryAfter := func(pause time.Duration) (int64, error) {
		interrupted := base.Sleep(ctx, pause)
		usage, err := procstat.Of(target.PIDs...)
		return usage.RSS, errors.Join(interrupted, err)
	}
	alone, err := memoryAfter(r.WarmUp)
	if err != nil {
		return err
	}
	ignore := func() func(driver.Delivery) { return func(driver.Delivery) {} }
	devices, err := subscribe(ctx, target.MQTT, r.Connections, openers, "", ignore)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, devices.close()) }()
	connected, err := memoryAfter(r.Duration)
	if err != nil {
		return err
	}
	rows[0].Rate = float64(max(connected-alone, 0)) / float64(r.Connections)
	reconnect := func() (err error) {
		start := time.Now()
		if devices, err = nil, devices.close(); err != nil {
			return err
		}
		if devices, err = subscribe(ctx, target.MQTT, r.Connections, r.Connections, "", ignore); err == nil {
			rows[1].Rate = time.Since(start).Seconds() * 1000
		}
		return err
	}
	if target.URLs[0] == "" { // The broker has no AMQP.
		return reconnect()
	}
	return r.withQueues(ctx, target, func() error {
		longest, err := r.longestConfirm(ctx, target.URLs[0], reconnect)
		rows[2].Rate = longest.Seconds() * 1000
		return err
	})
}

// longestConfirm runs the callback while an AMQP client publishes one message after the other. It
// returns the longest wait for a confirm.
func (r *run) longestConfirm(ctx context.Context, url string, disturb func() error) (longest time.Duration, err error) {
	a, err := r.openApplication(ctx, url)
	if err != nil {
		return 0, err
	}
	err = cmp.Or(confirming(a), publishConfirmed(a)) // The first confirm may wait for the new queue.
	disturbing, done := context.WithCancel(ctx)
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for more := err == nil; more; more = err == nil && base.Sleep(disturbing, 10*time.Millisecond) == nil {
			start := time.Now()
			err = publishConfirmed(a)
			longest = max(longest, time.Since(start))
		}
	})
	disturbed := disturb()
	done()
	publishing.Wait()
	return longest, errors.Join(disturbed, err, a.close())
}
