// Package logins tests logins by token, HTTP service and certificate, and the PROXY protocol. The suite
// "logins" tests LDAP, and compares with RabbitMQ.
package logins

import (
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

func with(settings map[string]string) func(*broker.Config) {
	return func(c *broker.Config) { c.Logins, c.HTTP = settings, "127.0.0.1:0" }
}

func dial(b *broker.Broker, user, password string) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqp://"+b.AMQPAddr().String()+"/", amqp091.Config{
		SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: user, Password: password}},
	})
}

func connect(t *testing.T, b *broker.Broker, user, password string) *amqp091.Connection {
	t.Helper()
	c, err := dial(b, user, password)
	bt.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// declare declares a queue on a new channel.
func declare(t *testing.T, c *amqp091.Connection, name string) error {
	t.Helper()
	_, err := bt.OpenChannel(t, c).QueueDeclare(name, true, false, false, false, nil)
	return err
}

// publish returns nil if a publish on a new channel is confirmed, and otherwise why the channel was closed.
func publish(t *testing.T, c *amqp091.Connection, exchange, key string) error {
	t.Helper()
	ch := bt.OpenChannel(t, c)
	defer ch.Close()
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	bt.Must(t, ch.Confirm(false))
	confirmation, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{})
	bt.Must(t, err)
	if confirmation.Wait() {
		return nil
	}
	return await(t, closed)
}

func await(t *testing.T, closed <-chan *amqp091.Error) error {
	t.Helper()
	select {
	case err := <-closed:
		return err
	case <-time.After(bt.Timeout):
		t.Fatal("still open, want it closed")
		return nil
	}
}

func expectCode(t *testing.T, err error, code int, text string) {
	t.Helper()
	if e, is := errors.AsType[*amqp091.Error](err); !is || e == nil || e.Code != code || !strings.Contains(e.Reason, text) {
		t.Errorf("got %v, want %d with %q", err, code, text)
	}
}

// call sends a request to the API. The text "as" is a header, such as "Cookie: …".
func call(t *testing.T, b *broker.Broker, as, method, path, body string, code int, want string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+b.HTTPAddr().String()+path, strings.NewReader(body))
	bt.Must(t, err)
	if name, value, is := strings.Cut(as, ": "); is {
		r.Header.Set(name, value)
	}
	answer, err := http.DefaultTransport.RoundTrip(r)
	bt.Must(t, err)
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != code || !strings.Contains(string(text), want) {
		t.Errorf("%s %s: got %d %s, want %d with %q", method, path, answer.StatusCode, text, code, want)
	}
	return answer
}

func bearer(token string) string { return "Authorization: Bearer " + token }

// cookie returns the header for the last cookie that a response sets.
func cookie(t *testing.T, answer *http.Response) string {
	t.Helper()
	all := answer.Cookies()
	if len(all) == 0 {
		t.Fatalf("got the headers %v, want a cookie", answer.Header)
	}
	return "Cookie: " + all[len(all)-1].Name + "=" + all[len(all)-1].Value
}
