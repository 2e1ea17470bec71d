package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// attempts records the publishes that a fake broker received, by body.
type attempts struct {
	mu  sync.Mutex
	all map[string][]published
}

// note records a publish and returns how often its body has arrived.
func (a *attempts) note(p published) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all == nil {
		a.all = map[string][]published{}
	}
	a.all[p.body] = append(a.all[p.body], p)
	return len(a.all[p.body])
}

// same checks that a body arrived the given number of times, always with the same sequence number
// and id.
func (a *attempts) same(t *testing.T, body string, times int) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	list := a.all[body]
	if len(list) != times {
		t.Errorf("message %s arrived %d times, want %d", body, len(list), times)
	}
	for _, p := range list {
		if p.sequence != list[0].sequence || p.id != list[0].id {
			t.Errorf("BROKEN PROMISE: %s arrived as %+v and as %+v, want the same sequence and id", body, list[0], p)
		}
	}
}

// If a broker times out waiting for the other copies, it nacks a message although it may have stored
// that message. A retry is safe only with the original sequence number.
func TestANackedMessageIsPublishedAgainWithItsSequence(t *testing.T) {
	parallel(t)
	var came attempts
	f := startFake(t, func(ch *fakeChannel, p published) {
		n := came.note(p)
		switch {
		case p.body == "full", p.body == "twice" && n <= 2, p.body == "late" && n == 2:
			ch.nack(p.tag)
		case p.body == "late" && n == 1:
			time.AfterFunc(1100*time.Millisecond, func() { ch.nack(p.tag) })
		default:
			ch.ack(p.tag)
		}
	})
	c := dial(t, f.url(), logged(t))
	p := producer(t, c, client.ProducerConfig{})
	late, err := p.PublishAsync(deadline(t), client.Message{Body: []byte("late")})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Publish(deadline(t), client.Message{Body: []byte("twice")}); err != nil {
		t.Error(err)
	}
	if err := p.Publish(deadline(t), client.Message{Body: []byte("full")}); !errors.Is(err, client.ErrNacked) || errors.Is(err, client.ErrUnconfirmed) {
		t.Errorf("Publish = %v, want ErrNacked without ErrUnconfirmed", err)
	}
	if err := late.Wait(deadline(t)); err != nil {
		t.Error(err)
	}
	came.same(t, "twice", 3)
	came.same(t, "full", 3)
	came.same(t, "late", 3)
	if s := c.Stats(); s.Nacked != 1 || s.Confirmed != 2 || s.Republished != 6 {
		t.Errorf("the stats are %+v, want 1 nacked, 2 confirmed and 6 republished", s)
	}
	// Without a sequence number, a retry could duplicate the message, so the producer doesn't retry.
	q := producer(t, c, client.ProducerConfig{NotIdempotent: true})
	if err := q.Publish(deadline(t), client.Message{Body: []byte("full"), MessageID: "own"}); !errors.Is(err, client.ErrNacked) {
		t.Errorf("Publish = %v, want ErrNacked", err)
	}
	if s := c.Stats(); s.Nacked != 2 || s.Republished != 6 {
		t.Errorf("the stats are %+v, want 2 nacked and still 6 republished", s)
	}
}

// A message that is nacked until it times out may or may not be in its queue.
func TestANackedMessageRunsOutOfTime(t *testing.T) {
	parallel(t)
	nacked := make(chan struct{}, 10)
	f := startFake(t, func(ch *fakeChannel, p published) {
		ch.nack(p.tag)
		nacked <- struct{}{}
	})
	config := logged(t)
	config.MinBackoff, config.MaxBackoff = time.Hour, time.Hour
	p := producer(t, dial(t, f.url(), config), client.ProducerConfig{Window: 1, Timeout: time.Second})
	for range 3 {
		ctx, cancel := context.WithCancelCause(deadline(t))
		go func() {
			select {
			case <-nacked:
				cancel(errors.New("had enough"))
			case <-ctx.Done():
			}
		}()
		if err := p.Publish(ctx, client.Message{}); !errors.Is(err, client.ErrUnconfirmed) || !strings.Contains(err.Error(), "had enough") {
			t.Errorf("Publish = %v, want ErrUnconfirmed with the context's cause", err)
		}
		cancel(nil)
	}
	err := p.Publish(deadline(t), client.Message{})
	if !errors.Is(err, client.ErrUnconfirmed) || !errors.Is(err, client.ErrNacked) || !errors.Is(err, client.ErrTimeout) {
		t.Errorf("Publish = %v, want ErrUnconfirmed, ErrNacked and ErrTimeout", err)
	}
}

// abandon publishes a message, and cancels the call once the broker has received the message.
func abandon(t *testing.T, p *client.Producer, m client.Message, came <-chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	go func() {
		select {
		case <-came:
			cancel()
		case <-ctx.Done():
		}
	}()
	if err := p.Publish(ctx, m); !errors.Is(err, client.ErrUnconfirmed) || !errors.Is(err, context.Canceled) {
		t.Errorf("Publish = %v, want ErrUnconfirmed and context.Canceled", err)
	}
}

