package client_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

// onRabbitMQ makes all tests share one local RabbitMQ. By default each test starts a MirrorMQ broker.
var onRabbitMQ = flag.Bool("rabbitmq", false, "test against RabbitMQ, where idempotence is not promised")

// rabbit is the URL of the shared RabbitMQ.
var rabbit string

func TestMain(m *testing.M) {
	flag.Parse()
	goleak.VerifyTestMain(program{m})
}

// program runs the tests with their shared broker.
type program struct{ tests *testing.M }

func (p program) Run() int {
	if !*onRabbitMQ {
		return p.tests.Run()
	}
	stop, err := startRabbitMQ()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer stop()
	return p.tests.Run()
}

func startRabbitMQ() (stop func(), err error) {
	dir, err := os.MkdirTemp("", "rabbitmq-")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), settleTime)
	defer cancel()
	broker, err := launch.Start(ctx, launch.RabbitMQ{Frugal: true}, launch.Config{Dir: dir})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	rabbit = broker.URL()
	return func() {
		broker.Kill()
		_ = os.RemoveAll(dir) // A leftover temporary directory is harmless.
	}, nil
}

// parallel lets a test run in parallel, unless the tests share one RabbitMQ.
func parallel(t *testing.T) {
	if !*onRabbitMQ {
		t.Parallel()
	}
}

// start returns the URL of a broker on which nothing is declared.
func start(t testing.TB) string {
	t.Helper()
	if !*onRabbitMQ {
		return mirrormqtest.Start(t).URL()
	}
	t.Cleanup(func() {
		// Delete everything that tests declare on the shared broker.
		c, err := client.Dial(context.Background(), rabbit, quick())
		if err != nil {
			t.Error(err)
			return
		}
		for _, name := range []string{"q", "kept", "dead", "work", "other", "gone"} {
			err = errors.Join(err, c.Delete(deadline(t), client.Queue{Name: name}))
		}
		if err = errors.Join(err, c.Delete(deadline(t), client.Exchange{Name: "events"}), c.Close(deadline(t))); err != nil {
			t.Error(err)
		}
	})
	return rabbit
}

// newProxy starts a proxy in front of the broker's URL, and returns the proxy's URL.
func newProxy(t testing.TB, broker string) (p *proxy.Proxy, url string) {
	t.Helper()
	_, rest, _ := strings.Cut(broker, "@")
	target := strings.TrimSuffix(rest, "/")
	p = proxy.Start(t, target)
	return p, strings.Replace(broker, target, p.Address(), 1)
}

// patience is the timeout for an expected event.
const patience = 30 * time.Second

// deadline returns a context with the tests' standard timeout (the constant patience).
func deadline(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

// quick returns a configuration that reconnects at once.
func quick() client.Config {
	return client.Config{MinBackoff: time.Millisecond, MaxBackoff: 20 * time.Millisecond, InOrder: true}
}

// logged is like quick, but logs to the test's output.
func logged(t testing.TB) client.Config {
	c := quick()
	c.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	return c
}

// dial connects a client that is closed when the test ends.
func dial(t testing.TB, urls string, config client.Config) *client.Client {
	t.Helper()
	c, err := client.Dial(deadline(t), urls, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if err := c.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return c
}

// producer creates a producer on c.
func producer(t testing.TB, c *client.Client, config client.ProducerConfig) *client.Producer {
	t.Helper()
	p, err := c.NewProducer(deadline(t), config)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// setup returns a client of a fresh broker that has the queue "q".
func setup(t testing.TB) *client.Client {
	t.Helper()
	c := dial(t, start(t), logged(t))
	declare(t, c, client.Queue{Name: "q"})
	return c
}

func declare(t testing.TB, c *client.Client, items ...client.Declaration) {
	t.Helper()
	if err := c.Declare(deadline(t), items...); err != nil {
		t.Fatal(err)
	}
}

// publish publishes bodies to a queue, in order.
func publish(t testing.TB, c *client.Client, queue string, bodies ...string) {
	t.Helper()
	p := producer(t, c, client.ProducerConfig{})
	for _, body := range bodies {
		if err := p.Publish(deadline(t), client.Message{RoutingKey: queue, Body: []byte(body)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(deadline(t)); err != nil {
		t.Fatal(err)
	}
}

// take consumes, acks and returns all ready messages of a queue.
func take(t testing.TB, c *client.Client, queue string) []client.Delivery {
	t.Helper()
	var all []client.Delivery
	for d, err := range c.Deliveries(deadline(t), queue, client.ConsumerConfig{UntilEmpty: true}) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, *d)
		if err := d.Ack(); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// bodies formats the bodies of deliveries.
func bodies(all []client.Delivery) string {
	var list []string
	for _, d := range all {
		list = append(list, string(d.Body))
	}
	return fmt.Sprint(list)
}

// once removes duplicate bodies when testing against RabbitMQ, which does not deduplicate.
func once(all []client.Delivery) []client.Delivery {
	if !*onRabbitMQ {
		return all
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(d client.Delivery) bool {
		again := seen[string(d.Body)]
		seen[string(d.Body)] = true
		return again
	})
}

// await receives from c, or fails the test.
func await[T any](t testing.TB, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(patience):
		t.Fatalf("timed out waiting for %s; this may be a BROKEN PROMISE", what)
		panic("unreachable after Fatalf")
	}
}

// awaitConfirmed waits until the given channel is closed, which means that every confirmed message
// has arrived.
func awaitConfirmed(t testing.TB, all <-chan struct{}) {
	t.Helper()
	select {
	case <-all:
	case <-time.After(settleTime):
		t.Fatal("BROKEN PROMISE: confirmed messages did not arrive")
	}
}
