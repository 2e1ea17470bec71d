package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/oauth2"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// numbers returns a handler that sends the numbers that it can decode to a channel.
func numbers(to chan<- int) client.Handler {
	return client.Decode(client.JSON, func(_ context.Context, n int, _ *client.Delivery) error {
		to <- n
		return nil
	})
}

// Another client has declared the queue, so only the broker knows of its dead-letter exchange.
func TestAnUndecodableMessageGoesWhereItsQueueSays(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	c := dial(t, url, quick())
	deadLettered(t, c)
	publish(t, c, "work", "no number")
	consume(t, dial(t, url, logged(t)), "work", client.ConsumerConfig{}, numbers(nil))
	testsupport.ExpectText(t, "the header x-error", fmt.Sprint(next(t, c, "dead").Headers[client.ErrorHeader]), "decode a int: invalid character")
}

// A broker such as RabbitMQ can't tell of a dead-letter exchange, so only the client's own declaration counts.
func TestAnUndecodableMessageStaysUnlessItsWayIsKnown(t *testing.T) {
	parallel(t)
	c := setup(t)
	c.HideDelays()
	deadLettered(t, c)
	for _, queue := range []string{"q", "work"} {
		publish(t, c, queue, "no number")
		testsupport.Must(t, c.Consume(deadline(t), queue, client.ConsumerConfig{UntilEmpty: true}, numbers(nil)))
	}
	if got := fmt.Sprintf("%s %s", next(t, c, "q").Body, next(t, c, "dead").Body); got != "no number no number" {
		t.Errorf("q and the dead letters hold %q, want one message each", got)
	}
}

func TestOnlyTheUsersChoiceDropsAMessage(t *testing.T) {
	t.Parallel()
	pauses := []time.Duration{time.Millisecond}
	for _, row := range []struct {
		name     string
		config   client.ConsumerConfig
		attempts int
		result   error // nil for the error of Reply
		left     string
	}{
		{"the end of RetryPauses", client.ConsumerConfig{RetryPauses: pauses}, 2, errors.New("no"), "[x]"},
		{"a request without ReplyTo", client.ConsumerConfig{}, 1, nil, "[x]"},
		{"ThenDeadLetter", client.ConsumerConfig{RetryPauses: pauses, OnFailure: client.ThenDeadLetter}, 2, errors.New("no"), "[]"},
		{"Reject", client.ConsumerConfig{}, 1, client.Reject(errors.New("no")), "[]"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			server := mirrormqtest.Start(t, mirrormqtest.HTTP())
			c := dial(t, server.URL(), logged(t))
			declare(t, c, client.Queue{Name: "q"})
			publish(t, c, "q", "x")
			p := producer(t, c, client.ProducerConfig{})
			ctx, stop := context.WithCancel(deadline(t))
			defer stop()
			testsupport.Must(t, c.Consume(ctx, "q", row.config, func(ctx context.Context, d *client.Delivery) error {
				if d.Attempt == row.attempts {
					stop()
				}
				if row.result == nil {
					return p.Reply(ctx, d, client.Message{})
				}
				return row.result
			}))
			endPauses(t, server, "q")
			if left := bodies(take(t, c, "q")); left != row.left {
				t.Errorf("the queue holds %s, want %s", left, row.left)
			}
		})
	}
}

// The dead letter is the original: it keeps its route and its user, and needs no permission to publish.
func TestADeadLetterSaysWhyItDied(t *testing.T) {
	t.Parallel()
	c, reader := withUser(t, `{"configure": "", "write": "", "read": "^work$"}`)
	deadLettered(t, c)
	p := producer(t, c, client.ProducerConfig{})
	config := client.ConsumerConfig{OnFailure: client.ThenDeadLetter, Retry: client.Retry{Attempts: 2, Min: time.Millisecond}}
	consume(t, reader, "work", config, func(_ context.Context, d *client.Delivery) error {
		switch string(d.Body) {
		case "panics":
			panic("no good")
		case "rejects":
			return client.Reject(errors.New("not today"))
		}
		return fmt.Errorf("failure %d", d.Attempt)
	})
	for body, want := range map[string]string{"fails": "failure 2, 2", "panics": "client: handler panicked: no good, 2", "rejects": "not today, 1"} {
		m := client.Message{RoutingKey: "work", Body: []byte(body), UserID: "guest", Headers: client.Headers{client.ErrorHeader: "older"}}
		testsupport.Must(t, p.Publish(deadline(t), m))
		dead := next(t, c, "dead")
		if got := fmt.Sprintf("%v, %v", dead.Headers[client.ErrorHeader], dead.Headers[client.AttemptsHeader]); got != want {
			t.Errorf("%s: the error and the attempts are %q, want %q", body, got, want)
		}
		if dead.UserID != "guest" || dead.Headers["x-first-death-exchange"] != "" || dead.Headers["x-first-death-reason"] != "rejected" {
			t.Errorf("%s: the dead letter is %+v, want the rejected original", body, dead.Message)
		}
	}
}

