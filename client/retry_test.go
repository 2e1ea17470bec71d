package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// onBothKinds runs a test with the broker's own delays, and with the waiting rooms for other brokers.
func onBothKinds(t *testing.T, test func(t *testing.T, connect func() *client.Client)) {
	parallel(t)
	for _, kind := range []string{"as announced", "without delays"} {
		t.Run(kind, func(t *testing.T) {
			parallel(t)
			url := start(t)
			test(t, func() *client.Client {
				c := dial(t, url, logged(t))
				if kind == "without delays" {
					c.HideDelays()
				}
				return c
			})
		})
	}
}

func retrying(t *testing.T, c *client.Client, queue string, handler client.Handler, pauses ...time.Duration) (stop func()) {
	return inBackground(t, func(ctx context.Context) error {
		return c.Consume(ctx, queue, client.ConsumerConfig{RetryPauses: pauses}, handler)
	})
}

// The queue "other" has the same binding as "work", and "kept" is named like the routing key. The
// dead-letter exchange routes by that key.
func TestRetriesPauseAndThenDeadLetterWithTheError(t *testing.T) {
	onBothKinds(t, func(t *testing.T, connect func() *client.Client) {
		c := connect()
		declare(t, c, client.Exchange{Name: "events", Kind: "topic"}, client.Queue{Name: "other"}, client.Queue{Name: "kept"},
			client.Queue{Name: "dead"}, client.Binding{Exchange: "amq.direct", Queue: "dead", RoutingKey: "kept"},
			client.Queue{Name: "work", DeadLetter: &client.DeadLetter{Exchange: "amq.direct"}},
			client.Binding{Exchange: "events", Queue: "work", RoutingKey: "#"}, client.Binding{Exchange: "events", Queue: "other", RoutingKey: "#"})
		m := client.Message{Exchange: "events", RoutingKey: "kept", Body: []byte("x"), MessageID: "id", UserID: "guest", TTL: time.Hour, Headers: client.Headers{"own": "1"}}
		if err := producer(t, c, client.ProducerConfig{}).Publish(deadline(t), m); err != nil {
			t.Fatal(err)
		}
		pauses := []time.Duration{50 * time.Millisecond, 300 * time.Millisecond}
		var calls []time.Time
		stop := retrying(t, c, "work", func(_ context.Context, d *client.Delivery) error {
			calls = append(calls, time.Now())
			if d.Attempt != len(calls) || d.Exchange != "events" || d.RoutingKey != "kept" || d.Headers["own"] != "1" {
				t.Errorf("call %d got %+v, want that attempt and the original's exchange, key and header", len(calls), d)
			}
			d.RoutingKey, d.Headers["own"] = "changed", "changed"
			return fmt.Errorf("failure %d", d.Attempt)
		}, pauses...)
		dead := next(t, c, "dead")
		stop()
		if got := fmt.Sprintf("%s %s %v, %v", dead.Body, dead.MessageID, dead.Headers[client.ErrorHeader], dead.Headers[client.AttemptsHeader]); got != "x id failure 3, 3" || len(calls) != 3 {
			t.Fatalf("the dead letter is %q after %d calls, want x id failure 3, 3", got, len(calls))
		}
		for i, pause := range pauses {
			if took := calls[i+1].Sub(calls[i]); took < pause-2*time.Millisecond { // Brokers count whole milliseconds.
				t.Errorf("retry %d came after %v, want at least %v", i+1, took, pause)
			}
		}
		if s := c.Stats(); s.Retried != 2 || s.Rejected != 1 || s.Acked != 1 {
			t.Errorf("the counters are %+v, want 2 retried, 1 rejected, and only the dead letter acked", s)
		}
		if got := bodies(take(t, c, "other")) + bodies(take(t, c, "kept")) + bodies(take(t, c, "work")); got != "[x][][]" {
			t.Errorf("other, kept and work hold %s, want only the first publish in other", got)
		}
	})
}

