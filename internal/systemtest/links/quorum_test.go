package links

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// fillQuorumQueue declares the quorum queue "jobs", and publishes the bodies to it.
func (s *site) fillQuorumQueue(bodies []string) {
	s.t.Helper()
	_, err := s.channel.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-queue-type": "quorum"})
	must(s.t, err)
	s.publish("", "jobs", bodies...)
}

// expectFirstDeliveries acks n messages, and checks that no quorum queue has counted a failed delivery.
func expectFirstDeliveries(t *testing.T, deliveries <-chan amqp091.Delivery, n int) {
	t.Helper()
	timeout, counted := time.After(wait.Patience), 0
	for i := range n {
		select {
		case d := <-deliveries:
			if count, _ := d.Headers["x-delivery-count"].(int64); count > 0 {
				counted++
			}
			must(t, d.Ack(false))
		case <-timeout:
			t.Fatalf("BROKEN PROMISE: got %d messages after %v, want %d", i, wait.Patience, n)
		}
	}
	if counted > 0 {
		t.Errorf("%d of %d messages have used up a delivery, want none", counted, n)
	}
}

func TestAQueueLinkPausesWithoutUsingUpDeliveries(t *testing.T) {
	t.Parallel()
	const messages = 1000
	theirs, ours := onRabbitMQ(t), onMirrorMQ(t)
	theirs.fillQuorumQueue(numbered("j", messages))
	ours.declareQueue("jobs")
	must(t, ours.channel.Qos(1, 0, false))
	deliveries, err := ours.channel.Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	ours.putParameter("federation-upstream", "old", `{"uri":%q,"prefetch-count":20}`, theirs.uri())
	ours.request("PUT", "policies/VHOST/federate", `{"pattern":"^jobs$","definition":{"federation-upstream":"old"}}`)
	expectFirstDeliveries(t, deliveries, messages)
}

func TestAShovelEndsWithoutUsingUpDeliveries(t *testing.T) {
	t.Parallel()
	const messages = 1000
	theirs, ours := onRabbitMQ(t), onMirrorMQ(t)
	theirs.fillQuorumQueue(numbered("j", messages))
	ours.declareQueue("jobs")
	for i := range 10 {
		ours.putParameter("shovel", "s", `{"src-uri":%q,"src-queue":"jobs","src-prefetch-count":20,"src-delete-after":%d,
			"dest-uri":%q,"dest-queue":"jobs"}`, theirs.uri(), messages/10, ours.uri())
		ours.awaitAnswer("parameters/shovel/VHOST", `"name":"s"`, false)
		if n, want := ours.ready("jobs"), (i+1)*messages/10; n != want {
			t.Fatalf("got %d messages, want %d", n, want)
		}
	}
	deliveries, err := ours.channel.Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	expectFirstDeliveries(t, deliveries, messages)
}
