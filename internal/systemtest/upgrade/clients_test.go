package upgrade

import (
	"context"
	"fmt"
	"net/url"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// secret is the cluster secret, which all brokers of a cluster share.
const secret = "the secret of this test"

// cluster holds each broker's addresses, as host:port.
type cluster struct{ amqp, http, mqtt, stream []string }

func dial(address, vhost, name, password string) (*amqp091.Connection, error) {
	return amqp091.DialConfig((&url.URL{Scheme: "amqp", Host: address, User: url.UserPassword(name, password)}).String(),
		amqp091.Config{Vhost: vhost, Heartbeat: time.Minute})
}

// connect returns a channel on a new connection that is closed when the test ends.
func connect(t *testing.T, address, vhost string) *amqp091.Channel {
	t.Helper()
	return connectAs(t, address, vhost, "guest", "guest")
}

func connectAs(t *testing.T, address, vhost, name, password string) *amqp091.Channel {
	t.Helper()
	connection, err := dial(address, vhost, name, password)
	must(t, err)
	t.Cleanup(func() { _ = connection.Close() }) // The broker may be gone.
	return open(t, connection)
}

func open(t *testing.T, connection *amqp091.Connection) *amqp091.Channel {
	t.Helper()
	ch, err := connection.Channel()
	must(t, err)
	return ch
}

// publish publishes a message and reports whether it was confirmed rather than nacked.
func publish(t *testing.T, ch *amqp091.Channel, exchange, key string, p amqp091.Publishing) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	confirmation, err := ch.PublishWithDeferredConfirmWithContext(ctx, exchange, key, false, false, p)
	if err != nil {
		t.Fatalf("publish to %q with %q: %v", exchange, key, err)
	}
	confirmed, err := confirmation.WaitContext(ctx)
	if err != nil {
		t.Fatalf("publish to %q with %q: %v", exchange, key, err)
	}
	return confirmed
}

// get takes one message, and fails the test if the queue is empty.
func get(t *testing.T, ch *amqp091.Channel, queue string) amqp091.Delivery {
	t.Helper()
	d, found, err := ch.Get(queue, false)
	if err != nil || !found {
		t.Fatalf("basic.get from %q returned found = %t and the error %v, want a message", queue, found, err)
	}
	return d
}

// next waits for a consumer's next delivery, or for its error.
func next[T any](t *testing.T, deliveries <-chan T) (d T) {
	t.Helper()
	select {
	case d = <-deliveries:
	case <-time.After(wait.Patience):
		t.Fatal(systemtest.BrokenPromise + "no message has arrived, want one more")
	}
	return d
}

var must = testsupport.Must

// awaitReady waits until a queue has the given number of ready messages.
func awaitReady(t *testing.T, ch *amqp091.Channel, queue string, want int) {
	t.Helper()
	wait.Until(t, "the messages of "+queue, func() error {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		must(t, err)
		if q.Messages != want {
			return fmt.Errorf(systemtest.BrokenPromise+"%d messages are ready, want %d", q.Messages, want)
		}
		return nil
	})
}

// awaitEmpty waits until a queue or a stream in the vhost / has no message.
func awaitEmpty(t *testing.T, api, name string) {
	t.Helper()
	wait.For(t, name+" to be empty", func() bool {
		var q struct{ Messages int }
		call(t, "GET", api, "/api/queues/%2F/"+url.PathEscape(name), nil, &q)
		return q.Messages == 0
	})
}

// call sends an HTTP request with the function ask, and fails the test on an error.
func call(t *testing.T, method, address, path string, body, answer any) {
	t.Helper()
	must(t, ask(t.Context(), method, address, path, body, answer))
}

// ask calls the HTTP API at an address, as [systemtest.API.Call] does.
func ask(ctx context.Context, method, address, path string, body, answer any) error {
	return systemtest.API{URL: "http://" + address}.Call(ctx, method, path, body, answer)
}