func TestAPauseOccupiesNoWorkerAndOutlivesItsClient(t *testing.T) {
	onBothKinds(t, func(t *testing.T, connect func() *client.Client) {
		c := connect()
		declare(t, c, client.Queue{Name: "q"})
		publish(t, c, "q", "fails", "works")
		calls := make(chan string, 10)
		handler := func(_ context.Context, d *client.Delivery) error {
			calls <- fmt.Sprintf("%s %d", d.Body, d.Attempt)
			if string(d.Body) == "fails" && d.Attempt == 1 {
				panic("once")
			}
			return nil
		}
		stop := retrying(t, c, "q", handler, time.Second)
		got := await(t, calls, "the first call") + ", " + await(t, calls, "the second call")
		stop()
		if err := c.Close(deadline(t)); err != nil {
			t.Fatal(err)
		}
		retrying(t, connect(), "q", handler, time.Second)
		if got += ", " + await(t, calls, "the retry"); got != "fails 1, works 1, fails 2" {
			t.Errorf("the calls are %q, want fails 1, works 1, fails 2", got)
		}
	})
}

func TestARejectedMessageSkipsItsPausesAndStartsAgainWhenSentBack(t *testing.T) {
	parallel(t)
	c := setup(t)
	deadLettered(t, c)
	publish(t, c, "work", "x")
	attempts := make(chan int, 10)
	retrying(t, c, "work", func(_ context.Context, d *client.Delivery) error {
		attempts <- d.Attempt
		return client.Reject(errors.New("a" + strings.Repeat("ä", 100_000)))
	}, time.Hour)
	dead := next(t, c, "dead")
	if text := dead.Headers[client.ErrorHeader]; text != "a"+strings.Repeat("ä", 511) {
		t.Errorf("the error's text is %q, want it cut between two characters", text)
	}
	dead.Exchange, dead.RoutingKey = "mirrormq.retry.work", "work" // `mirrormq retry` restores these from x-death.
	if err := producer(t, c, client.ProducerConfig{}).Publish(deadline(t), dead.Message); err != nil {
		t.Fatal(err)
	}
	if first, again := await(t, attempts, "the first call"), await(t, attempts, "the call after the return"); first != 1 || again != 1 {
		t.Errorf("the attempts are %d and %d, want 1 and 1", first, again)
	}
}

// The message dies as a copy that has used up its attempts, and comes back through the same exchange.
func TestADeadRetryGetsAllItsAttemptsAgain(t *testing.T) {
	onBothKinds(t, func(t *testing.T, connect func() *client.Client) {
		c := connect()
		deadLettered(t, c)
		publish(t, c, "work", "x")
		attempts := make(chan int, 10)
		retrying(t, c, "work", func(_ context.Context, d *client.Delivery) error {
			attempts <- d.Attempt
			return errors.New("no")
		}, time.Millisecond)
		dead := next(t, c, "dead")
		dead.Exchange, dead.RoutingKey = "mirrormq.retry.work", "work"
		if err := producer(t, c, client.ProducerConfig{}).Publish(deadline(t), dead.Message); err != nil {
			t.Fatal(err)
		}
		next(t, c, "dead")
		if got := fmt.Sprint(len(attempts), <-attempts, <-attempts, <-attempts); got != "4 1 2 1" {
			t.Errorf("the number of attempts and the first three are %s, want 4 1 2 1", got)
		}
	})
}

func TestDeduplicationDropsNoRetry(t *testing.T) {
	t.Parallel()
	for _, delays := range []bool{true, false} {
		c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
		if !delays {
			c.HideDelays()
		}
		name := strings.Repeat("q", 255)
		declare(t, c, client.Queue{Name: "dead"},
			client.Queue{Name: name, Deduplication: &client.Deduplication{Header: "key", Size: 10}, DeadLetter: &client.DeadLetter{RoutingKey: "dead"}})
		if err := producer(t, c, client.ProducerConfig{}).Publish(deadline(t), client.Message{RoutingKey: name, Headers: client.Headers{"key": "k"}}); err != nil {
			t.Fatal(err)
		}
		retrying(t, c, name, func(_ context.Context, d *client.Delivery) error {
			if deaths, died := d.Headers["x-death"]; died && delays {
				t.Errorf("attempt %d has the deaths %v, want the broker's own delay", d.Attempt, deaths)
			}
			return errors.New("no")
		}, time.Millisecond)
		if dead := next(t, c, "dead"); dead.Headers[client.AttemptsHeader] != int64(2) || dead.Headers["key"] != "k" {
			t.Errorf("the dead letter has the headers %v, want 2 attempts and its key", dead.Headers)
		}
	}
}

