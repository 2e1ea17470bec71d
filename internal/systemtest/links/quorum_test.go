package links

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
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

func TestRestartsOfAWaitingShovelCountAgainstOneMessage(t *testing.T) {
	t.Parallel()
	const messages = 30
	theirs, ours := onRabbitMQ(t), onMirrorMQ(t)
	_, err := theirs.channel.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 20})
	must(t, err)
	theirs.publish("", "jobs", numbered("j", messages)...)
	ours.request("PUT", "policies/VHOST/full", `{"pattern":"^full","definition":{"max-length":0,"overflow":"reject-publish"}}`)
	const shovel = `{"src-uri":%q,"src-queue":"jobs","dest-uri":%q,"dest-queue":%q}`
	for i, reason := range []string{"its queue is full", "has the delivery count 1,", "has the delivery count 2,"} {
		ours.putParameter("shovel", "s", shovel, theirs.uri(), ours.uri(), fmt.Sprint("full", i))
		ours.awaitAnswer("links/VHOST", reason, true)
	}
	ours.declareQueue("jobs")
	ours.putParameter("shovel", "s", shovel, theirs.uri(), ours.uri(), "jobs")
	deliveries := ours.consume("jobs")
	for i, body := range numbered("j", messages) {
		if count, _ := expect(t, deliveries, body).Headers["x-delivery-count"].(int64); i > 0 && count > 0 {
			t.Errorf("message %s has used up %d deliveries, want none", body, count)
		}
	}
}

func TestRestartsOfAShovelWithoutARouteCountAgainstTwoMessages(t *testing.T) {
	t.Parallel()
	for name, source := range map[string]string{
		"AMQP 0-9-1": `"src-queue":"jobs"`,
		"AMQP 1.0":   `"src-protocol":"amqp10","src-address":"/amq/queue/jobs"`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			theirs, ours := onRabbitMQ(t), onMirrorMQ(t)
			if name == "AMQP 1.0" && peer.Major() != "4" {
				testsupport.Impossible(t, "the test needs RabbitMQ 4")
			}
			_, err := theirs.channel.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2})
			must(t, err)
			theirs.publish("", "jobs", numbered("j", 20)...)
			// The first run takes all messages, and each later run takes two. RabbitMQ delivers those in turn.
			for i, ready := range []int{0, 18, 18, 18, 18} {
				ours.putParameter("shovel", "s", `{"src-uri":%q,%s,"dest-uri":%q,"dest-exchange":"amq.direct","dest-exchange-key":"k%d"}`,
					theirs.uri(), source, ours.uri(), i)
				ours.awaitAnswer("links/VHOST", fmt.Sprintf("the key 'k%d' to no queue", i), true)
				ours.awaitAnswer("links/VHOST", "has the delivery count 1,", i > 0)
				wait.For(t, fmt.Sprint(ready, " ready messages in run ", i), func() bool { return theirs.ready("jobs") == ready })
			}
			ours.declareQueue("jobs")
			must(t, ours.channel.QueueBind("jobs", "k4", "amq.direct", false, nil))
			wait.For(t, "all 20 messages", func() bool { return ours.ready("jobs") == 20 })
		})
	}
}

// A shovel replaces its consumer after the first message. That must neither delete a queue nor move in a stream.
func TestAShovelPassesEachMessageOfAutoDeleteQueuesAndStreams(t *testing.T) {
	t.Parallel()
	theirs, ours := onRabbitMQ(t), onMirrorMQ(t)
	for kind, arguments := range map[string]string{"classic": `{}`, "stream": `{"x-stream-offset":"first"}`} {
		_, err := theirs.channel.QueueDeclare(kind, true, kind == "classic", false, false, amqp091.Table{"x-queue-type": kind})
		must(t, err)
		theirs.publish("", kind, numbered("m", 50)...)
		ours.declareQueue(kind)
		ours.putParameter("shovel", kind, `{"src-uri":%q,"src-queue":%q,"src-consumer-args":%s,"dest-uri":%q,"dest-queue":%[2]q}`,
			theirs.uri(), kind, arguments, ours.uri())
		expect(t, ours.consume(kind), numbered("m", 50)...)
	}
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
