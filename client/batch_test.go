package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// inBackground runs a consumer. stop ends it and waits for it; the end of the test does so too.
func inBackground(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := run(ctx); err != nil {
			t.Errorf("the consumer ended with %v, want nil", err)
		}
	}()
	stop = func() {
		cancel()
		await(t, done, "the consumer's end")
	}
	t.Cleanup(stop)
	return stop
}

func batchBodies(batch []*client.Delivery) string {
	var list []string
	for _, d := range batch {
		list = append(list, string(d.Body))
	}
	return strings.Join(list, " ")
}

// deadLettered declares the queue "work", whose dead letters go to the queue "dead".
func deadLettered(t *testing.T, c *client.Client) {
	t.Helper()
	declare(t, c, client.Queue{Name: "dead"}, client.Queue{Name: "work", DeadLetter: &client.DeadLetter{RoutingKey: "dead"}})
}

// next waits for a queue's next message, and acks it.
func next(t *testing.T, c *client.Client, queue string) *client.Delivery {
	t.Helper()
	for d, err := range c.Deliveries(deadline(t), queue, client.ConsumerConfig{}) {
		if err == nil {
			err = d.Ack()
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	t.Fatalf("timed out waiting for a message in %s", queue)
	return nil
}

func TestBatchesAboveTheDefaultPrefetchFill(t *testing.T) {
	parallel(t)
	c := setup(t)
	messages := make([]client.Message, 1000)
	for i := range messages {
		messages[i] = client.Message{RoutingKey: "q", Body: []byte(strconv.Itoa(i))}
	}
	if err := producer(t, c, client.ProducerConfig{}).PublishBatch(deadline(t), messages); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	seen := 0
	err := c.ConsumeBatches(ctx, "q", 250, time.Hour, client.ConsumerConfig{}, func(_ context.Context, batch []*client.Delivery) error {
		if len(batch) != 250 || string(batch[0].Body) != strconv.Itoa(seen) {
			t.Errorf("the batch has %d messages from %s, want 250 from %d", len(batch), batch[0].Body, seen)
		}
		if seen += len(batch); seen == len(messages) {
			cancel()
		}
		clear(batch) // The slice is the handler's own.
		return nil
	})
	if left := take(t, c, "q"); err != nil || seen != len(messages) || len(left) > 0 {
		t.Errorf("handled %d messages, left %d, error %v; want all handled and acked", seen, len(left), err)
	}
}

func TestAPartialBatchGoesAfterItsWait(t *testing.T) {
	parallel(t)
	c := setup(t)
	const wait = 100 * time.Millisecond
	batches := make(chan string, 2)
	inBackground(t, func(ctx context.Context) error {
		return c.ConsumeBatches(ctx, "q", 10, wait, client.ConsumerConfig{}, func(_ context.Context, batch []*client.Delivery) error {
			batches <- batchBodies(batch)
			return nil
		})
	})
	for _, body := range []string{"a", "b"} {
		begun := time.Now()
		publish(t, c, "q", body)
		if got := await(t, batches, "a partial batch"); got != body || time.Since(begun) < wait {
			t.Errorf("got %q after %v, want %q after at least %v", got, time.Since(begun), body, wait)
		}
	}
}

// The message c is in the batch once the consumer has taken d, and d may be in the batch or requeued.
func TestTheLastBatchIsHandledAndAckedAtShutdown(t *testing.T) {
	for _, how := range []string{"cancel", "close"} {
		t.Run(how, func(t *testing.T) {
			parallel(t)
			url := start(t)
			c, other := dial(t, url, logged(t)), dial(t, url, quick())
			declare(t, c, client.Queue{Name: "q", Type: client.QuorumQueue})
			publish(t, c, "q", "a", "b", "c", "d")
			ctx, cancel := context.WithCancel(deadline(t))
			defer cancel()
			handled, ended := "", make(chan error, 1)
			go func() {
				ended <- c.ConsumeBatches(ctx, "q", 100, time.Hour, client.ConsumerConfig{}, func(ctx context.Context, batch []*client.Delivery) error {
					handled += batchBodies(batch)
					return ctx.Err()
				})
			}()
			wait.For(t, "four deliveries", func() bool { return c.Stats().Delivered == 4 })
			want := client.ErrClosed
			if how == "cancel" {
				want = nil
				cancel()
			} else if err := c.Close(deadline(t)); err != nil {
				t.Fatal(err)
			}
			if err := await(t, ended, "the consumer's end"); !errors.Is(err, want) {
				t.Errorf("the consumer ended with %v, want %v", err, want)
			}
			if got := handled + bodies(take(t, other, "q")); got != "a b c d[]" && got != "a b c[d]" {
				t.Errorf("handled[left] is %s, want each message once, and a, b and c handled", got)
			}
		})
	}
}

func TestOnlyTheUnsettledPartOfABatchIsRetried(t *testing.T) {
	parallel(t)
	var observed countingObserver
	config := logged(t)
	config.Observer = &observed
	c := dial(t, start(t), config)
	deadLettered(t, c)
	publish(t, c, "work", "good", "bad", "x", "y")
	calls := make(chan string, 10)
	consuming := client.ConsumerConfig{OnFailure: client.ThenDeadLetter, Retry: client.Retry{Attempts: 2, Min: time.Millisecond}}
	stop := inBackground(t, func(ctx context.Context) error {
		return c.ConsumeBatches(ctx, "work", 4, time.Hour, consuming, func(_ context.Context, batch []*client.Delivery) error {
			calls <- fmt.Sprint(batch[0].Attempt, ": ", batchBodies(batch))
			if len(batch) == 4 {
				panic(fmt.Sprint("the handler breaks after ", batch[0].Ack(), batch[1].Reject()))
			}
			return errors.New("no")
		})
	})
	dead := []string{string(next(t, c, "dead").Body), string(next(t, c, "dead").Body), string(next(t, c, "dead").Body)}
	stop()
	slices.Sort(dead)
	if got := fmt.Sprint(<-calls, ", ", <-calls, ", ", dead, len(calls)); got != "1: good bad x y, 2: x y, [bad x y] 0" {
		t.Errorf("the calls and dead letters are %q, want a second call with x and y, and bad, x and y dead", got)
	}
	if got := observed.failed.Load(); got != 6 {
		t.Errorf("the observer saw %d failures, want one for each message of both calls, 6", got)
	}
}

// countingObserver counts the handler errors that it is told of.
type countingObserver struct{ failed atomic.Int64 }

func (*countingObserver) Publish(context.Context, *client.Message) func(error) { return nil }

func (o *countingObserver) Process(ctx context.Context, _ *client.Delivery) (context.Context, func(error)) {
	return ctx, func(err error) {
		if err != nil {
			o.failed.Add(1)
		}
	}
}

func TestABatchHoldsNoMessageTwiceAfterAReconnect(t *testing.T) {
	parallel(t)
	url := start(t)
	between, through := newProxy(t, url)
	c, other := dial(t, through, logged(t)), dial(t, url, quick())
	declare(t, c, client.Queue{Name: "q"})
	publish(t, other, "q", "a", "b")
	batches := make(chan string, 3)
	stop := inBackground(t, func(ctx context.Context) error {
		return c.ConsumeBatches(ctx, "q", 3, time.Hour, client.ConsumerConfig{}, func(_ context.Context, batch []*client.Delivery) error {
			batches <- batchBodies(batch)
			return nil
		})
	})
	wait.For(t, "two deliveries", func() bool { return c.Stats().Delivered == 2 })
	between.Cut()
	wait.For(t, "two redeliveries", func() bool { return c.Stats().Redelivered == 2 })
	publish(t, other, "q", "c")
	if got := await(t, batches, "a batch"); got != "a b c" {
		t.Errorf("the batch is %q, want a b c", got)
	}
	stop()
	if left := bodies(take(t, other, "q")); left != "[]" {
		t.Errorf("the queue still holds %s, want nothing", left)
	}
}

func TestAStuckBatchHandlerIsAbandoned(t *testing.T) {
	parallel(t)
	c := setup(t)
	publish(t, c, "q", "a", "b", "c")
	release := make(chan struct{})
	defer close(release)
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	err := c.ConsumeBatches(ctx, "q", 2, time.Hour, client.ConsumerConfig{Drain: time.Millisecond}, func(context.Context, []*client.Delivery) error {
		cancel()
		<-release
		return nil
	})
	if left := take(t, c, "q"); !errors.Is(err, client.ErrAbandoned) || len(left) != 3 {
		t.Errorf("got %v and %s in the queue, want ErrAbandoned and all three messages", err, bodies(left))
	}
}

func TestInvalidBatchesAndPausesAreRefused(t *testing.T) {
	parallel(t)
	c := setup(t)
	second := []time.Duration{time.Second}
	for _, bad := range []struct {
		want, queue string
		size        int
		wait        time.Duration
		config      client.ConsumerConfig
	}{
		{"batch size 0", "q", 0, 1, client.ConsumerConfig{}},
		{"batch size 65536", "q", 65536, 1, client.ConsumerConfig{}},
		{"batch wait 0s", "q", 1, 0, client.ConsumerConfig{}},
		{"would never fill", "q", 10, 1, client.ConsumerConfig{Prefetch: 9}},
		{"Concurrency -1", "q", 10, 1, client.ConsumerConfig{Concurrency: -1}},
		{"each pause must be", "q", 1, 1, client.ConsumerConfig{RetryPauses: []time.Duration{1, 10, 60}}},
		{"can't be combined", "q", 1, 1, client.ConsumerConfig{RetryPauses: second, NoAck: true}},
		{"can't be combined", "q", 1, 1, client.ConsumerConfig{RetryPauses: second, Retry: client.Retry{Attempts: 2}}},
		{"no queue 'gone'", "gone", 65535, 1, client.ConsumerConfig{RetryPauses: second}},
	} {
		if err := c.ConsumeBatches(deadline(t), bad.queue, bad.size, bad.wait, bad.config, nil); err == nil || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("got %v, want an error with %q", err, bad.want)
		}
	}
}
