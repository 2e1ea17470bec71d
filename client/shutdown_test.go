package client_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestAPublishWhoseContextEndsReturnsAnError(t *testing.T) {
	parallel(t)
	between, through := newProxy(t, start(t))
	c := dial(t, through, quick())
	p := producer(t, c, client.ProducerConfig{Window: 1})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	between.Break()
	wait.For(t, "the loss of both connections", func() bool { return c.Stats().Reconnects == 2 })
	late, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	for _, ctx := range []context.Context{ended, late} {
		err := p.PublishBatch(ctx, make([]client.Message, 50))
		failed, is := errors.AsType[*client.BatchError](err)
		if !is || len(failed.Unwrap()) != 50 || !errors.Is(err, client.ErrNotSent) || !errors.Is(err, ctx.Err()) {
			t.Errorf("PublishBatch = %v, want a BatchError with 50 messages that were not sent", err)
		}
	}
	confirmation, err := p.PublishAsync(ended, client.Message{})
	<-confirmation.Done()
	if again := confirmation.Wait(deadline(t)); err == nil || !errors.Is(again, err) {
		t.Errorf("PublishAsync = %v and its confirmation has %v, want the same error twice", err, again)
	}
	_, inspected := c.Inspect(late, "q")
	for _, err := range []error{p.Publish(late, client.Message{}), inspected} {
		testsupport.ExpectText(t, "the error", fmt.Sprint(err), "no connection (")
	}
}

func TestZeroValuesAndNilGiveErrors(t *testing.T) {
	parallel(t)
	c := setup(t)
	for name, err := range map[string]error{
		"Ack":     new(client.Delivery).Ack(),
		"Wait":    client.Confirmation{}.Wait(deadline(t)),
		"Declare": c.Declare(deadline(t), nil),
		"Delete":  c.Delete(deadline(t), nil),
		"Reply":   producer(t, c, client.ProducerConfig{}).Reply(deadline(t), nil, client.Message{}),
		"Error":   errors.New(new(client.BatchError).Error()),
	} {
		if err == nil {
			t.Errorf("%s returned nil, want an error", name)
		}
	}
}

func TestAnEndedContextPurgesNothing(t *testing.T) {
	parallel(t)
	c := setup(t)
	publish(t, c, "q", "x")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Purge(ended, "q"); !errors.Is(err, context.Canceled) {
		t.Errorf("Purge = %v, want context.Canceled", err)
	}
	if left := bodies(take(t, c, "q")); left != "[x]" {
		t.Errorf("BROKEN PROMISE: the queue holds %s, want [x]", left)
	}
}

// stoppedWorker consumes the queue "work", and stops as soon as it has a message.
type stoppedWorker func(ctx context.Context, stop func(), c *client.Client) error

// interrupted returns a worker whose handler gives up when a context ends: its own one, or the consumer's.
func interrupted(config client.ConsumerConfig, own bool) stoppedWorker {
	return func(ctx context.Context, stop func(), c *client.Client) error {
		return c.Consume(ctx, "work", config, func(handling context.Context, _ *client.Delivery) error {
			stop()
			if own {
				<-handling.Done()
				return errors.New("an error that wraps nothing")
			}
			return fmt.Errorf("query: %w", ctx.Err())
		})
	}
}

