package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	benchreport "github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// BacklogReport holds the results of backlog.
type BacklogReport struct {
	Broker string
	benchreport.Setup
	Messages, Size int
	// Filling is the time taken to fill the queue. Filled is the broker's memory use afterwards, and
	// Disk is the size of its data directory in bytes.
	Filling time.Duration
	Filled  procstat.Usage
	Disk    int64
	// Killed is set if the broker was killed instead of stopped. The field Stopping holds the time
	// taken to kill or stop the broker.
	Killed   bool
	Stopping time.Duration
	// Serving is the time from the restart until the broker reported that it was ready. FirstMessage
	// is the time from the restart until the first delivery.
	Serving, FirstMessage time.Duration
	// Restarted is the memory use right after the restart.
	Restarted procstat.Usage
	// Draining is the time taken to drain the queue. Drained is the memory use afterwards.
	Draining time.Duration
	Drained  procstat.Usage
	// Problems describes each verification failure.
	Problems []string
}

// Write prints the report as human-readable text.
func (r BacklogReport) Write(w io.Writer) error {
	how := "stopped"
	if r.Killed {
		how = "killed"
	}
	rate := func(d time.Duration) float64 { return float64(r.Messages) / d.Seconds() }
	_, err := fmt.Fprintf(w, "%s: a backlog of %d messages of %d bytes\n"+
		"  measured     %s\n"+
		"  filled       %.0f msgs/s; RSS %s, peak %s; disk %s\n"+
		"  %-12s in %.2f s\n"+
		"  restarted    serving after %.2f s, first message after %.2f s; RSS %s\n"+
		"  drained      %.0f msgs/s; RSS %s\n"+
		"  verified     %s\n",
		r.Broker, r.Messages, r.Size, r.Describe(),
		rate(r.Filling), procstat.MiB(r.Filled.RSS), procstat.MiB(r.Filled.PeakRSS), procstat.MiB(r.Disk),
		how, r.Stopping.Seconds(),
		r.Serving.Seconds(), r.FirstMessage.Seconds(), procstat.MiB(r.Restarted.RSS),
		rate(r.Draining), procstat.MiB(r.Drained.RSS), r.verdict())
	return err
}

func (r BacklogReport) verdict() string {
	if len(r.Problems) > 0 {
		return "WRONG: " + strings.Join(r.Problems, "; ")
	}
	return "all there, once each, in order, intact"
}

// backlogOptions configures backlog.
type backlogOptions struct {
	Messages, Size int
	QueueType      string
	// Kill ends the broker with SIGKILL before the restart, instead of stopping it cleanly.
	Kill bool
	// Driver is the client to use; nil means AMQP091.
	Driver driver.Driver
}

// backlog starts the broker that peer describes, fills a queue, restarts the broker, and drains the
// queue with one consumer, checking that all messages arrive in order.
func backlog(ctx context.Context, peer Peer, config launch.Config, o backlogOptions) (BacklogReport, error) {
	report := BacklogReport{Broker: peer.Program.Name(), Messages: o.Messages, Size: o.Size, Killed: o.Kill}
	scenario := throughput()
	scenario.Name, scenario.Publishers, scenario.Consumers, scenario.Window = "backlog", 2, 0, 1000
	scenario.Sizes, scenario.QueueType, scenario.Driver = fixed(o.Size), o.QueueType, o.Driver
	scenario.WarmUp, scenario.Duration, scenario.Count = 0, 0, o.Messages
	if peer.driver != nil {
		scenario.Driver = peer.driver(1)
	}
	r, err := newRun(scenario)
	if err != nil {
		return report, err
	}
	broker, err := launch.Start(ctx, peer.Program, config)
	if err != nil {
		return report, err
	}
	defer func() { broker.Kill() }() // A closure is needed, because the restart assigns a new value to broker.
	if err := r.fill(ctx, broker, &report); err != nil {
		return report, err
	}
	broker, err = restart(ctx, broker, &report)
	if err != nil {
		return report, err
	}
	restarted := now()
	if report.Restarted, err = procstat.Of(broker.PID()); err != nil {
		return report, err
	}
	if err := r.drain(ctx, broker, restarted, &report); err != nil {
		return report, err
	}
	return report, errors.Join(verificationError(report.Problems), stop(ctx, broker))
}

// fill publishes the backlog and closes its connections.
func (r *run) fill(ctx context.Context, broker *launch.Broker, report *BacklogReport) error {
	if err := r.administer(broker.URL(), driver.Admin.Declare); err != nil {
		return err
	}
	start := now()
	filled, err := r.play(ctx, Target{Name: report.Broker, URLs: []string{broker.URL()}, PIDs: []int{broker.PID()}, api: apiOf(broker)})
	if err != nil {
		return err
	}
	report.Filling, report.Setup = time.Duration(now()-start), filled.Setup
	report.Problems = append(report.Problems, filled.Problems...)
	if report.Filled, err = procstat.Of(broker.PID()); err != nil {
		return err
	}
	report.Disk, err = directorySize(broker.Config.DataDir())
	return err
}

func restart(ctx context.Context, broker *launch.Broker, report *BacklogReport) (*launch.Broker, error) {
	start := now()
	if report.Killed {
		broker.Kill()
	} else if err := stop(ctx, broker); err != nil {
		return broker, err
	}
	report.Stopping = time.Duration(now() - start)
	start = now()
	again, err := launch.Start(ctx, broker.Program, broker.Config)
	if err != nil {
		return broker, err
	}
	report.Serving = time.Duration(now() - start)
	return again, nil
}

// stop allows the brokers two minutes to stop, because RabbitMQ stops slowly with a backlog.
func stop(ctx context.Context, brokers interface{ Stop(context.Context) error }) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return brokers.Stop(ctx)
}

// drain consumes the backlog. The argument since is the time at which the restart finished.
func (r *run) drain(ctx context.Context, broker *launch.Broker, since int64, report *BacklogReport) error {
	r.Consumers = 1
	c, err := newConsumer(r, 0, Target{}, broker.URL())
	if err != nil {
		return err
	}
	r.consumers = []*consumer{c}
	start := now()
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() { cancel(c.watch(ctx, Target{})) })
	first, stopWaiting := context.WithTimeout(ctx, r.Drain)
	defer stopWaiting()
	if err := until(first, func() bool { return c.received.Load() > 0 }); err != nil {
		return errors.Join(fmt.Errorf("bench: no message after the restart: %w", err), c.in.Close())
	}
	report.FirstMessage = report.Serving + time.Duration(now()-since)
	err = errors.Join(r.catchUp(ctx), c.in.Close())
	report.Draining = time.Duration(now() - start)
	if err != nil {
		return err
	}
	var verified benchreport.Report
	r.verify(&verified)
	report.Problems = append(report.Problems, verified.Problems...)
	report.Drained, err = procstat.Of(broker.PID())
	return err
}
