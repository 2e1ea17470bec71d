package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/progress"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
)

// errLeftBehind is wrapped in Run's error when it could not delete its queues from a user's brokers.
var errLeftBehind = errors.New("bench: the queues of the run are left behind")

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
	// setup holds what is known about the brokers without asking them, and api may tell more. The latter may be nil.
	setup report.Setup
	api   API
	// spares holds the URLs at which a client may replace a lost connection. If it is empty, such a loss ends the run.
	spares []string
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

	// publishAt and consumeAt are the URLs of all publishers and of all consumers. With "", the clients are spread.
	publishAt, consumeAt string
	// expires is the time after which the brokers delete the unused queues, or 0.
	expires time.Duration

	reconnects atomic.Uint64          // the connections that the run itself has tried to replace
	lastAlive  atomic.Pointer[string] // the URL of the latest such replacement
	gaveUp     bool                   // set if the run has stopped waiting for confirms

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
	t := driver.Topology{QueueType: r.QueueType, AckQuorum: r.AckQuorum, MaxUnacked: r.Prefetch * max(r.Consumers, 1), Expires: r.expires}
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
	if r.MQTT == MQTTSessions {
		target.URLs, r.Driver = target.MQTT, driver.MQTT{QoS: 1}
	} else if measure := r.ownMeasurement(); measure != nil {
		result, err := measure(ctx, target)
		result.Setup = r.describe(ctx, target, "")
		return result, err
	}
	play := r.play
	if r.BesideFlood {
		play = r.playBesideFlood
	}
	var result report.Report
	err = r.withQueues(ctx, target, func() error {
		result, err = play(ctx, target)
		return err
	})
	if errors.Is(err, errLeftBehind) && result.Lost > 0 { // The messages may only be out of reach.
		return result, fmt.Errorf("bench: the brokers have stopped serving\n%v", err)
	}
	return result, errors.Join(err, fault(result))
}

// ownMeasurement returns the function that measures the scenario, or nil if run.play does.
func (r *run) ownMeasurement() func(context.Context, Target) (report.Report, error) {
	switch {
	case r.MQTT != 0:
		return r.measureRows
	case r.Streams:
		return r.measureStreams
	case r.AMQP10:
		return r.measureVersions
	case r.Distance > 0:
		return r.measureTrips
	case r.Connections > 0:
		return r.measureIdle
	case r.Patterns:
		return func(ctx context.Context, target Target) (report.Report, error) {
			rows, err := r.chosenPatterns()
			if err != nil {
				return report.Report{}, err
			}
			return r.measurePatterns(ctx, target, rows)
		}
	}
	return nil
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

// withQueues declares the run's queues, runs the callback, and deletes the queues. It deletes them even after an
// error or an interrupt, because the brokers may outlive the run. An error that wraps errLeftBehind is the only failure.
func (r *run) withQueues(ctx context.Context, target Target, do func() error) error {
	if target.isUsers() { // The load generator itself may be killed, or lose its network.
		r.expires = r.WarmUp + cmp.Or(r.Duration, 24*time.Hour) + 10*time.Minute
	}
	err := target.atAny(target.URLs[0], func(url string) error { return r.administer(url, driver.Admin.Declare) })
	isDeclared := err == nil
	if isDeclared {
		err = do()
	}
	if target.Kill != nil && (err != nil || r.KillAfter > 0) {
		return err // The caller has started these brokers, and one may be dead.
	}
	last := cmp.Or(r.lastAlive.Load(), &target.URLs[len(target.URLs)-1])
	deleting := target.atAny(*last, func(url string) error { return r.administer(url, driver.Admin.Delete) })
	if deleting == nil || !isDeclared || !target.isUsers() {
		return cmp.Or(err, deleting)
	}
	left := fmt.Errorf("%w (mirrormq-bench-%x-*); all but streams expire after %s: %v", errLeftBehind, r.id, r.expires, deleting)
	if err != nil {
		return fmt.Errorf("%w\n%v", err, left)
	}
	return left
}

func (r *run) administer(url string, do func(driver.Admin, driver.Topology) error) error {
	parts := shares(r.topology())
	if r.HasVhosts {
		parts = r.byTopic(r.topology())
	}
	return each(len(parts), func(i int) error {
		admin, err := r.Driver.OpenAdmin(r.inVhost(url, i))
		if err != nil {
			return err
		}
		return errors.Join(do(admin, parts[i]), admin.Close())
	})
}

// play connects the publishers and consumers, runs the measurement and closes their connections.
func (r *run) play(ctx context.Context, target Target) (result report.Report, err error) {
	setup := r.describe(ctx, target, r.queueName(0))
	if sdk, is := r.Driver.(driver.SDK); is {
		sdk.Others = target.spares
		r.Driver = sdk
	}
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
		result.Setup = setup
		closing := r.closeAll(ctx.Err() != nil)
		if len(target.spares) == 0 && !r.gaveUp { // Otherwise a broker may be gone.
			err = errors.Join(err, closing)
		}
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
		return newPublisher(r, id, target, cmp.Or(r.publishAt, target.URLs[id%len(target.URLs)]))
	})
	return err
}