var stoppedWorkers = map[string]stoppedWorker{
	"the only attempt":    interrupted(client.ConsumerConfig{Drain: time.Millisecond, Retry: client.Retry{Attempts: 1}}, true),
	"ThenDeadLetter":      interrupted(client.ConsumerConfig{Drain: time.Millisecond, Retry: client.Retry{Attempts: 1}, OnFailure: client.ThenDeadLetter}, true),
	"RetryPauses":         interrupted(client.ConsumerConfig{Drain: time.Millisecond, RetryPauses: []time.Duration{time.Hour}}, true),
	"the outer context":   interrupted(client.ConsumerConfig{RetryPauses: []time.Duration{time.Hour}}, false),
	"a pause of the loop": interrupted(client.ConsumerConfig{Retry: client.Retry{Min: time.Hour}}, false),
	"batches": func(ctx context.Context, stop func(), c *client.Client) error {
		config := client.ConsumerConfig{Drain: time.Millisecond, Retry: client.Retry{Attempts: 1}, OnFailure: client.ThenDeadLetter}
		return c.ConsumeBatches(ctx, "work", 2, time.Hour, config, func(ctx context.Context, _ []*client.Delivery) error {
			stop()
			<-ctx.Done()
			return ctx.Err()
		})
	},
	"break": func(ctx context.Context, _ func(), c *client.Client) error {
		for _, err := range c.Deliveries(ctx, "work", client.ConsumerConfig{}) {
			return err
		}
		return ctx.Err()
	},
	"Close without time": func(ctx context.Context, stop func(), c *client.Client) error {
		err := c.Consume(context.WithoutCancel(ctx), "work", client.ConsumerConfig{}, func(context.Context, *client.Delivery) error {
			stop()
			_ = c.Close(ctx) // It reports that its context has ended.
			return nil
		})
		if errors.Is(err, client.ErrClosed) {
			return nil
		}
		return err
	},
}

func TestAShutdownCostsNoAttempt(t *testing.T) {
	t.Parallel()
	for name, worker := range stoppedWorkers {
		for kind, retry := range map[string]*client.DelayedRetry{"a limit": nil, "delayed retry": {Min: time.Hour}} {
			t.Run(name+" with "+kind, func(t *testing.T) {
				t.Parallel()
				url := mirrormqtest.Start(t).URL()
				c := dial(t, url, quick())
				declare(t, c, client.Queue{Name: "dead"}, client.Queue{
					Name: "work", Type: client.QuorumQueue, DeliveryLimit: 1, DelayedRetry: retry, DeadLetter: &client.DeadLetter{RoutingKey: "dead"},
				})
				publish(t, c, "work", "a", "b", "c", "d")
				for range 3 {
					ctx, stop := context.WithCancel(deadline(t))
					testsupport.Must(t, worker(ctx, stop, dial(t, url, logged(t))))
					stop()
				}
				left := take(t, c, "work")
				if got := bodies(left); got != "[a b c d]" {
					t.Errorf("BROKEN PROMISE: after three stops, %s are ready, want [a b c d]", got)
				}
				for _, d := range left {
					if d.Headers[client.AttemptsHeader] != nil {
						t.Errorf("%s has the headers %v, want no failed attempt", d.Body, d.Headers)
					}
				}
			})
		}
	}
}

// The loop keeps "poison" unsettled, and panics at the next message. Only those two have failed.
func TestALoopThatPanicsReachesTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), quick())
	declare(t, c, client.Queue{Name: "dead"},
		client.Queue{Name: "work", Type: client.QuorumQueue, DeliveryLimit: 1, DeadLetter: &client.DeadLetter{RoutingKey: "dead"}})
	publish(t, c, "work", "poison", "good", "last", "unseen")
	for range 2 {
		func() {
			defer func() {
				if value := recover(); value != "the batch fails" {
					t.Errorf("the loop ended with the panic %v, want the body's own", value)
				}
			}()
			for d, err := range c.Deliveries(deadline(t), "work", client.ConsumerConfig{}) {
				testsupport.Must(t, err)
				switch string(d.Body) {
				case "good":
					testsupport.Must(t, d.Ack())
				case "last":
					panic("the batch fails")
				}
			}
		}()
	}
	if got := fmt.Sprintf("%s %s %s", next(t, c, "dead").Body, next(t, c, "dead").Body, bodies(take(t, c, "work"))); got != "poison last [unseen]" {
		t.Errorf("the dead letters and the rest are %q, want poison last [unseen]", got)
	}
}

