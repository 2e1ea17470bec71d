package client_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A service must be able to tell why a consumer ended: the client was closed, or ctx was cancelled.
func TestAClosedClientEndsItsConsumers(t *testing.T) {
	parallel(t)
	c := setup(t)
	publish(t, c, "q", "1", "2")
	begun, release := make(chan struct{}, 2), make(chan struct{})
	consumed, looped := make(chan error, 1), make(chan error, 1)
	go func() {
		consumed <- c.Consume(context.Background(), "q", client.ConsumerConfig{Prefetch: 1}, func(context.Context, *client.Delivery) error {
			begun <- struct{}{}
			<-release
			return nil
		})
	}()
	go func() {
		for d, err := range c.Deliveries(context.Background(), "q", client.ConsumerConfig{Prefetch: 1}) {
			if err != nil {
				looped <- err
				return
			}
			begun <- struct{}{}
			<-release
			if err := d.Ack(); err != nil {
				t.Error(err)
			}
		}
		looped <- nil
	}()
	await(t, begun, "a delivery")
	await(t, begun, "the other delivery")
	closed := make(chan error, 1)
	go func() { closed <- c.Close(deadline(t)) }()
	for { // Wait until Close has begun.
		p, err := c.NewProducer(deadline(t), client.ProducerConfig{})
		if errors.Is(err, client.ErrClosed) {
			break
		}
		if err == nil {
			_ = p.Close(deadline(t)) // The client's Close may close this producer at the same time.
		}
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if err := c.Close(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("a second Close with an ended context: %v, want context.Canceled", err)
	}
	close(release)
	if err := await(t, consumed, "Consume to return"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Consume: %v, want ErrClosed", err)
	}
	if err := await(t, looped, "the Deliveries loop to end"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Deliveries: %v, want ErrClosed", err)
	}
	if err := await(t, closed, "Close to return"); err != nil {
		t.Error(err)
	}
	if err := c.Close(deadline(t)); err != nil {
		t.Errorf("Close on a closed client: %v, want nil", err)
	}
}

// The client skips a broker that does not answer a declaration.
func TestClientSkipsBrokerThatIgnoresDeclarations(t *testing.T) {
	parallel(t)
	a, mute, b := startFake(t, confirmAll), startFake(t, confirmAll), startFake(t, confirmAll)
	mute.ignored = amqp.IDQueueDeclare
	config := logged(t)
	config.DialTimeout = 2 * time.Second
	c := dial(t, a.url()+","+mute.url()+","+b.url(), config)
	declare(t, c, client.Queue{Name: "q"})
	states := c.Watch()
	a.stop()
	for {
		s := await(t, states, "a connection to the third broker")
		if s.State == client.Connected && strings.Contains(b.url(), s.Broker) {
			return
		}
	}
}

// The client backs off from a broker that accepts connections and then drops them.
func TestRepeatedDisconnectsCauseBackoff(t *testing.T) {
	parallel(t)
	f := startFake(t, func(ch *fakeChannel, _ published) { ch.drop() })
	config := logged(t)
	config.MinBackoff, config.MaxBackoff = time.Hour, time.Hour
	c := dial(t, f.url(), config)
	p := producer(t, c, client.ProducerConfig{Timeout: 2 * time.Second})
	if err := p.Publish(deadline(t), client.Message{}); !errors.Is(err, client.ErrTimeout) {
		t.Errorf("Publish = %v, want ErrTimeout", err)
	}
	if s := c.Stats(); s.Reconnects != 2 {
		t.Errorf("the stats are %+v, want 2 reconnects", s)
	}
}

// If a connection breaks while a channel is being opened, the producer retries on the next
// connection without a backoff.
func TestDisconnectDuringChannelOpenSkipsBackoff(t *testing.T) {
	parallel(t)
	for _, method := range []amqp.MethodID{amqp.IDChannelOpen, amqp.IDConfirmSelect} {
		f := startFake(t, confirmAll)
		config := logged(t)
		config.MinBackoff, config.MaxBackoff = time.Hour, time.Hour
		c := dial(t, f.url(), config)
		f.ends.Store(uint32(method))
		if err := producer(t, c, client.ProducerConfig{}).Publish(deadline(t), client.Message{}); err != nil {
			t.Errorf("connection dropped at method %d: Publish = %v, want nil", method, err)
		}
	}
}

// A broker that dies during a login has not refused the password, so the client tries another broker.
func TestClientSkipsBrokerThatDiesDuringLogin(t *testing.T) {
	parallel(t)
	for _, method := range []amqp.MethodID{amqp.IDConnectionStartOk, amqp.IDConnectionOpen} {
		dying := startFake(t, confirmAll)
		dying.ends.Store(uint32(method))
		dial(t, dying.url()+","+startFake(t, confirmAll).url(), logged(t))
	}
}

// The broker accepts the queue arguments that the fields of client.Queue produce, for both queue
// types. It accepts them again when the queue is redeclared.
func TestQueuesWithOptionsAreDeclared(t *testing.T) {
	parallel(t)
	var log strings.Builder
	config := quick()
	config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c := dial(t, start(t), config)
	declare(t, c, client.Queue{Name: "q"})
	classic := client.Queue{
		Name: "kept", Type: client.ClassicQueue, Copies: 1, AckQuorum: "majority", TTL: time.Hour, Expires: time.Hour, MaxLength: 10,
		MaxBytes: 1 << 20, Overflow: client.RejectPublish, DeadLetter: &client.DeadLetter{RoutingKey: "q"}, MaxPriority: 5, SingleActive: true,
	}
	quorum := client.Queue{
		Name: "other", Type: client.QuorumQueue, Copies: 1, AckQuorum: "all", TTL: time.Hour, Expires: time.Hour, MaxLength: 10,
		MaxBytes: 1 << 20, Overflow: client.DropHead, DeadLetter: &client.DeadLetter{RoutingKey: "q"}, DeliveryLimit: 5, SingleActive: true,
	}
	for range 2 {
		declare(t, c, classic, quorum)
	}
	// With MirrorMQ, the client logs the fields that the broker ignores.
	if strings.Contains(log.String(), "[Copies]") == *onRabbitMQ {
		t.Errorf("want a warning about the field Copies with MirrorMQ, and none with RabbitMQ; log: %s", log.String())
	}
	quorum.TTL = time.Minute
	var refused *client.BrokerError
	if err := c.Declare(deadline(t), quorum); !errors.As(err, &refused) || refused.Code != 406 {
		t.Errorf("Declare with different properties = %v, want 406", err)
	}
}

// Delete continues with the other items if one is missing.
func TestDeleteSkipsMissingItems(t *testing.T) {
	parallel(t)
	c := setup(t)
	err := c.Delete(deadline(t),
		client.Binding{Exchange: "never there", Queue: "q"}, client.Binding{Exchange: "amq.topic", Queue: "nor this"},
		client.Queue{Name: "q"})
	if err != nil {
		t.Error(err)
	}
	var missing *client.BrokerError
	if _, err := c.Inspect(deadline(t), "q"); !errors.As(err, &missing) || missing.Code != 404 {
		t.Errorf("Inspect of the deleted queue = %v, want 404", err)
	}
}

func TestPurgeDropsReadyMessages(t *testing.T) {
	parallel(t)
	c := setup(t)
	publish(t, c, "q", "one", "two", "three")
	for _, want := range []int{3, 0} {
		if dropped, err := c.Purge(deadline(t), "q"); err != nil || dropped != want {
			t.Errorf("Purge = %d, %v, want %d", dropped, err, want)
		}
	}
	if s, err := c.Inspect(deadline(t), "q"); err != nil || s.Messages != 0 {
		t.Errorf("Inspect = %+v, %v, want 0 messages", s, err)
	}
	var refused *client.BrokerError
	if _, err := c.Purge(deadline(t), "nowhere"); !errors.As(err, &refused) || refused.Code != 404 {
		t.Errorf("Purge of a missing queue: %v, want 404", err)
	}
}

// The fake broker announces no capability, so it stands for one that counts each returned message as an attempt.
func TestAConsumerThatMayQuitPrefetchesNothingWhereReturnsCount(t *testing.T) {
	parallel(t)
	f := startFake(t, confirmAll)
	f.ignored = amqp.IDBasicConsume
	c := dial(t, f.url(), quick())
	ctx, cancel := context.WithCancel(t.Context())
	var consuming sync.WaitGroup
	defer consuming.Wait()
	defer f.stop() // It would never answer the consumer.
	defer cancel()
	consuming.Go(func() {
		_ = c.Consume(ctx, "q", client.ConsumerConfig{Prefetch: 200, MayQuit: true}, func(context.Context, *client.Delivery) error { return nil })
	})
	wait.For(t, "the prefetch", func() bool { return f.prefetch.Load() != 0 })
	if got := f.prefetch.Load(); got != 1 {
		t.Errorf("the prefetch is %d, want 1", got)
	}
}
