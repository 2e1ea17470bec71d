package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/bench/report"
)

// measureIdle measures idle brokers: first without clients, then with the scenario's connections and
// queues. The clients only keep their connections alive, which amqp091-go does with a heartbeat
// every 10 s.
func (r *run) measureIdle(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{
		Broker: target.Name, Scenario: r.Name, Brokers: len(target.URLs), Written: -1, Fsyncs: -1, Allocations: -1,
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
		clients := make([]driver.Admin, r.Connections)
		defer func() { err = errors.Join(err, closeClients(clients)) }()
		err = each(len(clients), func(i int) (err error) {
			clients[i], err = r.Driver.OpenAdmin(target.URLs[i%len(target.URLs)])
			return err
		})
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
func closeClients(clients []driver.Admin) error {
	var lost atomic.Int64
	err := each(len(clients), func(i int) error {
		if clients[i] != nil && clients[i].Close() != nil {
			lost.Add(1)
		}
		return nil
	})
	if n := lost.Load(); n > 0 {
		return fmt.Errorf("bench: %d of %d idle connections were lost", n, len(clients))
	}
	return err
}

// watchIdle lets the brokers settle for the time of a warm-up, and then measures.
func (r *run) watchIdle(ctx context.Context, target Target) (report.Idle, error) {
	if err := r.wait(ctx, r.WarmUp, 0); err != nil {
		return report.Idle{}, err
	}
	start := now()
	before, err := procstat.Of(target.PIDs...)
	if err != nil {
		return report.Idle{}, err
	}
	if err := r.wait(ctx, r.Duration, 0); err != nil {
		return report.Idle{}, err
	}
	after, err := procstat.Of(target.PIDs...)
	return report.Idle{Measured: time.Duration(now() - start), CPU: after.CPU - before.CPU, RSS: after.RSS}, err
}

// rest waits for Scenario.Rest, if set, and then measures the brokers' memory.
// REQUIRES: all workers are closed.
func (r *run) rest(ctx context.Context, target Target, result *report.Report) error {
	if r.Rest <= 0 || len(target.PIDs) == 0 {
		return nil
	}
	if err := r.wait(ctx, r.Rest, 0); err != nil {
		return err
	}
	usage, err := procstat.Of(target.PIDs...)
	result.RestedRSS = usage.RSS
	return err
}