func TestAStopLosesNoMessageWithNoAck(t *testing.T) {
	parallel(t)
	c := setup(t)
	var all []string
	for i := range 100 {
		all = append(all, strconv.Itoa(i))
	}
	publish(t, c, "q", all...)
	ctx, stop := context.WithCancel(deadline(t))
	defer stop()
	handled := 0
	testsupport.Must(t, c.Consume(ctx, "q", client.ConsumerConfig{NoAck: true}, func(context.Context, *client.Delivery) error {
		handled++
		stop()
		return nil
	}))
	if left := len(take(t, c, "q")); handled+left != len(all) {
		t.Errorf("BROKEN PROMISE: %d messages are handled and %d are left, want %d in all", handled, left, len(all))
	}
}

// The copy is stored, and its confirm arrives only after Drain.
func TestAShutdownDoublesNoRetry(t *testing.T) {
	t.Parallel()
	server := mirrormqtest.Start(t)
	c := dial(t, server.URL(), quick())
	declare(t, c, client.Queue{Name: "q"})
	publish(t, c, "q", "x")
	between, through := newProxy(t, server.URL())
	ctx, stop := context.WithCancel(deadline(t))
	defer stop()
	config := client.ConsumerConfig{RetryPauses: []time.Duration{time.Millisecond, time.Millisecond}, Drain: time.Millisecond, Prefetch: 1}
	handling, ended := make(chan context.Context, 1), make(chan error, 1)
	worker := dial(t, through, logged(t))
	go func() {
		ended <- worker.Consume(ctx, "q", config, func(ctx context.Context, d *client.Delivery) error {
			// The channel for the copies opens in the background, and needs answers. The first copy proves that it is open.
			if d.Attempt == 2 {
				between.Set(proxy.Passes, proxy.Silent)
				handling <- ctx
			}
			return errors.New("no")
		})
	}()
	drained := await(t, handling, "the handler").Done()
	wait.For(t, "the copy", func() bool {
		q, err := c.Inspect(deadline(t), "q")
		return err == nil && q.Messages == 1
	})
	stop()
	await(t, drained, "the end of Drain")
	between.Heal()
	testsupport.Must(t, await(t, ended, "the end of Consume"))
	if left := bodies(take(t, c, "q")); left != "[x]" {
		t.Errorf("the queue holds %s, want only the copy", left)
	}
}

func TestCloseEndsWithItsContextIfTheBrokerIsSilent(t *testing.T) {
	parallel(t)
	between, through := newProxy(t, start(t))
	c := dial(t, through, quick())
	producer(t, c, client.ProducerConfig{})
	between.Set(proxy.Silent, proxy.Silent)
	defer between.Heal()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	begun := time.Now()
	err := c.Close(ctx)
	if took := time.Since(begun); !errors.Is(err, context.DeadlineExceeded) || took > 2500*time.Millisecond {
		t.Errorf("Close = %v after %v, want the context's error before a connection's timeout of 3 s", err, took)
	}
}

func TestABrokersStopCostsNoAttempt(t *testing.T) {
	t.Parallel()
	dir := mirrormqtest.Dir(t.TempDir())
	for restarts := range 3 {
		server := mirrormqtest.Start(t, dir)
		c := dial(t, server.URL(), quick())
		if restarts == 0 {
			declare(t, c, client.Queue{Name: "q", Type: client.QuorumQueue, DeliveryLimit: 1})
			publish(t, c, "q", "x")
		}
		held := false
		for d, err := range c.Deliveries(deadline(t), "q", client.ConsumerConfig{UntilEmpty: true}) {
			testsupport.Must(t, err)
			testsupport.Must(t, server.Stop())
			held = string(d.Body) == "x"
			break
		}
		if !held {
			t.Fatalf("BROKEN PROMISE: the message is gone after %d restarts", restarts)
		}
		testsupport.Must(t, c.Close(deadline(t)))
	}
}
