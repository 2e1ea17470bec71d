package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	benchreport "github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
)

// pinnedReport holds the results of pinned.
type pinnedReport struct {
	// Run reports the traffic that passed through the queue while the message was held.
	Run benchreport.Report
	// Bytes is the total size of the message bodies in that traffic.
	Bytes int64
	// Peak is the largest size of the data directory during the traffic. End is the size right after
	// the traffic, and Settled is the size a while later.
	Peak, End, Settled int64
}

// Write prints the report as human-readable text.
func (r pinnedReport) Write(w io.Writer) error {
	if err := r.Run.Write(w); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "  disk         %s went past one unacked message; data directory: peak %s, at the end %s, settled %s\n",
		procstat.MiB(r.Bytes), procstat.MiB(r.Peak), procstat.MiB(r.End), procstat.MiB(r.Settled))
	return err
}

// pinned holds one message unacked while at least the given number of bytes pass through the same
// queue, and measures the size of the broker's data directory. The held message must still be there
// at the end. The argument "settle" is the time that the broker gets to clean up before the final
// measurement.
func pinned(ctx context.Context, target Target, dataDir string, bytes int64, scenario Scenario, settle time.Duration) (pinnedReport, error) {
	scenario.Name, scenario.Queues = "pinned", 1
	scenario.WarmUp, scenario.Duration = 0, 0
	size := scenario.Sizes.Largest()
	scenario.Count = int((bytes + int64(size) - 1) / int64(max(size, 1)))
	r, err := newRun(scenario)
	if err != nil {
		return pinnedReport{}, err
	}
	report := pinnedReport{Bytes: int64(r.Count) * int64(size)}
	err = r.withQueues(ctx, target, func() error {
		conn, ch, err := driver.Dial(target.URLs[0])
		if err != nil {
			return err
		}
		defer conn.Close() // An error from Close does not affect the result.
		held, err := hold(ch, r.queueName(0))
		if err != nil {
			return err
		}
		if err := r.pastPinned(ctx, target, dataDir, &report); err != nil {
			return err
		}
		if err := base.Sleep(ctx, settle); err != nil {
			return err
		}
		if report.Settled, err = directorySize(dataDir); err != nil {
			return err
		}
		return stillHeld(ch, r.queueName(0), held)
	})
	return report, errors.Join(err, fault(report.Run))
}

// pastPinned runs the traffic while the message is held, and samples the data directory's size.
func (r *run) pastPinned(ctx context.Context, target Target, dataDir string, report *pinnedReport) error {
	played := make(chan error, 1)
	go func() {
		var err error
		report.Run, err = r.play(ctx, target)
		played <- err
	}()
	sample := time.NewTicker(200 * time.Millisecond)
	defer sample.Stop()
	for {
		select {
		case <-sample.C:
			// An error is ignored here: if the directory is unreadable, the final measurement fails.
			if size, err := directorySize(dataDir); err == nil {
				report.Peak = max(report.Peak, size)
			}
		case err := <-played:
			if err != nil {
				return err
			}
			report.End, err = directorySize(dataDir)
			report.Peak = max(report.Peak, report.End)
			return err
		}
	}
}

// pinnedBody is the body of the held message.
const pinnedBody = "the old message that a consumer holds"

// hold publishes a message and takes it without acking.
func hold(ch *amqp091.Channel, queue string) (amqp091.Delivery, error) {
	if err := ch.Confirm(false); err != nil {
		return amqp091.Delivery{}, fmt.Errorf("bench: confirm.select: %w", err)
	}
	confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false,
		amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(pinnedBody)})
	if err != nil {
		return amqp091.Delivery{}, fmt.Errorf("bench: publish: %w", err)
	}
	if !confirm.Wait() {
		return amqp091.Delivery{}, errors.New("bench: the message to hold was nacked")
	}
	held, ok, err := ch.Get(queue, false)
	if !ok {
		return held, fmt.Errorf("bench: get the message to hold: %w", cmp.Or(err, errors.New("the queue is empty")))
	}
	return held, nil
}

// stillHeld requeues the held message and checks that it is redelivered.
func stillHeld(ch *amqp091.Channel, queue string, held amqp091.Delivery) error {
	if err := held.Nack(false, true); err != nil {
		return fmt.Errorf("bench: requeue the held message: %w", err)
	}
	again, ok, err := ch.Get(queue, true)
	if err != nil {
		return fmt.Errorf("bench: get the held message: %w", err)
	}
	if !ok || string(again.Body) != pinnedBody || !again.Redelivered {
		return fmt.Errorf("%w: the held message did not come back (found %t, redelivered %t)", errVerification, ok, again.Redelivered)
	}
	return nil
}
