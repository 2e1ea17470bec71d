package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
)

func TestAMessageArrivesAsItWasPublished(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{Name: "shop"})
	sent := client.Message{
		RoutingKey: "q", Body: []byte("body"), Headers: client.Headers{"a": "x", "n": int64(5)},
		ContentType: "text/plain", ContentEncoding: "identity", CorrelationID: "c", ReplyTo: "r", Type: "t", AppID: "app",
		Timestamp: time.Unix(1700000000, 0), MessageID: "m", UserID: "guest", Priority: 3, TTL: time.Hour,
		AckQuorum: "all", Transient: true,
	}
	if err := p.Publish(deadline(t), sent); err != nil {
		t.Fatal(err)
	}
	all := take(t, c, "q")
	if len(all) != 1 {
		t.Fatalf("BROKEN PROMISE: the queue holds %d messages, want 1", len(all))
	}
	got := all[0]
	if got.Queue != "q" || got.Redelivered || got.Attempt != 1 {
		t.Errorf("the delivery is %+v, want a first delivery from q", got)
	}
	if !strings.HasPrefix(p.Name(), "shop-") {
		t.Errorf("the producer's name is %q, want shop-…", p.Name())
	}
	if *onRabbitMQ {
		delete(got.Headers, "x-publish-number")
	}
	want := sent
	want.Headers = client.Headers{"a": "x", "n": int64(5), "x-ack-quorum": "all"}
	if exportedFields(t, got.Message) != exportedFields(t, want) {
		t.Errorf("got  %+v\nwant %+v", got.Message, want)
	}
	if len(sent.Headers) != 2 {
		t.Errorf("the caller's headers were changed: %v", sent.Headers)
	}
}

func exportedFields(t *testing.T, m client.Message) string {
	t.Helper()
	text, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The producer has neither a sequence number nor a default id by which to know the returned message.
func TestAVerbatimMessageWithoutAnIDIsReportedAsUnroutable(t *testing.T) {
	parallel(t)
	p := producer(t, setup(t), client.ProducerConfig{NotIdempotent: true})
	err := p.Publish(deadline(t), client.Verbatim("", "nowhere", amqp091.Publishing{}))
	if _, is := errors.AsType[*client.UnroutableError](err); !is {
		t.Errorf("BROKEN PROMISE: Publish = %v, want an UnroutableError", err)
	}
}

func TestPublishReportsEachOutcome(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{})
	ctx := deadline(t)
	var unroutable *client.UnroutableError
	err := p.Publish(ctx, client.Message{Exchange: "amq.topic", RoutingKey: "nowhere"})
	if !errors.As(err, &unroutable) || *unroutable != (client.UnroutableError{312, "NO_ROUTE", "amq.topic", "nowhere"}) {
		t.Errorf("Publish of an unroutable message = %v, want an UnroutableError with 312 NO_ROUTE", err)
	}
	if err := p.Publish(ctx, client.Message{RoutingKey: "nowhere", DropUnroutable: true}); err != nil {
		t.Errorf("Publish with DropUnroutable = %v, want nil", err)
	}
	var refused *client.BrokerError
	if err := p.Publish(ctx, client.Message{Exchange: "missing"}); !errors.As(err, &refused) || refused.Code != 404 {
		t.Errorf("Publish to a missing exchange = %v, want 404", err)
	}
	large := client.Message{RoutingKey: "q", Body: make([]byte, 17<<20)}
	if err := p.Publish(ctx, large); !*onRabbitMQ && (!errors.As(err, &refused) || refused.Code != 406) {
		t.Errorf("Publish of an oversized message = %v, want 406", err)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if err := p.Publish(ended, client.Message{RoutingKey: "q"}); !errors.Is(err, client.ErrNotSent) || !errors.Is(err, context.Canceled) {
		t.Errorf("Publish with a cancelled context = %v, want ErrNotSent and context.Canceled", err)
	}
	for _, m := range []client.Message{
		{RoutingKey: strings.Repeat("k", 256)}, {TTL: -1}, {Headers: client.Headers{"x": struct{}{}}},
		{Headers: client.Headers{"x": []any{client.Headers{strings.Repeat("k", 256): 1}}}},
	} {
		if err := p.Publish(ctx, m); err == nil || errors.Is(err, client.ErrNotSent) {
			t.Errorf("Publish(%+v) = %v, want a validation error", m, err)
		}
	}
	if err := p.Publish(ctx, client.Message{RoutingKey: "q"}); err != nil {
		t.Errorf("a valid publish after the failures: %v, want nil", err)
	}
	if err := p.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if err := p.Publish(ctx, client.Message{RoutingKey: "q"}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Publish after Close = %v, want ErrClosed", err)
	}
}

// A message that makes the broker close the channel does not affect other publishes.
func TestOnlyTheRefusedMessageFails(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{})
	var confirmations []client.Confirmation
	const n = 200
	for i := range n {
		m := client.Message{RoutingKey: "q", Body: fmt.Append(nil, i)}
		if i%50 == 25 {
			m = client.Message{Exchange: "missing"}
		}
		confirmation, err := p.PublishAsync(deadline(t), m)
		if err != nil {
			t.Fatal(err)
		}
		confirmations = append(confirmations, confirmation)
	}
	for i, confirmation := range confirmations {
		err := confirmation.Wait(deadline(t))
		var refused *client.BrokerError
		if (i%50 == 25 && !errors.As(err, &refused)) || (i%50 != 25 && err != nil) {
			t.Errorf("message %d: %v, want a BrokerError for the bad messages and nil for the others", i, err)
		}
	}
	// Most messages were sent several times, because the broker kept closing the channel. Still, the
	// queue holds every accepted message once.
	got := once(take(t, c, "q"))
	if len(got) != n-n/50 {
		t.Errorf("BROKEN PROMISE: the queue holds %d messages, want %d", len(got), n-n/50)
	}
	for i, d := range got {
		if want := i + (i+24)/49; string(d.Body) != fmt.Sprint(want) {
			t.Fatalf("BROKEN PROMISE: the next message in the queue is %s, want %d", d.Body, want)
		}
	}
}

