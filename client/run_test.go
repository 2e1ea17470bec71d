package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func probe(c *client.Client) int {
	answer := httptest.NewRecorder()
	c.ServeReady(answer, nil)
	return answer.Code
}

func TestAServiceStartsBeforeItsBrokerAndEndsWithItsContext(t *testing.T) {
	parallel(t)
	direct := start(t)
	network, url := newProxy(t, direct)
	network.Break()
	ctx, sigterm := context.WithCancel(deadline(t))
	defer sigterm()
	var ended *client.Client
	err := client.Run(ctx, url, logged(t), func(ctx context.Context, c *client.Client) error {
		ended = c
		p := producer(t, c, client.ProducerConfig{})
		if code := probe(c); code != http.StatusServiceUnavailable || c.Status().State != client.Connecting {
			t.Errorf("without a broker, the probe gets %d and the status is %+v; want 503 and Connecting", code, c.Status())
		}
		wait.For(t, "a failed attempt", func() bool { return c.Status().Reason != nil })
		network.Heal()
		declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"})
		testsupport.Must(t, p.Publish(ctx, client.Message{RoutingKey: "q"}))
		if code := probe(c); code != http.StatusOK {
			t.Errorf("with a broker, the probe gets %d, want 200", code)
		}
		return c.Consume(ctx, "q", client.ConsumerConfig{}, func(ctx context.Context, _ *client.Delivery) error {
			sigterm()
			_, err := p.PublishAsync(ctx, client.Message{RoutingKey: "kept", Body: []byte("last")})
			return err
		})
	})
	testsupport.Must(t, err)
	c := dial(t, direct, quick())
	if got := bodies(take(t, c, "q")) + bodies(take(t, c, "kept")); got != "[][last]" || probe(ended) != http.StatusServiceUnavailable {
		t.Errorf("the queues hold %s and the probe gets %d, want [][last] and 503", got, probe(ended))
	}
}

func TestWhatRunReturnsWithoutABroker(t *testing.T) {
	t.Parallel()
	network, url := newProxy(t, startFake(t, confirmAll).url())
	network.Break()
	waits := func(ctx context.Context, c *client.Client) error { return c.Declare(ctx, client.Queue{Name: "q"}) }
	stopped, stop := context.WithCancelCause(t.Context())
	stop(errors.New("terminated"))
	late, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	own := errors.New("the service's own error")

	testsupport.Must(t, client.Run(stopped, url, logged(t), waits))
	testsupport.ExpectError(t, "a deadline", client.Run(late, url, logged(t), waits), context.DeadlineExceeded)
	for _, failure := range []error{own, errors.Join(context.Canceled, own), fmt.Errorf("parts: %w", errors.Join(own, context.Cause(stopped)))} {
		testsupport.ExpectError(t, "a failure", client.Run(stopped, url, logged(t), func(context.Context, *client.Client) error { return failure }), own)
	}
	testsupport.Must(t, client.Run(stopped, url, logged(t), func(ctx context.Context, c *client.Client) error {
		p, m := producer(t, c, client.ProducerConfig{}), client.Message{RoutingKey: "q"}
		_, err := p.Call(ctx, m)
		return errors.Join(err, waits(ctx, c), p.Publish(ctx, m), p.PublishBatch(ctx, []client.Message{m, m}), ctx.Err())
	}))
}

func TestRunEndsAServiceWhoseLoginIsRefused(t *testing.T) {
	t.Parallel()
	url := mirrormqtest.Start(t).URL()
	for _, wrong := range []string{strings.Replace(url, "guest:guest", "guest:wrong", 1), url + "nowhere"} {
		err := client.Run(deadline(t), wrong, logged(t), func(ctx context.Context, c *client.Client) error {
			return c.Consume(ctx, "q", client.ConsumerConfig{}, nil)
		})
		if _, is := errors.AsType[*client.ConnectError](err); !is {
			t.Errorf("Run with %s = %v, want a *ConnectError", wrong, err)
		}
	}
}