// The first retry waits in the consumer, and the second one is a copy again.
func TestRetriesGoOnIfTheirExchangeIsDeleted(t *testing.T) {
	parallel(t)
	c := setup(t)
	deadLettered(t, c)
	publish(t, c, "work", "x")
	calls := make(chan string, 10)
	retrying(t, c, "work", func(ctx context.Context, d *client.Delivery) error {
		calls <- fmt.Sprint(d.Attempt, " ", d.RoutingKey, " ", d.Headers[client.AttemptsHeader])
		d.RoutingKey = "changed"
		if d.Attempt == 1 {
			if err := c.Delete(ctx, client.Exchange{Name: "mirrormq.retry.work"}); err != nil {
				t.Error(err)
			}
		}
		return errors.New("no")
	}, time.Millisecond, time.Millisecond)
	next(t, c, "dead")
	if got := <-calls + ", " + <-calls + ", " + <-calls; got != "1 work <nil>, 2 work <nil>, 3 work 2" {
		t.Errorf("the attempts, keys and headers are %q, want three attempts, of which the last is a copy", got)
	}
}

func TestAFullQueueDoesNotMakeRetriesEndless(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
	declare(t, c, client.Queue{Name: "dead"},
		client.Queue{Name: "work", MaxLength: 1, Overflow: client.RejectPublish, DeadLetter: &client.DeadLetter{RoutingKey: "dead"}})
	publish(t, c, "work", "fails")
	p := producer(t, c, client.ProducerConfig{})
	calls := make(chan string, 10)
	config := client.ConsumerConfig{Prefetch: 1, RetryPauses: []time.Duration{time.Millisecond}}
	inBackground(t, func(ctx context.Context) error {
		return c.Consume(ctx, "work", config, func(ctx context.Context, d *client.Delivery) error {
			calls <- fmt.Sprintf("%s %d", d.Body, d.Attempt)
			if string(d.Body) == "fills" {
				return nil
			}
			return errors.Join(errors.New("no"), p.Publish(ctx, client.Message{RoutingKey: "work", Body: []byte("fills")}))
		})
	})
	got := await(t, calls, "the first call") + ", " + await(t, calls, "the retry") + ", " + await(t, calls, "the next message")
	if got != "fails 1, fails 2, fills 1" {
		t.Fatalf("the calls are %q, want fails 1, fails 2, fills 1", got)
	}
	if dead := next(t, c, "dead"); string(dead.Body) != "fails" {
		t.Errorf("the dead letter is %q, want fails", dead.Body)
	}
}

func TestADueCopyPushesNoMessageOut(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
	declare(t, c, client.Queue{Name: "q", MaxLength: 3})
	publish(t, c, "q", "a", "b")
	stop := retrying(t, c, "q", func(context.Context, *client.Delivery) error { return errors.New("no") }, time.Second)
	wait.For(t, "two copies", func() bool { return c.Stats().Retried >= 2 })
	stop()
	publish(t, c, "q", "c", "d", "e")
	wait.For(t, "the queue to hold both copies and three new messages", func() bool {
		q, err := c.Inspect(deadline(t), "q")
		return err == nil && q.Messages == 5
	})
}

