package brokertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// PublishConfirmed publishes a message and waits for its confirm.
func PublishConfirmed(t testing.TB, ch *amqp091.Channel, queue string, body []byte) {
	t.Helper()
	Must(t, ch.Confirm(false))
	confirm := ValueOf[*amqp091.DeferredConfirmation](t)(ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{DeliveryMode: 2, Body: body}))
	if !confirm.Wait() {
		t.Fatal("a publish was nacked, want an ack")
	}
}

// Next waits for a consumer's next delivery and returns it.
func Next(t *testing.T, deliveries <-chan amqp091.Delivery) amqp091.Delivery {
	t.Helper()
	select {
	case d, ok := <-deliveries:
		if !ok {
			t.Fatal("the channel closed, want a delivery")
		}
		return d
	case <-time.After(wait.Patience):
		t.Fatal(BrokenPromise + "timed out waiting for a delivery")
	}
	panic("unreachable")
}

// DeadLettering returns the arguments of a quorum queue that dead-letters to the queue "dead".
func DeadLettering(arguments amqp091.Table) amqp091.Table {
	table := amqp091.Table{
		"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	}
	for k, v := range arguments {
		table[k] = v
	}
	return table
}

// AtLeastOnce returns the arguments of a quorum queue that keeps a dead message until all its targets have it.
func AtLeastOnce(exchange string) amqp091.Table {
	return amqp091.Table{
		"x-queue-type": "quorum", "x-dead-letter-exchange": exchange, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
	}
}

// LastDeath returns the queue, reason and count of a message's latest x-death entry.
func LastDeath(d amqp091.Delivery) string {
	deaths, _ := d.Headers["x-death"].([]any)
	if len(deaths) == 0 {
		return "no x-death header"
	}
	death, _ := deaths[0].(amqp091.Table)
	return fmt.Sprint(death["queue"], " ", death["reason"], " ", death["count"])
}

// Texts returns one message for each word of its argument, with that word as the body.
func Texts(bodies string) (messages []amqp091.Publishing) {
	for body := range strings.FieldsSeq(bodies) {
		messages = append(messages, amqp091.Publishing{Body: []byte(body), ContentType: "text/plain"})
	}
	return messages
}

// Expiring returns a message with an expiration.
func Expiring(body, expiration string) amqp091.Publishing {
	return amqp091.Publishing{Body: []byte(body), Expiration: expiration}
}

// Prioritized returns messages with the given priorities. Each body is "PRIORITY-POSITION".
func Prioritized(priorities ...uint8) (messages []amqp091.Publishing) {
	for i, p := range priorities {
		messages = append(messages, amqp091.Publishing{Priority: p, Body: fmt.Appendf(nil, "%d-%d", p, i)})
	}
	return messages
}

// Marked returns a delivery's body, with a star if it is redelivered.
func Marked(d amqp091.Delivery) string {
	if d.Redelivered {
		return string(d.Body) + "*"
	}
	return string(d.Body)
}

// ExpiresAfter returns the arguments of a queue that expires when unused for the given time.
func ExpiresAfter(milliseconds int32) amqp091.Table { return amqp091.Table{"x-expires": milliseconds} }

// SingleActive holds the arguments of a queue with a single active consumer.
var SingleActive = amqp091.Table{"x-single-active-consumer": true}

// ExpectRange expects messages whose bodies are the numbers in the half-open range [first, last), in
// order. It acks them and returns the final delivery.
func ExpectRange(t *testing.T, deliveries <-chan amqp091.Delivery, first, last int) (d amqp091.Delivery) {
	t.Helper()
	for i := first; i < last; i++ {
		if d = Next(t, deliveries); string(d.Body) != fmt.Sprint(i) {
			t.Fatalf(BrokenPromise+"got message %s, want message %d", Marked(d), i)
		}
		Must(t, d.Ack(false))
	}
	return d
}

// ExpectNoDelivery checks that a consumer has no pending delivery.
func ExpectNoDelivery(t *testing.T, who string, deliveries <-chan amqp091.Delivery) {
	t.Helper()
	select {
	case d, open := <-deliveries:
		if open {
			t.Fatalf(BrokenPromise+"%s got %s, want no delivery", who, Marked(d))
		}
	default:
	}
}
