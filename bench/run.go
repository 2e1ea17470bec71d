package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
)

// errVerification is wrapped in Run's error when messages were lost, repeated, damaged or out of
// order. The report has the details.
var errVerification = errors.New("bench: the broker failed verification")

// Target is a broker to measure, or several that form a cluster.
type Target struct {
	// Name appears in reports.
	Name string
	// URLs holds the client URL of each broker.
	URLs []string
	// MQTT holds each broker's address for MQTT, if the scenario needs it.
	MQTT []string
	// Stream maps each URL to that broker's address for the stream protocol, if the scenario needs it.
	Stream map[string]string
	// PIDs holds the process ids of the brokers on this machine. It is empty if they are unknown.
	PIDs []int
	// Driver overrides the scenario's driver, unless it is nil.
	Driver driver.Driver
	// Leader returns the index of the broker that leads a queue, and Kill kills a broker. They are
	// nil if the target does not support them.
	Leader func(ctx context.Context, queue string) (int, error)
	Kill   func(broker int)
	// Counters reads the brokers' counters. It is nil if they have none.
	Counters func(context.Context) (Counters, error)
	// outside reads the counts that the kernel keeps. It is nil if they aren't needed.
	outside func(context.Context) outsideCounts
}

// Counters holds the brokers' own counters since they started, summed over all brokers. -1 means
// unknown.
type Counters struct {
	// Fsyncs counts the log's fsyncs, and Allocations counts heap objects.
	Fsyncs, Allocations int64
}

// without returns the target minus one broker.
func (t Target) without(broker int) Target {
	t.URLs = slices.Delete(slices.Clone(t.URLs), broker, broker+1)
	if broker < len(t.PIDs) {
		t.PIDs = slices.Delete(slices.Clone(t.PIDs), broker, broker+1)
	}
	t.Counters, t.outside = nil, nil
	return t
}

// The phases of a run.
const (
	warmingUp int32 = iota
	measuring
	draining
)

// run is the state that the workers of one Run share.
type run struct {
	Scenario
	id    uint64
	phase atomic.Int32

	// alarmTail is the length of the final part of a pause between messages. During that part, a
	// publisher sleeps on its alarm, a timer that is precise but can't be interrupted.
	alarmTail time.Duration

	confirmLatency, deliveryLatency latencies
	confirmGap, deliveryGap         gap
	kill                            func() // kills a broker; nil if the scenario kills none

	publishers []*publisher
	consumers  []*consumer
}

func (r *run) measuring() bool { return r.phase.Load() == measuring }

func (r *run) queueName(worker int) string {
	return fmt.Sprintf("mirrormq-bench-%x-%d", r.id, worker%r.Queues)
}

// route returns the route of the given publisher. For a consumer's route, see the method run.source.
func (r *run) route(id int) driver.Route {
	if r.FanOut {
		return driver.Route{Exchange: r.topology().Exchange, Topic: r.topicOf(id)}
	}
	return driver.Route{Queue: r.queueName(id)}
}

func (r *run) source(id int) driver.Route {
	route := driver.Route{Exchange: r.topology().Exchange, Queue: r.queueName(id)}
	if r.QueueType == "stream" {
		route.Start = "first"
	}
	return route
}

func (r *run) topology() driver.Topology {
	t := driver.Topology{QueueType: r.QueueType, AckQuorum: r.AckQuorum, MaxUnacked: r.Prefetch * max(r.Consumers, 1)}
	for queue := range r.Queues {
		t.Queues = append(t.Queues, r.queueName(queue))
		if r.Topics > 0 {
			base.Put(&t.Topics, r.queueName(queue), r.topicOf(queue))
		}
	}
	if r.FanOut {
		t.Exchange = fmt.Sprintf("mirrormq-bench-%x", r.id)
	}
	return t
}

