package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
)

// idleReport holds the results of idle.
type idleReport struct {
	Broker string
	report.Setup
	Connections, Channels int
	// Opening is how long it took to open all connections.
	Opening time.Duration
	// Before and After are the broker's memory without and with the connections.
	Before, After procstat.Usage
}

// Write prints the report as human-readable text.
func (r idleReport) Write(w io.Writer) error {
	grown := r.After.RSS - r.Before.RSS
	_, err := fmt.Fprintf(w, "%s: %d idle connections of %d channels, opened in %.1f s\n"+
		"  measured     %s\n"+
		"  broker       RSS %s, was %s: %.1f KiB per connection; peak %s\n",
		r.Broker, r.Connections, r.Channels, r.Opening.Seconds(), r.Describe(),
		procstat.MiB(r.After.RSS), procstat.MiB(r.Before.RSS), float64(grown)/1024/float64(r.Connections), procstat.MiB(r.After.PeakRSS))
	return err
}

// filesFor raises the open-file limit to fit the given number of connections. Brokers that are
// started later inherit the limit. Raising the limit may need privileges.
func filesFor(connections int) error { return raiseFileLimit(uint64(connections) + 1024) }

// idle opens connections with the given number of channels each, leaves them idle for the given
// duration, and reports the broker's memory. The calling process needs resources too: amqp091-go uses
// a few goroutines and buffers for each connection.
func idle(ctx context.Context, target Target, connections, channels int, settle time.Duration) (idleReport, error) {
	result := idleReport{Broker: target.Name, Connections: connections, Channels: channels}
	if len(target.PIDs) == 0 {
		return result, errors.New("bench: idle measures a process: give its id with --pid")
	}
	if connections < 1 || channels < 0 {
		return result, fmt.Errorf("bench: invalid numbers: %d connections with %d channels each", connections, channels)
	}
	var err error
	if result.Before, err = procstat.Of(target.PIDs...); err != nil {
		return result, err
	}
	start := now()
	conns, err := open(connections, func(int) (*amqp091.Connection, error) { return openIdle(ctx, target.URLs[0], channels) })
	defer func() { _ = closeClients(conns) }() // the measurement is over
	if err != nil {
		return result, fmt.Errorf("bench: opened only %d of %d connections: %w", len(conns), connections, err)
	}
	result.Opening = time.Duration(now() - start)
	if err := base.Sleep(ctx, settle); err != nil {
		return result, err
	}
	if slices.ContainsFunc(conns, (*amqp091.Connection).IsClosed) {
		return result, errors.New("bench: the broker closed an idle connection")
	}
	result.After, err = procstat.Of(target.PIDs...)
	result.Setup = target.describe(ctx, "", "")
	result.Client = driver.Name(driver.AMQP091{})
	return result, err
}

// openIdle opens a connection and its channels. It returns the connection even if a channel fails.
func openIdle(ctx context.Context, url string, channels int) (*amqp091.Connection, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	conn, err := amqp091.Dial(url)
	for i := 0; i < channels && err == nil; i++ {
		_, err = conn.Channel()
	}
	return conn, err
}

// measureIdle measures idle brokers: first without clients, then with the scenario's connections and
// queues. The clients do nothing except keep their connections alive. For that, amqp091-go sends a
// heartbeat every 10 s.
func (r *run) measureIdle(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{
		Broker: target.Name, Scenario: r.Name, Written: -1, Fsyncs: -1, Allocations: -1,
		Connections: r.Connections, Queues: r.Queues,
	}
	if len(target.PIDs) == 0 {
		return result, nil // no process to measure
	}
	var err error
	if result.Alone, err = r.watchIdle(ctx, target); err != nil {
		return result, err
	}
	err = r.withQueues(ctx, target, func() (err error) {
		clients, err := open(r.Connections, func(i int) (driver.Admin, error) { return r.Driver.OpenAdmin(target.URLs[i%len(target.URLs)]) })
		defer func() { err = errors.Join(err, closeClients(clients)) }()
		if err != nil {
			return err
		}
		result.Connected, err = r.watchIdle(ctx, target)
		return err
	})
	return result, err
}

// closeClients closes the clients that were opened. It fails if the broker has already closed one,
// because the measurement then covered too few connections.
func closeClients[C io.Closer](clients []C) error {
	var lost atomic.Int64
	err := each(len(clients), func(i int) error {
		if clients[i].Close() != nil {
			lost.Add(1)
		}
		return nil
	})
	if n := lost.Load(); n > 0 {
		return fmt.Errorf("bench: %d of %d idle connections were lost", n, len(clients))
	}
	return err
}

// watchIdle lets the brokers settle for the scenario's warm-up time, and then measures their CPU
// time and memory.
func (r *run) watchIdle(ctx context.Context, target Target) (report.Idle, error) {
	if err := base.Sleep(ctx, r.WarmUp); err != nil {
		return report.Idle{}, err
	}
	start := now()
	before, err := procstat.Of(target.PIDs...)
	if err != nil {
		return report.Idle{}, err
	}
	if err := base.Sleep(ctx, r.Duration); err != nil {
		return report.Idle{}, err
	}
	after, err := procstat.Of(target.PIDs...)
	return report.Idle{
		Measured: time.Duration(now() - start), CPU: after.CPU - before.CPU, Switches: after.Switches - before.Switches,
		RSS: after.RSS, Anonymous: after.Anonymous,
	}, err
}

// rest waits for Scenario.Rest, if set, and then measures the brokers' memory.
// REQUIRES: all workers are closed.
func (r *run) rest(ctx context.Context, target Target, result *report.Report) error {
	if r.Rest <= 0 || len(target.PIDs) == 0 {
		return nil
	}
	if err := base.Sleep(ctx, r.Rest); err != nil {
		return err
	}
	usage, err := procstat.Of(target.PIDs...)
	result.RestedRSS, result.RestedAnonymous = usage.RSS, usage.Anonymous
	return err
}