func TestManyGoroutinesPublish(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{Window: 16})
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			for range 20 {
				if err := p.Publish(context.Background(), client.Message{RoutingKey: "q", Body: []byte("x")}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if got := len(take(t, c, "q")); got != 400 {
		t.Errorf("BROKEN PROMISE: the queue holds %d messages, want 400", got)
	}
	if s := c.Stats(); s.Published != 400 || s.Confirmed != 400 || s.Delivered != 400 || s.Acked != 400 {
		t.Errorf("the stats are %+v, want 400 published, confirmed, delivered and acked", s)
	}
}

func TestPublishBatchReportsErrorPerMessage(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{})
	batch := []client.Message{{RoutingKey: "q", Body: []byte("1")}, {RoutingKey: "nowhere"}, {RoutingKey: "q", Body: []byte("2")}}
	err := p.PublishBatch(deadline(t), batch)
	var failed *client.BatchError
	var unroutable *client.UnroutableError
	if !errors.As(err, &failed) || !errors.As(err, &unroutable) {
		t.Fatalf("PublishBatch = %v, want a BatchError with an UnroutableError", err)
	}
	if failed.Errors[0] != nil || failed.Errors[1] == nil || failed.Errors[2] != nil {
		t.Errorf("the batch's errors are %v, want only the second message to fail", failed.Errors)
	}
	if err := p.PublishBatch(deadline(t), []client.Message{batch[0], batch[2]}); err != nil {
		t.Error(err)
	}
	if got := bodies(take(t, c, "q")); got != "[1 2 1 2]" {
		t.Errorf("BROKEN PROMISE: the queue holds %s, want [1 2 1 2]", got)
	}
}

func TestNacksAndConfirmsOutOfOrder(t *testing.T) {
	parallel(t)
	var mu sync.Mutex
	var held []func()
	f := startFake(t, func(ch *fakeChannel, p published) {
		switch p.body {
		case "no":
			ch.nack(p.tag)
		case "later":
			mu.Lock()
			held = append(held, func() { ch.ack(p.tag) })
			mu.Unlock()
		default:
			ch.ack(p.tag)
		}
	})
	p := producer(t, dial(t, f.url(), logged(t)), client.ProducerConfig{})
	late, err := p.PublishAsync(deadline(t), client.Message{Body: []byte("later")})
	if err != nil {
		t.Fatal(err)
	}
	// The unconfirmed message does not delay the later ones.
	if err := p.Publish(deadline(t), client.Message{Body: []byte("no")}); !errors.Is(err, client.ErrNacked) {
		t.Errorf("Publish = %v, want ErrNacked", err)
	}
	if err := p.Publish(deadline(t), client.Message{Body: []byte("yes")}); err != nil {
		t.Error(err)
	}
	if err := late.Err(); err != nil {
		t.Errorf("Err = %v before the confirm, want nil", err)
	}
	select {
	case <-late.Done():
		t.Error("the Confirmation is done before the broker sent the confirm")
	default:
	}
	mu.Lock()
	held[0]()
	mu.Unlock()
	if err := late.Wait(deadline(t)); err != nil {
		t.Error(err)
	}
}