// Run declares its own queues, runs the scenario on target, verifies the deliveries and deletes the
// queues. An error other than errVerification means that the run did not finish and the report is
// incomplete.
func Run(ctx context.Context, target Target, scenario Scenario) (report.Report, error) {
	if target.Driver != nil {
		scenario.Driver = target.Driver
	}
	r, err := newRun(scenario)
	if err != nil {
		return report.Report{}, err
	}
	switch {
	case r.MQTT == MQTTSessions:
		target.URLs, r.Driver = target.MQTT, driver.MQTT{QoS: 1}
	case r.MQTT != 0:
		return r.measureRows(ctx, target)
	case r.Streams:
		return r.measureStreams(ctx, target)
	case r.AMQP10:
		return r.measureVersions(ctx, target)
	case r.Distance > 0:
		return r.measureTrips(ctx, target)
	case r.Connections > 0:
		return r.measureIdle(ctx, target)
	case r.Patterns:
		rows, err := r.chosenPatterns()
		if err != nil {
			return report.Report{}, err
		}
		return r.measurePatterns(ctx, target, rows)
	}
	var result report.Report
	err = r.withQueues(ctx, target, func() error {
		result, err = r.play(ctx, target)
		return err
	})
	return result, errors.Join(err, fault(result))
}

func newRun(scenario Scenario) (*run, error) {
	if err := scenario.validate(); err != nil {
		return nil, err
	}
	// Only a killed broker calls for an early resend. Otherwise it would turn a short stall into duplicates.
	if j, ok := scenario.Driver.(driver.JetStream); ok && scenario.KillAfter == 0 {
		j.ResendAfter = scenario.Drain
		scenario.Driver = j
	}
	return &run{Scenario: scenario, id: rand.Uint64(), alarmTail: 3 * time.Millisecond}, nil
}

// withQueues declares the run's queues at the first broker and runs the callback. Afterwards it
// deletes the queues at the last broker, because a scenario may kill the first broker. It deletes
// them even after an interrupt, because the broker may outlive the run.
func (r *run) withQueues(ctx context.Context, target Target, do func() error) error {
	if err := r.administer(target.URLs[0], driver.Admin.Declare); err != nil {
		return err
	}
	err := do()
	switch {
	case err != nil && ctx.Err() == nil:
		return err // the broker may be dead, and a failed deletion would only add noise
	case r.KillAfter > 0:
		return err // no need to delete: the run started these brokers itself, and has killed one
	}
	deleting := r.administer(target.URLs[len(target.URLs)-1], driver.Admin.Delete)
	if err != nil {
		return err
	}
	return deleting
}

func (r *run) administer(url string, do func(driver.Admin, driver.Topology) error) error {
	parts := shares(r.topology())
	return each(len(parts), func(i int) error {
		admin, err := r.Driver.OpenAdmin(url)
		if err != nil {
			return err
		}
		return errors.Join(do(admin, parts[i]), admin.Close())
	})
}

// play connects the publishers and consumers, runs the measurement and closes their connections.
func (r *run) play(ctx context.Context, target Target) (result report.Report, err error) {
	victim, err := r.victim(ctx, target)
	if err != nil {
		return report.Report{}, err
	}
	if victim != nil {
		kill := target.Kill
		r.kill = func() { kill(*victim) }
		target = target.without(*victim)
	}
	defer func() {
		err = errors.Join(err, r.closeAll())
		if err == nil {
			r.verify(&result)
			err = r.rest(ctx, target, &result)
		}
	}()
	if !r.Backlog {
		if err := r.openConsumers(target); err != nil {
			return report.Report{}, err
		}
	}
	if err := r.openPublishers(target); err != nil {
		return report.Report{}, err
	}
	return r.measure(ctx, target)
}

func (r *run) openPublishers(target Target) (err error) {
	r.publishers, err = open(r.Publishers, func(id int) (*publisher, error) {
		return newPublisher(r, id, target.URLs[id%len(target.URLs)])
	})
	return err
}