// The consumers are at all three brokers, so most rejections go to another broker's queue.
func TestDeadLettersOfAClusterSayWhyTheyDied(t *testing.T) {
	if *onRabbitMQ {
		t.Skip("runs without -rabbitmq")
	}
	t.Parallel()
	cluster := startCluster(t)
	c := dial(t, cluster.Brokers[0].URL(), quick())
	deadLettered(t, c)
	silent := quick()
	silent.Logger = slog.New(slog.DiscardHandler)
	for _, b := range cluster.Brokers {
		consume(t, dial(t, b.URL(), silent), "work", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
			return client.Reject(errors.New(d.MessageID))
		})
	}
	left := 1000
	testsupport.Must(t, producer(t, c, client.ProducerConfig{}).PublishBatch(deadline(t), slices.Repeat([]client.Message{{RoutingKey: "work"}}, left)))
	for d, err := range c.Deliveries(deadline(t), "dead", client.ConsumerConfig{NoAck: true}) {
		testsupport.Must(t, err)
		if d.Headers[client.ErrorHeader] != d.MessageID {
			t.Fatalf("the dead letter %s has the headers %v, want its id as its error", d.MessageID, d.Headers)
		}
		if left--; left == 0 {
			return
		}
	}
	t.Errorf("BROKEN PROMISE: %d dead letters are missing", left)
}

func TestTheBrokerRefusesAMalformedRejection(t *testing.T) {
	t.Parallel()
	conn, err := amqp091.Dial(mirrormqtest.Start(t).URL())
	testsupport.Must(t, err)
	defer conn.Close()
	for want, arguments := range map[string]client.Headers{
		"a positive integer":     {"headers": client.Headers{}},
		"unknown delivery tag 7": {"delivery-tag": 7, "headers": client.Headers{"x-error": "no"}},
		"the header 'x-death'":   {"delivery-tag": 1, "headers": client.Headers{"x-death": "forged"}},
		"the header 'x-list'":    {"delivery-tag": 1, "headers": client.Headers{"x-list": []any{}}},
		"at most 8192 bytes":     {"delivery-tag": 1, "headers": client.Headers{"x-error": strings.Repeat("a", 9000)}},
	} {
		ch, err := conn.Channel()
		testsupport.Must(t, err)
		_, err = ch.QueueDeclarePassive("amq.mirrormq.reject", false, false, false, false, arguments)
		testsupport.ExpectText(t, "the error", fmt.Sprint(err), want)
	}
}

// brokenCodec and brokenTokens return a nil pointer as their error.
type (
	brokenCodec  struct{ client.Codec }
	brokenTokens struct{}
)

func (brokenCodec) Unmarshal([]byte, any) error    { return (*os.PathError)(nil) }
func (brokenTokens) Token() (*oauth2.Token, error) { return nil, (*os.PathError)(nil) }

func TestANilPointerInAnErrorIsAFailure(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	c := dial(t, url, logged(t))
	deadLettered(t, c)
	var broken *os.PathError
	config := client.ConsumerConfig{OnFailure: client.ThenDeadLetter, Retry: client.Retry{Attempts: 2, Min: time.Millisecond}, UntilEmpty: true}
	expect := func(attempts int64, err error) {
		t.Helper()
		testsupport.Must(t, err)
		headers := next(t, c, "dead").Headers
		if headers[client.AttemptsHeader] != attempts || !strings.Contains(fmt.Sprint(headers[client.ErrorHeader]), "nil pointer") {
			t.Errorf("the dead letter has the headers %v, want %d attempts and an error about a nil pointer", headers, attempts)
		}
	}
	for _, result := range []error{broken, fmt.Errorf("wrapped: %w", broken), client.Reject(broken), (*client.BrokerError)(nil)} {
		publish(t, c, "work", "x")
		expect(2, c.Consume(deadline(t), "work", config, func(context.Context, *client.Delivery) error { return result }))
		publish(t, c, "work", "x")
		expect(2, c.ConsumeBatches(deadline(t), "work", 1, time.Second, config, func(context.Context, []*client.Delivery) error { return result }))
		if kind := client.KindOf(result); kind != "" {
			t.Errorf("KindOf = %q, want none", kind)
		}
	}
	publish(t, c, "work", "x")
	expect(1, c.Consume(deadline(t), "work", config, client.Decode[int](brokenCodec{}, nil)))

	ended, cancel := context.WithCancelCause(t.Context())
	cancel(broken)
	testsupport.Must(t, c.Consume(ended, "work", config, nil))
	_, err := client.Dial(deadline(t), url, client.Config{Tokens: brokenTokens{}})
	testsupport.ExpectText(t, "the error of Dial", fmt.Sprint(err), "nil pointer")
}

func panicsWithAName() { panic("no good") }