func TestExhaustedRetriesDropNothingWithoutADeadLetterExchange(t *testing.T) {
	onBothKinds(t, func(t *testing.T, connect func() *client.Client) {
		c := connect()
		declare(t, c, client.Queue{Name: "q"})
		publish(t, c, "q", "fails")
		p := producer(t, c, client.ProducerConfig{})
		handled := make(chan string, 10)
		stop := retrying(t, c, "q", func(ctx context.Context, d *client.Delivery) error {
			switch {
			case string(d.Body) == "later":
				handled <- "later"
				return nil
			case d.Attempt == 2:
				return errors.Join(errors.New("no"), p.Publish(ctx, client.Message{RoutingKey: "q", Body: []byte("later")}))
			}
			return errors.New("no")
		}, time.Millisecond)
		await(t, handled, "the message behind the last attempt")
		stop()
		if rejected := c.Stats().Rejected; rejected != 0 {
			t.Errorf("BROKEN PROMISE: %d messages were rejected", rejected)
		}
		if c.Stats().Requeued > 0 { // The message pauses in its queue.
			return
		}
		if d := next(t, c, "q"); string(d.Body) != "fails" || d.Headers["x-retries-exhausted"] != nil {
			t.Errorf("the queue holds %q with %v, want the message, and no mark that drops it", d.Body, d.Headers)
		}
	})
}

// limited connects as a user with the given permissions, to a broker whose queue "q" holds a message.
func limited(t *testing.T, permissions string) *client.Client {
	t.Helper()
	admin, user := withUser(t, permissions)
	declare(t, admin, client.Queue{Name: "q"})
	publish(t, admin, "q", "x")
	return user
}

// withUser starts a broker, and connects as its administrator and as a user with the given permissions.
func withUser(t *testing.T, permissions string) (admin, user *client.Client) {
	t.Helper()
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	for _, put := range [][2]string{{"users/app", `{"password": "secret", "tags": ""}`}, {"permissions/%2F/app", permissions}} {
		callAPI(t, server, http.MethodPut, put[0], put[1])
	}
	return dial(t, server.URL(), quick()), dial(t, strings.Replace(server.URL(), "guest:guest", "app:secret", 1), logged(t))
}

// callAPI sends a request to a broker's HTTP API, as its administrator.
func callAPI(t *testing.T, server *mirrormqtest.Server, method, path, body string) {
	t.Helper()
	request, err := http.NewRequestWithContext(deadline(t), method, strings.TrimSuffix(server.HTTPURL(), "/")+"/api/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.SetBasicAuth("guest", "guest")
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s: %s, want success", method, path, response.Status)
	}
}

func TestARefusalNamesThePermissionsForRetries(t *testing.T) {
	t.Parallel()
	c := limited(t, `{"configure": "^q$", "write": "^q$", "read": "^q$"}`)
	for _, names := range []string{"mirrormq.retry.q,", "mirrormq.retry.q and mirrormq.delayed.*.mirrormq.retry.q,"} {
		err := c.Consume(deadline(t), "q", client.ConsumerConfig{RetryPauses: []time.Duration{time.Second}}, nil)
		var refused *client.BrokerError
		if !errors.As(err, &refused) || refused.Code != 403 || !strings.Contains(err.Error(), "configure, write and read on "+names) {
			t.Errorf("got %v, want 403 and the permissions on %s", err, names)
		}
		c.HideDelays()
	}
}

// The user may declare the retry exchange, but not publish to it.
func TestAHeldMessageOccupiesNoWorkerAndIsRequeuedAtShutdown(t *testing.T) {
	t.Parallel()
	c := limited(t, `{"configure": ".*", "write": "^(q|amq.default)$", "read": ".*"}`)
	publish(t, c, "q", "y")
	stop := retrying(t, c, "q", func(context.Context, *client.Delivery) error { return errors.New("no") }, time.Hour)
	wait.For(t, "two held messages", func() bool { return c.Stats().Retried == 2 })
	stop()
	if left := bodies(take(t, c, "q")); left != "[x y]" {
		t.Errorf("the queue holds %s, want [x y]", left)
	}
}