// Each basic.return is matched to its message before the message's confirm is handled, even if many
// messages are returned.
func TestManyUnroutableMessages(t *testing.T) {
	parallel(t)
	for _, config := range []client.ProducerConfig{{}, {NotIdempotent: true}} {
		f := startFake(t, func(ch *fakeChannel, p published) {
			if p.key == "nowhere" {
				ch.giveBack(p)
			}
			ch.ack(p.tag)
		})
		p := producer(t, dial(t, f.url(), quick()), config)
		var all []client.Confirmation
		for i := range 3000 {
			key := "somewhere"
			if i%3 > 0 {
				key = "nowhere"
			}
			confirmation, err := p.PublishAsync(deadline(t), client.Message{RoutingKey: key})
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, confirmation)
		}
		for i, confirmation := range all {
			var unroutable *client.UnroutableError
			if err := confirmation.Wait(deadline(t)); errors.As(err, &unroutable) != (i%3 > 0) {
				t.Fatalf("config %+v: message %d failed with %v, want an UnroutableError unless the message's number is a multiple of 3", config, i, err)
			}
		}
	}
}

// After a reconnect, the producer first republishes all unconfirmed messages, in order and with the
// same ids and sequence numbers.
func TestUnconfirmedMessagesArePublishedAgain(t *testing.T) {
	parallel(t)
	const n = 100
	var mu sync.Mutex
	var first, second []published
	var dropped *fakeConn
	f := startFake(t, func(ch *fakeChannel, p published) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case dropped == nil:
			first = append(first, p)
			if p.sequence <= 5 {
				ch.ack(p.tag)
			}
			if len(first) == n/2 {
				dropped = ch.conn
				ch.drop()
			}
		case ch.conn != dropped:
			second = append(second, p)
			ch.ack(p.tag)
		}
	})
	c := dial(t, f.url(), logged(t))
	p := producer(t, c, client.ProducerConfig{})
	for i := range n {
		if _, err := p.PublishAsync(deadline(t), client.Message{RoutingKey: "q", Body: fmt.Append(nil, i+1)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(deadline(t)); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	for i, again := range second {
		want := int64(n-len(second)) + int64(i) + 1
		if again.sequence != want || again.body != fmt.Sprint(want) || again.producer != p.Name() || again.id != fmt.Sprintf("%s-%d", p.Name(), want) {
			t.Fatalf("BROKEN PROMISE: publish %d on the second connection is %+v, want sequence %d", i, again, want)
		}
		if i := int(want) - 1; i < len(first) && first[i].id != again.id {
			t.Fatalf("BROKEN PROMISE: the id of sequence %d changed from %q to %q", want, first[i].id, again.id)
		}
	}
	if len(second) < n-5 {
		t.Errorf("the second connection carried %d messages, want at least %d", len(second), n-5)
	}
	if s := c.Stats(); s.Confirmed != n || s.Republished < n/2-5 {
		t.Errorf("the stats are %+v and the second connection carried %d messages; want all messages confirmed, and about half or more republished", s, len(second))
	}
}

func TestPublishHonorsTimeoutAndContext(t *testing.T) {
	parallel(t)
	silent := startFake(t, func(*fakeChannel, published) {})
	c := dial(t, silent.url(), logged(t))
	p := producer(t, c, client.ProducerConfig{Timeout: 2 * time.Second, Window: 2})
	err := p.Publish(deadline(t), client.Message{})
	if !errors.Is(err, client.ErrTimeout) || !errors.Is(err, client.ErrUnconfirmed) {
		t.Errorf("Publish = %v, want ErrTimeout and ErrUnconfirmed", err)
	}
	ctx, cancel := context.WithTimeoutCause(deadline(t), time.Second, errors.New("had enough"))
	defer cancel()
	if err := p.Publish(ctx, client.Message{}); !errors.Is(err, client.ErrUnconfirmed) || !strings.Contains(err.Error(), "had enough") {
		t.Errorf("Publish = %v, want ErrUnconfirmed with the context's cause", err)
	}
	// Both messages are still in flight, so the window is full.
	if _, err := p.PublishAsync(ctx, client.Message{}); !errors.Is(err, client.ErrNotSent) {
		t.Errorf("PublishAsync = %v, want ErrNotSent", err)
	}
	silent.stop()
	// Both messages were lost with the connection and are not republished, so the window has room.
	q := producer(t, c, client.ProducerConfig{Timeout: time.Second})
	if err := q.Publish(deadline(t), client.Message{}); !errors.Is(err, client.ErrTimeout) || !errors.Is(err, client.ErrNotSent) {
		t.Errorf("Publish = %v, want ErrTimeout and ErrNotSent", err)
	}
	if err := p.Publish(deadline(t), client.Message{}); !errors.Is(err, client.ErrTimeout) || !errors.Is(err, client.ErrNotSent) {
		t.Errorf("Publish = %v, want ErrTimeout and ErrNotSent", err)
	}
}

func TestABlockedBrokerPushesBackOnPublishers(t *testing.T) {
	parallel(t)
	server := mirrormqtest.Start(t, mirrormqtest.Full())
	c := dial(t, server.URL(), logged(t))
	declare(t, c, client.Queue{Name: "q"})
	states := c.Watch()
	p := producer(t, c, client.ProducerConfig{})
	// Like RabbitMQ, the broker blocks a connection only after the client has published on it.
	first, err := p.PublishAsync(deadline(t), client.Message{RoutingKey: "q"})
	if err != nil {
		t.Fatal(err)
	}
	for s := range states {
		if s.Role == client.Publishing && s.State == client.Blocked {
			break
		}
	}
	ctx, cancel := context.WithTimeout(deadline(t), time.Second)
	defer cancel()
	err = p.Publish(ctx, client.Message{RoutingKey: "q"})
	if !errors.Is(err, client.ErrNotSent) || !strings.Contains(err.Error(), "blocks publishers") || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Publish = %v, want ErrNotSent, DeadlineExceeded and the reason for the block", err)
	}
	// The client keeps reading the blocked connection, so it would notice if the first message failed.
	if err := first.Err(); err != nil {
		t.Errorf("the first message failed: %v", err)
	}
	// Declaring and consuming still work.
	declare(t, c, client.Queue{Name: "other"})
	take(t, c, "q")
	ended, cancel := context.WithCancel(deadline(t))
	cancel()
	if err := p.Close(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Close = %v, want context.Canceled", err)
	}
}

func TestAClosedClientEndsItsProducers(t *testing.T) {
	parallel(t)
	silent := startFake(t, func(*fakeChannel, published) {})
	c, err := client.Dial(deadline(t), silent.url(), logged(t))
	if err != nil {
		t.Fatal(err)
	}
	p := producer(t, c, client.ProducerConfig{})
	confirmation, err := p.PublishAsync(deadline(t), client.Message{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(deadline(t), time.Second)
	defer cancel()
	if err := c.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Close = %v, want context.DeadlineExceeded", err)
	}
	if err := confirmation.Wait(deadline(t)); !errors.Is(err, client.ErrClosed) || !errors.Is(err, client.ErrUnconfirmed) {
		t.Errorf("Wait = %v, want ErrClosed and ErrUnconfirmed", err)
	}
	if _, err := c.NewProducer(deadline(t), client.ProducerConfig{}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("NewProducer = %v, want ErrClosed", err)
	}
	if err := c.Declare(deadline(t), client.Queue{Name: "q"}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Declare = %v, want ErrClosed", err)
	}
}

// A message with a higher priority overtakes waiting messages, and arrives with its priority.
func TestMessagesOfAHigherPriorityComeFirst(t *testing.T) {
	parallel(t)
	c := setup(t)
	declare(t, c, client.Queue{Name: "urgent", MaxPriority: 5})
	p := producer(t, c, client.ProducerConfig{})
	for i, priority := range []uint8{0, 3, 5, 3, 0, 9} {
		m := client.Message{RoutingKey: "urgent", Priority: priority, Body: fmt.Appendf(nil, "%d-%d", priority, i)}
		if err := p.Publish(deadline(t), m); err != nil {
			t.Fatal(err)
		}
	}
	got := take(t, c, "urgent")
	if bodies(got) != "[5-2 9-5 3-1 3-3 0-0 0-4]" || got[1].Priority != 9 {
		t.Errorf("BROKEN PROMISE: received %s, and the second message has priority %d; want [5-2 9-5 3-1 3-3 0-0 0-4] and 9", bodies(got), got[1].Priority)
	}
}
