package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// searches is how many random offsets longStream finds, and how many times.
const searches = 21

// longStreamReport holds the results of longStream. It leaves the figures about draining empty.
type longStreamReport struct {
	BacklogReport
	// Offsets and Times hold how long each new reader waited for its first message, in ascending order.
	// The wait includes connecting.
	Offsets, Times []time.Duration
	// Replayed is the rate of a replay over the stream protocol on an idle broker, in messages per second.
	Replayed float64
	// Alone is the confirm latency of a quorum queue without a replay.
	Alone report.Latency
	// OverStream and OverAMQP are the results beside a replay over the stream protocol, and over AMQP 0-9-1.
	OverStream, OverAMQP disturbance
}

// disturbance holds a quorum queue's confirm latency, and the messages per second of the replay beside it.
type disturbance struct {
	Confirm  report.Latency
	Replayed float64
}

// Write prints the report as human-readable text.
func (r longStreamReport) Write(w io.Writer) error {
	spread := func(d []time.Duration) string {
		return fmt.Sprintf("p50 %.2f ms  max %.2f ms", d[len(d)/2].Seconds()*1000, d[len(d)-1].Seconds()*1000)
	}
	_, err := fmt.Fprintf(w, "%s: a stream of %d messages of %d bytes\n"+
		"  measured         %s\n"+
		"  filled           %.0f msgs/s; peak RSS %s; disk %s\n"+
		"  restarted        ended in %.2f s, serving after %.2f s; RSS %s\n"+
		"  find an offset   %s\n"+
		"  find a time      %s\n"+
		"  replayed         %.0f msgs/s\n"+
		"  queue's confirm  %s\n"+
		"  beside a replay  %s; %.0f msgs/s over the stream protocol\n"+
		"  beside a replay  %s; %.0f msgs/s over 0-9-1\n"+
		"  verified         %s\n",
		r.Broker, r.Messages, r.Size, r.Describe(), float64(r.Messages)/r.Filling.Seconds(), procstat.MiB(r.Filled.PeakRSS), procstat.MiB(r.Disk),
		r.Stopping.Seconds(), r.Serving.Seconds(), procstat.MiB(r.Restarted.RSS),
		spread(r.Offsets), spread(r.Times), r.Replayed, r.Alone,
		r.OverStream.Confirm, r.OverStream.Replayed, r.OverAMQP.Confirm, r.OverAMQP.Replayed, r.verdict())
	return err
}

// longStream starts a broker, fills a stream over the stream protocol, and restarts the broker. It then
// finds places in the stream, and measures a queue's confirms for the given duration, three times.
func longStream(ctx context.Context, program launch.Program, dir string, o backlogOptions, duration time.Duration) (result longStreamReport, err error) {
	result.BacklogReport = BacklogReport{Broker: program.Name(), Messages: o.Messages, Size: o.Size, Killed: o.Kill}
	addresses := map[string]string{}
	r, err := newRun(Scenario{
		Publishers: 1, Queues: 1, QueueType: "stream", Sizes: fixed(o.Size), Count: o.Messages,
		Window: 20_000, Prefetch: 1000, AckEvery: 500, Driver: driver.Stream{Addresses: addresses},
	})
	if err != nil {
		return result, err
	}
	broker, err := launch.Start(ctx, program, launch.Config{Dir: dir, Stream: true, EndsWithParent: true})
	if err != nil {
		return result, err
	}
	defer func() { broker.Kill() }() // The restart assigns a new value to broker.
	addresses[broker.URL()] = broker.Config.StreamAddress()
	if err := r.fill(ctx, broker, &result.BacklogReport); err != nil {
		return result, err
	}
	if broker, err = restart(ctx, broker, &result.BacklogReport); err != nil {
		return result, err
	}
	if err := r.awaitStream(ctx, broker.URL(), &result); err != nil {
		return result, err
	}
	if err := r.search(ctx, broker.URL(), &result); err != nil {
		return result, err
	}
	if result.Restarted, err = procstat.Of(broker.PID()); err != nil {
		return result, err
	}
	if err := r.disturb(ctx, Target{URLs: []string{broker.URL()}}, duration, &result); err != nil {
		return result, err
	}
	return result, verificationError(result.Problems)
}

// awaitStream adds the wait for the first message to the restart's time. RabbitMQ opens its ports before
// it can serve a stream, and closes the readers' connections until then.
func (r *run) awaitStream(ctx context.Context, url string, result *longStreamReport) error {
	began := time.Now()
	for {
		_, err := r.firstAt(ctx, url, int64(0), new([]time.Duration))
		if err == nil || time.Since(began) > r.Drain || base.Sleep(ctx, 50*time.Millisecond) != nil {
			result.Serving += time.Since(began)
			return err
		}
	}
}

