package links

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// site is a vhost of a broker, with a channel in confirm mode. Its methods end the test on any error.
type site struct {
	t       *testing.T
	broker  *launch.Broker
	vhost   string
	channel *amqp091.Channel
}

var vhosts atomic.Int64

// newSite creates a vhost. The vhost is deleted when the test ends, which also ends its links.
func newSite(t *testing.T, b *launch.Broker) *site {
	t.Helper()
	return newNamedSite(t, b, fmt.Sprint("v", vhosts.Add(1)))
}

// newNamedSite is like newSite, with a given vhost.
func newNamedSite(t *testing.T, b *launch.Broker, vhost string) *site {
	t.Helper()
	s := &site{t: t, broker: b, vhost: vhost}
	s.request("PUT", "vhosts/VHOST", "{}")
	t.Cleanup(func() { s.request("DELETE", "vhosts/VHOST", "") })
	s.request("PUT", "permissions/VHOST/guest", `{"configure":".*","write":".*","read":".*"}`)
	connection, err := amqp091.Dial(s.uri())
	must(t, err)
	t.Cleanup(func() { _ = connection.Close() }) // The test has its results by now.
	s.channel, err = connection.Channel()
	must(t, err)
	must(t, s.channel.Confirm(false))
	return s
}

// uri returns the site's AMQP URI, with the login.
func (s *site) uri() string {
	return fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/%s", s.broker.Config.AMQPPort, s.vhost)
}

// request calls the HTTP API, expects success, and returns the answer. The word VHOST in the path
// stands for the site's vhost.
func (s *site) request(method, path, body string) string {
	s.t.Helper()
	// RabbitMQ 3 visits the links of all vhosts when it stores an upstream or lists links. It answers 500
	// if another test starts or ends a link at that moment.
	_, isRabbitMQ := s.broker.Program.(launch.RabbitMQ)
	var status int
	var answer string
	api := systemtest.API{URL: s.broker.HTTPURL() + "/api/"}
	wait.For(s.t, "another answer than 500 to "+method+" "+path, func() bool {
		var err error // The test's context has ended when a cleanup deletes the vhost.
		status, answer, err = api.Send(context.Background(), method, strings.Replace(path, "VHOST", s.vhost, 1), body)
		must(s.t, err)
		return !isRabbitMQ || status != http.StatusInternalServerError
	})
	if status >= 300 {
		s.t.Fatalf("%s %s on %s: got %d %s, want success", method, path, s.broker.Program.Name(), status, answer)
	}
	return answer
}

// putParameter stores a parameter. Its value is JSON, formatted as by fmt.Sprintf.
func (s *site) putParameter(component, name, format string, args ...any) {
	s.t.Helper()
	s.request("PUT", "parameters/"+component+"/VHOST/"+name, `{"value":`+fmt.Sprintf(format, args...)+"}")
}

// awaitAnswer repeats a GET until its answer contains the given text. If present is false, it
// repeats the GET until the answer lacks that text.
func (s *site) awaitAnswer(path, want string, present bool) {
	s.t.Helper()
	wait.Until(s.t, "GET "+path, func() error {
		if answer := s.request("GET", path, ""); strings.Contains(answer, want) != present {
			return fmt.Errorf("%s returns %s; does the answer contain %s? want %t", s.broker.Program.Name(), answer, want, present)
		}
		return nil
	})
}

// declareQueue declares a durable queue.
func (s *site) declareQueue(name string) {
	s.t.Helper()
	_, err := s.channel.QueueDeclare(name, true, false, false, false, nil)
	must(s.t, err)
}

// ready returns the number of a queue's ready messages.
func (s *site) ready(queue string) int {
	s.t.Helper()
	q, err := s.channel.QueueDeclarePassive(queue, true, false, false, false, nil)
	must(s.t, err)
	return q.Messages
}

// publish publishes a persistent message for each body, and waits for the confirms.
func (s *site) publish(exchange, key string, bodies ...string) {
	s.t.Helper()
	var confirms []*amqp091.DeferredConfirmation
	for _, body := range bodies {
		confirm, err := s.channel.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)})
		must(s.t, err)
		confirms = append(confirms, confirm)
	}
	for i, confirm := range confirms {
		if !confirm.Wait() {
			s.t.Fatalf("%s refused the message %s, want a confirm", s.broker.Program.Name(), bodies[i])
		}
	}
}

// consume starts a consumer that needs no acks.
func (s *site) consume(queue string) <-chan amqp091.Delivery {
	s.t.Helper()
	deliveries, err := s.channel.Consume(queue, "", true, false, false, false, nil)
	must(s.t, err)
	return deliveries
}

// expect checks that the next deliveries have these bodies, in this order. It returns the last delivery.
func expect(t *testing.T, deliveries <-chan amqp091.Delivery, bodies ...string) (last amqp091.Delivery) {
	t.Helper()
	for _, want := range bodies {
		select {
		case last = <-deliveries:
			if string(last.Body) != want {
				t.Fatalf("BROKEN PROMISE: got the message %q, want %q", last.Body, want)
			}
		case <-time.After(wait.Patience):
			t.Fatalf("BROKEN PROMISE: the message %q has not arrived after %v", want, wait.Patience)
		}
	}
	return last
}