// openConsumers connects the consumers. It assigns brokers round-robin, starting after the broker
// of the last publisher.
func (r *run) openConsumers(target Target) (err error) {
	r.consumers, err = open(r.Consumers, func(id int) (*consumer, error) {
		return newConsumer(r, id, target, cmp.Or(r.consumeAt, target.URLs[(r.Publishers+id)%len(target.URLs)]))
	})
	return err
}

// closeAll closes the connections of all workers, even if some fail. After an interrupt, it waits for no broker.
func (r *run) closeAll(isInterrupted bool) error {
	errs := make([]error, len(r.consumers)+len(r.publishers))
	_ = each(len(errs), func(i int) error {
		if i >= len(r.consumers) {
			errs[i] = r.publishers[i-len(r.consumers)].close()
			return nil
		}
		if isInterrupted {
			driver.Abort(r.consumers[i].in)
		}
		errs[i] = r.consumers[i].in.Close()
		return nil
	})
	return cmp.Or(errs...)
}

// measure runs the phases: warm up, measure, let the publishers finish, let
// the consumers catch up. The first error in any worker stops all workers.
func (r *run) measure(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{Broker: target.Name, Scenario: r.Name, FanOut: 1, Written: -1, Fsyncs: -1, Allocations: -1}
	if r.FanOut {
		result.FanOut = r.queuesPerTopic()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer progress.Step(ctx, r.progress())()
	fail := func(err error) {
		if err != nil {
			cancel(err)
		}
	}
	var publishing, watching sync.WaitGroup
	stop := make(chan struct{})
	watched, stopWatching := context.WithCancel(ctx)
	patient, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	watch := func() {
		for _, c := range r.consumers {
			watching.Go(func() { fail(c.watch(watched, target)) })
		}
	}
	publish := func() {
		for _, p := range r.publishers {
			publishing.Go(func() { fail(p.publish(patient, target, stop, r.limit(p.id))) })
		}
	}
	watch()
	if r.Backlog {
		fail(r.fillAndDrain(ctx, target, &result, publish, watch))
	} else {
		fail(r.phases(ctx, target, &result, publish))
	}
	close(stop)
	r.awaitPublishers(ctx, &publishing, giveUp)
	fail(r.catchUp(ctx))
	stopWatching()
	watching.Wait()
	return result, context.Cause(ctx)
}

// awaitPublishers waits until the publishers have ended. It tells them to give up once the confirms have stopped for
// Scenario.Drain, as they do with the quorum "all" while a broker is down.
func (r *run) awaitPublishers(ctx context.Context, publishing *sync.WaitGroup, giveUp context.CancelCauseFunc) {
	ended := make(chan struct{})
	go func() {
		publishing.Wait()
		close(ended)
	}()
	err := until(ctx, func() bool { return base.IsClosed(ended) || r.confirmsHaveStopped() })
	if err == nil && !base.IsClosed(ended) {
		r.gaveUp = true
		giveUp(errNoConfirms)
	}
	<-ended
}

// confirmsHaveStopped reports whether messages await their confirms, and none has come for Scenario.Drain.
func (r *run) confirmsHaveStopped() bool {
	return r.confirmGap.exceeds(r.Drain+r.publishers[0].interval) && sum(r.publishers, settledOf) < sum(r.publishers, sentOf)
}

// progress returns a function that describes the state of the run.
func (r *run) progress() func() string {
	at, confirmed, rate := now(), uint64(0), 0.0
	return func() string {
		total := sum(r.publishers, confirmedOf)
		if took := time.Duration(now() - at); took >= time.Second {
			at, confirmed, rate = now(), total, float64(total-confirmed)/took.Seconds()
		}
		phase := []string{warmingUp: "warming up", measuring: "measuring", draining: "verifying"}[r.phase.Load()]
		text := fmt.Sprintf("%s, %d confirmed, %.0f/s", phase, total, rate)
		if lost := r.reconnects.Load(); lost > 0 {
			text += ", " + base.Plural(lost, "connection") + " lost"
		}
		return text
	}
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
		return isOver || r.confirmsHaveStopped() || (sum(r.publishers, settledOf) >= confirmed && r.caughtUp(confirmed))
	})
}
