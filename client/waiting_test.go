package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
)

// The producer's Timeout also bounds the wait for room in a full window.
func TestTheTimeoutBoundsTheWaitForTheWindow(t *testing.T) {
	parallel(t)
	f := startFake(t, func(*fakeChannel, published) {})
	c := dial(t, f.url(), logged(t))
	for _, config := range []client.ProducerConfig{{Window: 1}, {WindowBytes: 1}} {
		config.Timeout = time.Second
		p := producer(t, c, config)
		if _, err := p.PublishAsync(deadline(t), client.Message{Body: []byte("first")}); err != nil {
			t.Fatal(err)
		}
		_, err := p.PublishAsync(deadline(t), client.Message{Body: []byte("second")})
		if !errors.Is(err, client.ErrNotSent) || !errors.Is(err, client.ErrTimeout) {
			t.Errorf("publishing into a full window: %v, want ErrNotSent and ErrTimeout", err)
		}
	}
}

// A message that is abandoned and never confirmed does not block later messages, even if their
// sequence numbers are higher by thousands.
func TestAbandonedMessageDoesNotBlockLaterOnes(t *testing.T) {
	parallel(t)
	stuck := make(chan struct{}, 1)
	f := startFake(t, func(ch *fakeChannel, p published) {
		if p.body == "stuck" {
			stuck <- struct{}{}
		} else {
			ch.ack(p.tag)
		}
	})
	config := quick()
	config.Heartbeat = time.Minute // The fake sends no heartbeats, so a short interval would break the connection.
	p := producer(t, dial(t, f.url(), config), client.ProducerConfig{})
	abandon(t, p, client.Message{Body: []byte("stuck")}, stuck)
	for range 4100 {
		if _, err := p.PublishAsync(deadline(t), client.Message{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(deadline(t)); err != nil {
		t.Error(err)
	}
}

// Flush waits only for earlier messages, so it returns although other goroutines keep publishing.
func TestFlushIgnoresLaterPublishes(t *testing.T) {
	parallel(t)
	// The broker confirms each message only when the next arrives, so one message is always unconfirmed.
	f := startFake(t, func(ch *fakeChannel, p published) { ch.ack(p.tag - 1) })
	p := producer(t, dial(t, f.url(), quick()), client.ProducerConfig{Window: 10})
	publishing, stop := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	if _, err := p.PublishAsync(publishing, client.Message{}); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(stopped)
		for publishing.Err() == nil {
			_, _ = p.PublishAsync(publishing, client.Message{}) // Errors are expected when the test ends.
		}
	}()
	for range 100 {
		if err := p.Flush(deadline(t)); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	<-stopped
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if err := p.Flush(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Flush = %v, want context.Canceled", err)
	}
	if err := p.Close(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Close = %v, want context.Canceled", err)
	}
}
