package bench

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
)

func (s *Scenario) validateStreams() error {
	switch {
	case s.KillAfter > 0 || s.Backlog || s.FanOut || s.Queues > 1 || s.QueueType != "stream":
		return errors.New("bench: the scenario streams takes none of --kill-after, --fill-first, --fan-out, --queues and --queue-type")
	case s.Consumers < 1:
		return errors.New("bench: the scenario streams needs --consumers for its replay")
	}
	return nil
}

// streamCost is the result of one step of the scenario streams. Both figures are -1 if they are unknown.
type streamCost struct {
	rate float64 // in messages per second
	cpu  float64 // the brokers' nanoseconds for each message
}

// streamCosts holds the results of publishing, of a replay by one reader, and of a replay by several.
type streamCosts [3]streamCost

// measureStreams plays the steps over AMQP 0-9-1, and on a new stream over the stream protocol.
func (r *run) measureStreams(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{Broker: target.Name, Scenario: r.Name, Written: -1, Fsyncs: -1, Allocations: -1}
	first, err := r.playStream(ctx, target, r.Driver, &result)
	second := streamCosts{{-1, -1}, {-1, -1}, {-1, -1}}
	if target.Driver != nil { // JetStream has one protocol, which is compared with both.
		second = first
	} else if err == nil && len(target.Stream) > 0 {
		second, err = r.playStream(ctx, target, driver.Stream{Addresses: target.Stream}, &result)
	}
	for i, costs := range []streamCosts{first, second} {
		for step, cost := range costs {
			key := []string{"amqp_", "stream_"}[i] + []string{"publish", "replay", "readers"}[step]
			name := []string{"0-9-1: ", "stream protocol: "}[i] + []string{"publish and follow", "replay, one reader", "replay, all readers"}[step]
			result.Patterns = append(result.Patterns,
				report.Pattern{Key: key + "_rate", Name: name + ", msgs/s", Rate: cost.rate},
				report.Pattern{Key: key + "_cpu_ns", Name: "broker CPU ns/msg", Rate: cost.cpu})
		}
	}
	return result, cmp.Or(err, fault(result))
}

// playStream fills a stream while one reader follows, and replays it twice. It adds the messages and the
// problems to the report.
func (r *run) playStream(ctx context.Context, target Target, by driver.Driver, result *report.Report) (costs streamCosts, err error) {
	scenario := r.Scenario
	scenario.Driver, scenario.Consumers = by, 1
	one, err := newRun(scenario)
	if err != nil {
		return costs, err
	}
	err = one.withQueues(ctx, target, func() error {
		if err := one.awaitReplicas(ctx, target); err != nil {
			return err
		}
		played, err := one.play(ctx, target)
		costs[0] = costOf(played.Rate()*played.Measured.Seconds(), played.Measured, played.BrokerCPU)
		result.Total, result.PeakRSS = result.Total+played.Total, played.PeakRSS
		result.Problems = append(result.Problems, played.Problems...)
		for i, readers := range []int{1, r.Consumers} {
			if err == nil {
				costs[1+i], err = one.replay(ctx, target, readers, &result.Problems)
			}
		}
		return err
	})
	return costs, err
}

// awaitReplicas waits until each broker accepts a reader. RabbitMQ refuses one until the broker's replica runs.
func (r *run) awaitReplicas(ctx context.Context, target Target) error {
	ctx, cancel := context.WithTimeout(ctx, r.Drain)
	defer cancel()
	return each(len(target.URLs), func(i int) error {
		for {
			in, err := r.Driver.OpenConsumer(target.URLs[i], r.source(0), r.Prefetch, func(driver.Delivery) {})
			if err == nil {
				return in.Close()
			}
			if base.Sleep(ctx, 100*time.Millisecond) != nil {
				return err
			}
		}
	})
}

func costOf(messages float64, took, cpu time.Duration) streamCost {
	if messages == 0 {
		return streamCost{-1, -1}
	}
	return streamCost{messages / took.Seconds(), cmp.Or(float64(cpu)/messages, -1)}
}

// replay lets each reader read and verify all that the run has published. The time includes connecting.
func (r *run) replay(ctx context.Context, target Target, readers int, problems *[]string) (streamCost, error) {
	before, err := r.snapshot(ctx, target)
	if err != nil {
		return streamCost{}, err
	}
	seen, errs := make([]*ledger, readers), make([]error, readers)
	var reading sync.WaitGroup
	for i := range readers {
		reading.Go(func() { seen[i], errs[i] = r.readAll(ctx, target.URLs[i%len(target.URLs)], new(atomic.Uint64)) })
	}
	reading.Wait()
	after, err := r.snapshot(ctx, target)
	if err = cmp.Or(cmp.Or(errs...), err); err != nil {
		return streamCost{}, err
	}
	var sent []uint64
	for _, p := range r.publishers {
		sent = append(sent, p.sent.Load())
	}
	for _, l := range seen {
		*problems = append(*problems, l.problems(sent)...)
	}
	messages := float64(readers) * float64(sum(r.publishers, sentOf))
	return costOf(messages, time.Duration(after.at-before.at), after.broker.CPU-before.broker.CPU), nil
}

// readAll reads the stream from its start, until it has the published number of messages or deliveries stop.
// Unlike a consumer it reads no clock for a message, which would cost more than the broker's work. It counts its acks.
func (r *run) readAll(ctx context.Context, url string, acks *atomic.Uint64) (_ *ledger, err error) {
	seen, total := newLedger(r.Publishers, r.id), sum(r.publishers, sentOf)
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var in driver.Consumer
	opened, complete := make(chan struct{}), make(chan struct{})
	in, err = r.Driver.OpenConsumer(url, r.source(0), r.Prefetch, func(d driver.Delivery) {
		seen.note(d)
		if d.Tag%uint64(r.AckEvery) == 0 && d.Tag < total {
			<-opened
			acks.Add(1)
			if in.Ack(d.Tag, r.AckEvery > 1) != nil {
				end(errors.New("bench: a reader can't ack"))
			}
		}
		if d.Tag == total {
			close(complete)
		}
	})
	close(opened)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	for {
		before := acks.Load()
		select {
		case <-complete:
			return seen, nil
		case err := <-in.Failed():
			return nil, err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(r.Drain):
			if acks.Load() == before { // The ledger shows the missing messages.
				return seen, nil
			}
		}
	}
}