// Batches fail twice while the connections break again and again, at any step of a retry.
func TestRetriesLoseNothingWhenConnectionsBreak(t *testing.T) {
	parallel(t)
	url := start(t)
	between, through := newProxy(t, url)
	c, other := dial(t, through, quick()), dial(t, url, quick())
	deadLettered(t, c)
	missing := map[string]bool{}
	var all []string
	for i := range 100 {
		all = append(all, fmt.Sprint(i))
		missing[all[i]] = true
	}
	publish(t, other, "work", all...)
	calls := 0
	config := client.ConsumerConfig{RetryPauses: []time.Duration{5 * time.Millisecond}, Prefetch: 10}
	inBackground(t, func(ctx context.Context) error {
		return c.ConsumeBatches(ctx, "work", 5, time.Millisecond, config, func(context.Context, []*client.Delivery) error {
			if calls++; calls%3 == 0 && calls <= 45 {
				time.AfterFunc(time.Duration(calls-3)*30*time.Microsecond, between.Cut)
			}
			return errors.New("no")
		})
	})
	for d, err := range other.Deliveries(deadline(t), "dead", client.ConsumerConfig{NoAck: true}) {
		if err != nil {
			t.Fatal(err)
		}
		delete(missing, string(d.Body))
		if len(missing) == 0 {
			break
		}
	}
	if len(missing) > 0 || c.Stats().Reconnects == 0 {
		t.Errorf("BROKEN PROMISE: %v never became dead letters, after %d reconnects", missing, c.Stats().Reconnects)
	}
}

// RabbitMQ refuses a declaration that differs from the existing queue.
func TestCopiesWaitInAQueueThatDeadLettersAtLeastOnce(t *testing.T) {
	if !*onRabbitMQ {
		t.Skip("runs with -rabbitmq")
	}
	c := setup(t)
	config := client.ConsumerConfig{RetryPauses: []time.Duration{time.Millisecond}, UntilEmpty: true}
	if err := c.Consume(deadline(t), "q", config, nil); err != nil {
		t.Fatal(err)
	}
	room := client.Queue{
		Name: "mirrormq.delayed.1.mirrormq.retry.q", TTL: time.Millisecond, Expires: 24*time.Hour + time.Millisecond,
		Type: client.QuorumQueue, Overflow: client.RejectPublish, DeadLetter: &client.DeadLetter{Exchange: "mirrormq.retry.q"},
		Arguments: client.Headers{"x-dead-letter-strategy": "at-least-once"},
	}
	if _, err := c.Inspect(deadline(t), room.Name); err != nil {
		t.Fatal(err)
	}
	declare(t, c, room)
}

// A broker of three is killed while the copies wait.
func TestPausesSurviveTheDeathOfABroker(t *testing.T) {
	parallel(t)
	brokers := threeBrokers{startCluster(t)}
	patient, cancel := context.WithTimeout(t.Context(), settleTime)
	defer cancel()
	c := dial(t, brokers.urls(), quick())
	deadLettered(t, c)
	retrying(t, c, "work", func(context.Context, *client.Delivery) error { return errors.New("no") }, 2*time.Second)
	publish(t, c, "work", "a", "b", "c")
	wait.For(t, "three copies", func() bool { return c.Stats().Retried >= 3 })
	if err := brokers.strike(patient, 0); err != nil {
		t.Fatal(err)
	}
	dead := map[string]any{}
	for d, err := range c.Deliveries(patient, "dead", client.ConsumerConfig{}) {
		if err != nil {
			t.Fatal(err)
		}
		dead[string(d.Body)] = d.Headers[client.ErrorHeader]
		if len(dead) == 3 {
			break
		}
	}
	if got := fmt.Sprint(dead); got != "map[a:no b:no c:no]" {
		t.Errorf("BROKEN PROMISE: the dead letters and their errors are %s, want a, b and c with the error no", got)
	}
}

// The test is not parallel, because it replaces the default logger.
func TestAHandlersFirstErrorIsLoggedWithoutALogger(t *testing.T) {
	var log bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	c := dial(t, start(t), quick())
	deadLettered(t, c)
	publish(t, c, "work", "x")
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	err := c.Consume(ctx, "work", client.ConsumerConfig{}, func(context.Context, *client.Delivery) error {
		cancel()
		return errors.New("no")
	})
	if text := log.String(); err != nil || strings.Count(text, "\n") != 1 || !strings.Contains(text, "handler failed") {
		t.Errorf("got the error %v and the log %q, want only the warning", err, text)
	}
}