// The test is not parallel, because it replaces the default logger.
func TestAPanicIsLoggedWithItsStackWithoutALogger(t *testing.T) {
	var log bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	c := dial(t, start(t), quick())
	deadLettered(t, c)
	publish(t, c, "work", "acks first", "dies")
	config := client.ConsumerConfig{OnFailure: client.ThenDeadLetter, Retry: client.Retry{Attempts: 1}, UntilEmpty: true}
	testsupport.Must(t, c.Consume(deadline(t), "work", config, func(_ context.Context, d *client.Delivery) error {
		if string(d.Body) == "acks first" {
			_ = d.Ack() // The panic must be logged whatever this returns.
		}
		panicsWithAName()
		return nil
	}))
	if text := log.String(); strings.Count(text, "panicsWithAName") != 2 || strings.Count(text, "goes to the queue's dead-letter exchange") != 1 {
		t.Errorf("the log is %q, want two stacks and one dead letter", text)
	}
}

// The queue is full while "fails" is handled. Its copy would push "a" out.
func TestARetryPushesNoMessageOverTheLimit(t *testing.T) {
	t.Parallel()
	for _, overflow := range []client.Overflow{client.DropHead, client.RejectPublishDLX} {
		c := dial(t, mirrormqtest.Start(t).URL(), logged(t))
		declare(t, c, client.Queue{Name: "dead"},
			client.Queue{Name: "work", MaxLength: 2, Overflow: overflow, DeadLetter: &client.DeadLetter{RoutingKey: "dead"}})
		p := producer(t, c, client.ProducerConfig{})
		publish(t, c, "work", "fails")
		calls := make(chan string, 10)
		config := client.ConsumerConfig{Prefetch: 1, RetryPauses: []time.Duration{time.Millisecond}}
		stop := consume(t, c, "work", config, func(ctx context.Context, d *client.Delivery) error {
			calls <- fmt.Sprint(string(d.Body), d.Attempt)
			if string(d.Body) != "fails" || d.Attempt > 1 {
				return nil
			}
			others := []client.Message{{RoutingKey: "work", Body: []byte("a")}, {RoutingKey: "work", Body: []byte("b")}}
			return errors.Join(errors.New("once"), p.PublishBatch(ctx, others))
		})
		wait.For(t, "three acks", func() bool { return c.Stats().Acked == 3 })
		testsupport.Must(t, stop())
		if got := fmt.Sprintln(<-calls, <-calls, <-calls, <-calls, bodies(take(t, c, "dead"))); got != "fails1 fails2 a1 b1 []\n" {
			t.Errorf("%s: the calls and dead letters are %q, want fails1 fails2 a1 b1 []", overflow, got)
		}
	}
}

// The headers are those that RabbitMQ and MirrorMQ 0.7.0 deliver.
func TestAReceivedMessageIsNoDuplicateWhenItIsPublishedAgain(t *testing.T) {
	parallel(t)
	c := setup(t)
	first := producer(t, c, client.ProducerConfig{})
	testsupport.Must(t, first.Publish(deadline(t), client.Message{RoutingKey: "q", ReplyTo: "q"}))
	d := next(t, c, "q")
	d.Headers = client.Headers{"x-producer": first.Name(), "x-producer-sequence": int64(1)}
	delayed, later := d.Message, d.Message
	delayed.Delay, later.DeliverAfter = time.Millisecond, time.Millisecond
	for _, p := range []*client.Producer{first, producer(t, c, client.ProducerConfig{NotIdempotent: true})} {
		testsupport.Must(t, p.PublishBatch(deadline(t), []client.Message{d.Message, delayed, later}))
		testsupport.Must(t, p.Reply(deadline(t), d, d.Message))
	}
	wait.For(t, "eight copies", func() bool {
		q, err := c.Inspect(deadline(t), "q")
		return err == nil && q.Messages == 8
	})
}

// Another broker would deliver the producer's headers, and a worker could pass them on to MirrorMQ.
func TestOnlyMirrorMQGetsTheProducersHeaders(t *testing.T) {
	parallel(t)
	f := startFake(t, func(ch *fakeChannel, p published) {
		if p.producer != "" || p.sequence != 0 {
			t.Errorf("the publish has the producer %q and the sequence %d, want neither", p.producer, p.sequence)
		}
		if p.tag == 2 {
			ch.giveBack(p)
			ch.ack(1)
			ch.ack(2)
		}
	})
	delete(f.properties, "broker")
	twins := []client.Message{{MessageID: "same"}, {MessageID: "same"}}
	err := producer(t, dial(t, f.url(), logged(t)), client.ProducerConfig{}).PublishBatch(deadline(t), twins)
	if failed, is := errors.AsType[*client.BatchError](err); !is || failed.Errors[0] != nil || failed.Errors[1] == nil {
		t.Errorf("PublishBatch = %v, want only the second message returned", err)
	}
}
