// Package tour shows the whole product at work, on clusters of the built program. It is the one package of
// `make test` that starts whole brokers, so it must stay short. The gate tests each topic in depth.
package tour

import (
	"context"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// start starts three brokers, which speak all protocols.
func start(t *testing.T) *testcluster.Cluster {
	t.Helper()
	return testcluster.SetUp(t, testcluster.Config{Brokers: 3, ByLoad: true, MQTT: true, STOMP: true, Stream: true})
}

// patiently returns a context that ends long after a step should have.
func patiently(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Patience)
	t.Cleanup(cancel)
	return ctx
}

// declare declares a durable queue, and returns a channel with confirms.
func declare(t *testing.T, b *testcluster.Broker, queue string, arguments amqp091.Table) *amqp091.Channel {
	t.Helper()
	_, channel := systemtest.Connect(t, b.URL())
	_, err := channel.QueueDeclare(queue, true, false, false, false, arguments)
	testsupport.Must(t, err)
	testsupport.Must(t, channel.Confirm(false))
	return channel
}

// publish sends a persistent message, and waits for its confirm.
func publish(t *testing.T, channel *amqp091.Channel, queue, body string) {
	t.Helper()
	confirm, err := channel.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)})
	testsupport.Must(t, err)
	if acked, err := confirm.WaitContext(patiently(t)); !acked {
		t.Fatalf("%s refused the message %q, or did not answer: %v", queue, body, err)
	}
}

// take gets and acks the next message, which must have the given body.
func take(t *testing.T, channel *amqp091.Channel, queue, want string) {
	t.Helper()
	message, found, err := channel.Get(queue, false)
	testsupport.Must(t, err)
	if !found || string(message.Body) != want {
		t.Fatalf(systemtest.BrokenPromise+"%s has the message %q (found: %t), want %q", queue, message.Body, found, want)
	}
	testsupport.Must(t, message.Ack(false))
}

func TestConfirmsAndAcksOfEachQuorumOutliveARestartOfAllBrokers(t *testing.T) {
	c := start(t)
	quorums := map[string]any{"leader": "leader", "two": int32(2), "majority": "majority", "all": "all"}
	for queue, quorum := range quorums {
		channel := declare(t, c.Brokers[0], queue, amqp091.Table{"x-queue-type": "quorum", "x-ack-quorum": quorum})
		publish(t, channel, queue, "acked")
		publish(t, channel, queue, "kept")
		take(t, channel, queue, "acked")
		// The broker answers the close once the ack is committed, and with it the publishes before it.
		testsupport.Must(t, channel.Close())
	}
	c.Kill(c.Brokers...)
	testsupport.Must(t, c.Restart(patiently(t), c.Brokers...))
	_, channel := systemtest.Connect(t, c.Brokers[1].URL())
	for queue := range quorums {
		take(t, channel, queue, "kept")
	}
}

func TestAMirrorTakesOverUnderLoadAndTheLeaderReturns(t *testing.T) {
	c := start(t)
	config := testcluster.LoadConfig{Queue: "orders", Arguments: amqp091.Table{"x-queue-type": "quorum"}, Rate: 200, Window: 100, Size: 1024, Seed: 1}
	load, err := c.StartLoad(patiently(t), config)
	testsupport.Must(t, err)
	t.Cleanup(load.Close)
	leader, err := c.Leader(patiently(t), config.Queue)
	testsupport.Must(t, err)
	_, err = load.Play(patiently(t), testcluster.Killed, leader, time.Second)
	testsupport.Must(t, err)
	testsupport.Must(t, load.Drain(patiently(t)))
	counts, problems := c.Ledger.Judge()
	if len(problems) > 0 || counts.Confirmed == 0 {
		t.Errorf("got %v, want confirmed messages, and each of them delivered:\n%s\n%s", counts, strings.Join(problems, "\n"), c.Timeline)
	}
}