// search finds random offsets, and the times at which their messages were sent.
func (r *run) search(ctx context.Context, url string, result *longStreamReport) error {
	for range searches {
		offset := rand.Int64N(int64(r.Count))
		found, err := r.firstAt(ctx, url, offset, &result.Offsets)
		if err != nil {
			return err
		}
		near, err := r.firstAt(ctx, url, epoch.Add(time.Duration(found.sentAt)), &result.Times)
		if err != nil {
			return err
		}
		// The messages that were in flight at that time may be stored after it. Times are rounded to milliseconds.
		if found.sequence != uint64(offset)+1 || near.sequence > found.sequence || found.sequence-near.sequence > 2*uint64(r.Window) {
			problem := fmt.Sprintf("offset %d led to message %d, and its time to message %d", offset, found.sequence, near.sequence)
			result.Problems = append(result.Problems, problem)
		}
	}
	slices.Sort(result.Offsets)
	slices.Sort(result.Times)
	return nil
}

// firstAt returns the stamp of the first message that a new reader gets, and appends the wait to the list.
func (r *run) firstAt(ctx context.Context, url string, start any, waits *[]time.Duration) (first stamp, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.Drain)
	defer cancel()
	began, arrived := time.Now(), make(chan error, 1)
	in, err := r.Driver.OpenConsumer(url, driver.Route{Queue: r.queueName(0), Start: start}, r.Prefetch, func(d driver.Delivery) {
		if d.Tag == 1 {
			s, err := readStamp(d.Body)
			first, *waits = s, append(*waits, time.Since(began))
			arrived <- err
		}
	})
	if err != nil {
		return first, err
	}
	select {
	case err = <-arrived:
	case err = <-in.Failed():
	case <-ctx.Done():
		err = fmt.Errorf("bench: no message at %v: %w", start, ctx.Err())
	}
	err = errors.Join(err, in.Close())
	return first, err
}

// disturb verifies the whole stream. It then measures a quorum queue's confirms alone, and beside a replay over
// each protocol.
func (r *run) disturb(ctx context.Context, target Target, duration time.Duration, result *longStreamReport) error {
	cost, err := r.replay(ctx, target, 1, &result.Problems)
	result.Replayed = cost.rate
	if err != nil {
		return err
	}
	queue := Latency()
	queue.WarmUp, queue.Duration, queue.Driver = duration/10, duration, driver.Lean{}
	alone, err := Run(ctx, target, queue)
	result.Alone = alone.Confirm
	if err != nil {
		return err
	}
	if result.OverStream, err = r.replayBeside(ctx, target, queue); err != nil {
		return err
	}
	r.Driver = driver.Lean{}
	result.OverAMQP, err = r.replayBeside(ctx, target, queue)
	return err
}

// replayBeside replays the stream again and again, as fast as the broker allows, while the scenario runs.
func (r *run) replayBeside(ctx context.Context, target Target, queue Scenario) (disturbance, error) {
	var replayErr error
	var replaying sync.WaitGroup
	var acks atomic.Uint64
	measuring, done := context.WithCancel(ctx)
	began := time.Now()
	replaying.Go(func() {
		for replayErr == nil {
			_, replayErr = r.readAll(measuring, target.URLs[0], &acks)
		}
	})
	disturbed, err := Run(ctx, target, queue)
	rate := float64(acks.Load()) * float64(r.AckEvery) / time.Since(began).Seconds()
	done()
	replaying.Wait()
	if !errors.Is(replayErr, context.Canceled) {
		err = errors.Join(err, replayErr)
	}
	return disturbance{Confirm: disturbed.Confirm, Replayed: rate}, err
}

func longStreamCommand(binary string) *cli.Command {
	return &cli.Command{
		Name: "long-stream", Usage: "fill a stream, restart the broker, search the stream, and replay it beside a queue",
		Flags: append(brokerFlags(binary),
			&cli.IntFlag{Name: "messages", Value: 10_000_000, Usage: "length of the stream"},
			&cli.StringFlag{Name: "size", Value: "32", Usage: "body size: 1024, 1KiB"},
			&cli.DurationFlag{Name: "duration", Value: 3 * time.Second, Usage: "time to measure the queue's confirms, alone and beside each replay"},
			&cli.BoolFlag{Name: "kill", Usage: "kill the broker (SIGKILL) instead of stopping it"},
		),
		Action: func(c *cli.Context) error {
			peer, err := peerOf(c.String("broker"), c.String("binary"))
			size, sizeErr := parseSize(c.String("size"))
			if err = cmp.Or(err, sizeErr); err != nil {
				return err
			}
			if peer.driver != nil || !peer.supports(Scenario{Streams: true}) {
				return fmt.Errorf("bench: %s doesn't have the stream protocol: use --broker mirrormq or rabbitmq", peer.Name())
			}
			return inDirectory(c.String("dir"), func(own string) error {
				options := backlogOptions{Messages: c.Int("messages"), Size: size, Kill: c.Bool("kill")}
				report, err := longStream(c.Context, peer.Program, own, options, c.Duration("duration"))
				return show(c, report, err)
			})
		},
	}
}