// openConsumers connects the consumers. It assigns brokers round-robin, starting after the broker
// of the last publisher.
func (r *run) openConsumers(target Target) (err error) {
	r.consumers, err = open(r.Consumers, func(id int) (*consumer, error) {
		return newConsumer(r, id, target.URLs[(r.Publishers+id)%len(target.URLs)])
	})
	return err
}

// closeAll closes the connections of all workers.
func (r *run) closeAll() error {
	return errors.Join(
		each(len(r.consumers), func(i int) error { return r.consumers[i].in.Close() }),
		each(len(r.publishers), func(i int) error { return r.publishers[i].close() }),
	)
}

// measure runs the phases: warm up, measure, let the publishers finish, let
// the consumers catch up. The first error in any worker stops all workers.
func (r *run) measure(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{
		Broker: target.Name, Scenario: r.Name, Brokers: len(target.URLs), Copies: 1, Written: -1, Fsyncs: -1, Allocations: -1,
	}
	if r.FanOut {
		result.Copies = r.queuesPerTopic()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	fail := func(err error) {
		if err != nil {
			cancel(err)
		}
	}
	var publishing, watching sync.WaitGroup
	stop := make(chan struct{})
	watched, stopWatching := context.WithCancel(ctx)
	watch := func() {
		for _, c := range r.consumers {
			watching.Go(func() { fail(c.watch(watched)) })
		}
	}
	publish := func() {
		for _, p := range r.publishers {
			publishing.Go(func() { fail(p.publish(ctx, stop, r.limit(p.id))) })
		}
	}
	watch()
	if r.Backlog {
		fail(r.fillAndDrain(ctx, target, &result, publish, watch))
	} else {
		fail(r.phases(ctx, target, &result, publish))
	}
	close(stop)
	publishing.Wait()
	fail(r.catchUp(ctx))
	stopWatching()
	watching.Wait()
	return result, context.Cause(ctx)
}

// limit returns the total number of messages that the given publisher sends, or 0 for no limit.
// Scenario.Count is an exact limit only if the scenario has neither a warm-up nor a duration. In
// other scenarios, reaching that count just ends the measurement.
func (r *run) limit(id uint32) uint64 {
	if r.Count == 0 || r.WarmUp > 0 || r.Duration > 0 {
		return 0
	}
	share := uint64(r.Count / r.Publishers)
	if int(id) < r.Count%r.Publishers {
		share++
	}
	return share
}

// phases runs the warm-up and the measurement. Without a warm-up, the publishers start after the
// measurement has begun, so that every message is measured.
func (r *run) phases(ctx context.Context, target Target, result *report.Report, publish func()) error {
	if r.WarmUp > 0 {
		publish()
		if err := base.Sleep(ctx, r.WarmUp); err != nil {
			return err
		}
	}
	before, err := r.snapshot(ctx, target)
	if err != nil {
		return err
	}
	r.phase.Store(measuring)
	stopSampling, finishKill := r.sample(before, result), r.scheduleKill(result)
	if r.WarmUp <= 0 {
		publish()
	}
	err = r.wait(ctx, r.Duration, before.confirmed+uint64(r.Count))
	finishKill()
	stopSampling()
	if err != nil {
		return err
	}
	return r.endMeasuring(ctx, target, before, result)
}

// fillAndDrain is used instead of run.phases in a backlog scenario. The drain time starts once the
// consumers are connected.
func (r *run) fillAndDrain(ctx context.Context, target Target, result *report.Report, publish, watch func()) error {
	before, err := r.snapshot(ctx, target)
	if err != nil {
		return err
	}
	r.phase.Store(measuring)
	stopSampling := r.sample(before, result)
	publish()
	err = r.wait(ctx, 0, uint64(r.Count))
	stopSampling()
	if err != nil {
		return err
	}
	result.Filled = time.Duration(now() - before.at)
	if err := r.openConsumers(target); err != nil {
		return err
	}
	watch()
	drain := now()
	stopSampling = r.sample(before, result)
	err = r.catchUp(ctx)
	stopSampling()
	result.Drained = time.Duration(now() - drain)
	if err != nil {
		return err
	}
	return r.endMeasuring(ctx, target, before, result)
}

// wait waits until the duration has passed, or until the given number of messages have been both
// confirmed and received by the consumers. A scenario without a count waits only for the duration. A
// duration of zero means no limit.
func (r *run) wait(ctx context.Context, duration time.Duration, confirmed uint64) error {
	if r.Count == 0 {
		return base.Sleep(ctx, duration)
	}
	start := time.Now()
	return until(ctx, func() bool {
		isOver := duration > 0 && time.Since(start) >= duration
		return isOver || (sum(r.publishers, confirmedOf) >= confirmed && r.caughtUp(confirmed))
	})
}

func confirmedOf(p *publisher) uint64 { return p.confirmed.Load() + p.nacked.Load() }
func sentOf(p *publisher) uint64      { return p.sent.Load() }
func receivedOf(c *consumer) uint64   { return c.received.Load() }

// sum adds up a counter over the publishers or the consumers.
func sum[W any](workers []W, counter func(W) uint64) (total uint64) {
	for _, w := range workers {
		total += counter(w)
	}
	return total
}

// caughtUp reports whether the consumers have received the given number of messages, or have
// received nothing for longer than Scenario.Drain. In the second case, run.verify reports the
// missing messages.
func (r *run) caughtUp(messages uint64) bool {
	if r.FanOut {
		messages *= uint64(r.queuesPerTopic())
	}
	r.deliveryGap.last.CompareAndSwap(0, now())
	return len(r.consumers) == 0 || sum(r.consumers, receivedOf) >= messages ||
		time.Duration(now()-r.deliveryGap.last.Load()) > r.Drain
}

// catchUp waits until the consumers have received all sent messages, or deliveries have stopped.
func (r *run) catchUp(ctx context.Context) error {
	return until(ctx, func() bool { return r.caughtUp(sum(r.publishers, sentOf)) })
}

// until checks the condition every millisecond until it holds. It returns the cause of ctx if ctx
// ends first.
func until(ctx context.Context, done func() bool) error {
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for !done() {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// verify fills in the report's totals and problems.
// REQUIRES: all workers are closed.
func (r *run) verify(result *report.Report) {
	sent := make([]uint64, len(r.publishers))
	for i, p := range r.publishers {
		sent[i] = p.sent.Load()
		result.Total += sent[i]
		result.Nacked += p.nacked.Load()
	}
	result.Confirm = report.Summarize(r.confirmLatency.merged())
	result.EndToEnd = report.Summarize(r.deliveryLatency.merged())
	if result.Nacked > 0 {
		result.Problems = append(result.Problems, fmt.Sprintf("%d messages nacked", result.Nacked))
	}
	if r.Consumers == 0 {
		return
	}
	for queue, seen := range r.ledgers() {
		result.Redelivered += seen.counts.redelivered
		result.Problems = append(result.Problems, seen.problems(r.sentTo(queue, sent))...)
	}
}

// ledgers merges the consumers' records of received messages into one ledger. If Scenario.FanOut is
// set, it returns one ledger per queue.
func (r *run) ledgers() []*ledger {
	ledgers := []*ledger{newLedger(len(r.publishers), r.id)}
	for r.FanOut && len(ledgers) < r.Queues {
		ledgers = append(ledgers, newLedger(len(r.publishers), r.id))
	}
	for i, c := range r.consumers {
		ledgers[i%r.Queues%len(ledgers)].merge(c.seen)
	}
	return ledgers
}

// fault returns errVerification with the report's problems, or nil if there are none.
func fault(r report.Report) error { return verificationError(r.Problems) }

func verificationError(problems []string) error {
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", errVerification, strings.Join(problems, "; "))
}