// AMQP does not say which message made the broker close a channel. The cause may be a message whose
// caller has stopped waiting. So even if only one caller still waits, the producer must not blame
// that caller's message.
func TestChannelCloseByAbandonedMessageDoesNotFailOthers(t *testing.T) {
	parallel(t)
	var came attempts
	first, bad := make(chan func(), 1), make(chan struct{}, 1)
	f := startFake(t, func(ch *fakeChannel, p published) {
		switch n := came.note(p); {
		case p.body == "bad":
			bad <- struct{}{}
		case n == 1:
			first <- func() {
				ch.conn.tell(ch.id, &amqp.ChannelClose{ReplyCode: 404, ReplyText: "NOT_FOUND - no exchange"})
			}
		default:
			ch.ack(p.tag)
		}
	})
	p := producer(t, dial(t, f.url(), logged(t)), client.ProducerConfig{})
	abandon(t, p, client.Message{Body: []byte("bad")}, bad)
	good, err := p.PublishAsync(deadline(t), client.Message{Body: []byte("good")})
	if err != nil {
		t.Fatal(err)
	}
	await(t, first, "the good message to reach the broker")()
	if err := good.Wait(deadline(t)); err != nil {
		t.Errorf("the good message failed: %v", err)
	}
	came.same(t, "good", 2)
}

// Producers share a connection, and any of them may have made the broker close it. So the client
// blames no message.
func TestConnectionCloseFailsNoMessage(t *testing.T) {
	parallel(t)
	var came attempts
	f := startFake(t, func(ch *fakeChannel, p published) {
		if came.note(p) == 1 {
			ch.conn.tell(0, &amqp.ConnectionClose{ReplyCode: 501, ReplyText: "FRAME_ERROR - somebody's"})
			return
		}
		ch.ack(p.tag)
	})
	p := producer(t, dial(t, f.url(), logged(t)), client.ProducerConfig{})
	if err := p.Publish(deadline(t), client.Message{Body: []byte("good")}); err != nil {
		t.Errorf("Publish = %v, want nil", err)
	}
	came.same(t, "good", 2)
}

// Input that would make the AMQP library or the broker close the connection is refused before it is
// sent. Other publishes are not affected.
func TestInvalidInputIsRefusedBeforeSending(t *testing.T) {
	parallel(t)
	f := startFake(t, confirmAll)
	config := logged(t)
	config.Observer = meddler{}
	c := dial(t, f.url(), config)
	p := producer(t, c, client.ProducerConfig{})
	for name, m := range map[string]client.Message{
		"headers larger than a frame":     {Headers: client.Headers{"x": []any{strings.Repeat("h", 131072)}}},
		"an int of more than 32 bits":     {Headers: client.Headers{"x": 1 << 40}},
		"invalid header from an observer": {CorrelationID: "meddle"},
		"a TTL of eleven years":           {TTL: 11 * 366 * 24 * time.Hour},
	} {
		if err := p.Publish(deadline(t), m); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
	long := strings.Repeat("q", 256)
	for name, use := range map[string]func() error{
		"declare": func() error { return c.Declare(deadline(t), client.Queue{Name: long}) },
		"delete":  func() error { return c.Delete(deadline(t), client.Queue{Name: long}) },
		"purge":   func() error { _, err := c.Purge(deadline(t), long); return err },
		"inspect": func() error { _, err := c.Inspect(deadline(t), long); return err },
		"consume": func() error { return c.Consume(deadline(t), long, client.ConsumerConfig{}, nil) },
		"consumer's arguments": func() error {
			return c.Consume(deadline(t), "q", client.ConsumerConfig{Arguments: client.Headers{long: 1}}, nil)
		},
	} {
		if err := use(); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
	if err := p.Publish(deadline(t), client.Message{}); err != nil {
		t.Error(err)
	}
	if s := c.Stats(); s.Reconnects != 0 || s.Published != 1 {
		t.Errorf("the stats are %+v, want no reconnect and 1 published", s)
	}
}

// meddler is an observer that adds an invalid header.
type meddler struct{}

func (meddler) Publish(_ context.Context, m *client.Message) func(error) {
	if m.CorrelationID == "meddle" {
		m.Headers = client.Headers{"x": struct{}{}}
	}
	return nil
}

func (meddler) Process(ctx context.Context, _ *client.Delivery) (context.Context, func(error)) {
	return ctx, nil
}

// A basic.return that arrives just before the channel closes is not lost, no matter which of the
// producer's goroutines sees it first.
func TestReturnBeforeChannelCloseIsReported(t *testing.T) {
	parallel(t)
	f := startFake(t, func(ch *fakeChannel, p published) {
		ch.giveBack(p)
		ch.ack(p.tag)
		ch.conn.tell(ch.id, &amqp.ChannelClose{ReplyCode: 320, ReplyText: "CONNECTION_FORCED"})
	})
	p := producer(t, dial(t, f.url(), quick()), client.ProducerConfig{})
	for i := range 500 {
		var unroutable *client.UnroutableError
		if err := p.Publish(deadline(t), client.Message{}); !errors.As(err, &unroutable) {
			t.Fatalf("message %d: %v, want an UnroutableError", i, err)
		}
	}
}
