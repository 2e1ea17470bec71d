package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Delayed messages arrive in the order in which their delays expire. Each looks as if it had been
// published at that moment.
func TestShorterDelaysArriveFirst(t *testing.T) {
	parallel(t)
	c := setup(t)
	declare(t, c, client.Exchange{Name: "later", Kind: "topic"}, client.Binding{Exchange: "later", Queue: "q", RoutingKey: "a.*"})
	t.Cleanup(func() {
		if err := c.Delete(deadline(t), client.Exchange{Name: "later"}); err != nil {
			t.Error(err)
		}
	})
	p := producer(t, c, client.ProducerConfig{})
	begun := time.Now()
	for _, m := range []client.Message{
		{Exchange: "later", RoutingKey: "a.slow", Delay: 4 * time.Second},
		{RoutingKey: "q", Delay: 2 * time.Second},
		{Exchange: "later", RoutingKey: "a.fast", Delay: 50 * time.Millisecond, Priority: 3, MessageID: "mine"},
		{Exchange: "later", RoutingKey: "nobody's", Delay: time.Microsecond},
	} {
		if err := p.Publish(deadline(t), m); err != nil {
			t.Fatal(err)
		}
	}
	wants := []struct {
		exchange, key string
		after         time.Duration
	}{{"later", "a.fast", 50 * time.Millisecond}, {"", "q", 2 * time.Second}, {"later", "a.slow", 4 * time.Second}}
	for d, err := range c.Deliveries(deadline(t), "q", client.ConsumerConfig{}) {
		if err != nil {
			t.Fatal(err)
		}
		want := wants[0]
		if d.Exchange != want.exchange || d.RoutingKey != want.key || d.TTL != 0 {
			t.Errorf("got key %q from exchange %q with TTL %v, want key %q from exchange %q and no TTL", d.RoutingKey, d.Exchange, d.TTL, want.key, want.exchange)
		}
		if took := time.Since(begun); took < want.after {
			t.Errorf("%s arrived after %v, before its delay expired", want.key, took)
		}
		if want.key == "a.fast" && (d.MessageID != "mine" || d.Priority != 3) {
			t.Errorf("the message is %+v, want its id and priority unchanged", d.Message)
		}
		if err := d.Ack(); err != nil {
			t.Error(err)
		}
		if wants = wants[1:]; len(wants) == 0 {
			break
		}
	}
}

func TestInvalidDelaysAreRefused(t *testing.T) {
	parallel(t)
	p := producer(t, setup(t), client.ProducerConfig{})
	if err := p.Publish(deadline(t), client.Message{RoutingKey: "q", Delay: time.Second, TTL: time.Second}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("Delay with a TTL: %v, want ErrInvalid", err)
	}
	var refused *client.BrokerError
	if err := p.Publish(deadline(t), client.Message{Exchange: "nowhere", Delay: time.Second}); !errors.As(err, &refused) || refused.Code != 404 {
		t.Errorf("Delay with a missing exchange: %v, want 404", err)
	}
}

// A waiting room is the queue that holds delayed messages. If a waiting room is deleted, one publish
// fails and later publishes succeed.
func TestADeletedWaitingRoomIsRedeclared(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{})
	// Route the message to no queue, because its delay may expire while another test is using the broker.
	later := client.Message{RoutingKey: "nowhere", Delay: 20 * time.Millisecond}
	if err := p.Publish(deadline(t), later); err != nil {
		t.Fatal(err)
	}
	if err := c.Delete(deadline(t), client.Queue{Name: "mirrormq.delayed.20"}); err != nil {
		t.Fatal(err)
	}
	var refused *client.BrokerError
	if err := p.Publish(deadline(t), later); !errors.As(err, &refused) || refused.Code != 404 {
		t.Errorf("Publish to a deleted waiting room = %v, want 404", err)
	}
	if err := p.Publish(deadline(t), later); err != nil {
		t.Error(err)
	}
}

// A dead letter can be republished to its original queue with a delay. The broker does not mistake
// this for a dead-letter cycle.
func TestADeadLetterCanBeDelayed(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{})
	death := client.Headers{"queue": "q", "reason": "expired", "exchange": "", "count": int64(1), "routing-keys": []any{"q"}}
	headers := client.Headers{"x-death": []any{death}, "x-first-death-queue": "q", "kept": "yes"}
	if err := p.Publish(deadline(t), client.Message{RoutingKey: "q", Headers: headers, Delay: 10 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	for d, err := range c.Deliveries(deadline(t), "q", client.ConsumerConfig{}) {
		if err != nil {
			t.Fatal(err)
		}
		if d.Headers["kept"] != "yes" || d.Headers["x-first-death-queue"] == "q" || headers["x-first-death-queue"] != "q" {
			t.Errorf("delivered headers %v, caller's headers %v; want the old dead-letter history removed only from the delivered headers", d.Headers, headers)
		}
		if err := d.Ack(); err != nil {
			t.Error(err)
		}
		break
	}
}

// While a publish waits for its waiting room to be declared, the timeout, the context and Close can
// each end that wait.
func TestDelayedPublishHonorsTimeoutAndClose(t *testing.T) {
	parallel(t)
	f := startFake(t, confirmAll)
	f.ignored = amqp.IDQueueDeclare
	c := dial(t, f.url(), quick())
	p := producer(t, c, client.ProducerConfig{Timeout: 50 * time.Millisecond})
	later := client.Message{RoutingKey: "q", Delay: time.Second}
	if err := p.Publish(deadline(t), later); !errors.Is(err, client.ErrNotSent) || !errors.Is(err, client.ErrTimeout) {
		t.Errorf("Publish = %v, want ErrNotSent and ErrTimeout", err)
	}
	ended, cancel := context.WithCancel(deadline(t))
	p = producer(t, c, client.ProducerConfig{})
	time.AfterFunc(10*time.Millisecond, cancel)
	if err := p.Publish(ended, later); !errors.Is(err, client.ErrNotSent) || !errors.Is(err, context.Canceled) {
		t.Errorf("Publish = %v, want ErrNotSent and context.Canceled", err)
	}
	time.AfterFunc(10*time.Millisecond, func() { _ = p.Close(deadline(t)) })
	if err := p.Publish(deadline(t), later); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Publish = %v, want ErrClosed", err)
	}
}
