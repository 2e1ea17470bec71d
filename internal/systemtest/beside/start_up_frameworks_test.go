package beside

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// TestStartUpOfMassTransit follows MassTransit 8.5.8. Only its test harness calls the HTTP API.
func TestStartUpOfMassTransit(t *testing.T) {
	a := start(t)
	a.expect("PUT", "vhosts/test", "{}", 201, "") // The harness sets no permissions: the creator must get them.
	a.amqp = strings.TrimSuffix(a.amqp, "/") + "/test"
	s := a.starter()
	s.must(s.ch.Confirm(false))
	s.must(s.ch.Qos(16, 0, false))

	s.exchange("host_bus_1", "fanout", lifetime{autoDelete: true})
	s.queue("host_bus_1", lifetime{exclusive: true}, amqp091.Table{"x-expires": int64(60_000)})
	s.bind("host_bus_1", "", "host_bus_1")
	s.works("host_bus_1", "", "host_bus_1", nil)

	s.exchange("Shop:OrderPlaced", "fanout", lasting)
	s.exchange("orders", "fanout", lasting)
	s.must(s.ch.ExchangeBind("orders", "", "Shop:OrderPlaced", false, nil))
	s.queue("orders", lasting, nil)
	s.bind("orders", "", "orders")
	s.works("Shop:OrderPlaced", "", "orders", nil)

	// The harness empties the vhost.
	for _, name := range a.read(a.asGuest(), "exchanges/test").Get("#.name").Array() {
		if name.Str != "" && !strings.HasPrefix(name.Str, "amq.") {
			s.must(s.ch.ExchangeDelete(name.Str, false, false))
		}
	}
	for _, name := range a.read(a.asGuest(), "queues/test").Get("#.name").Array() {
		_, err := s.ch.QueueDelete(name.Str, false, false, false)
		s.must(err)
	}
	a.expect("GET", "exchanges/test/orders", "", 404, "")
	a.become("GET", "queues/test", "", 200, "[]")
}

// TestStartUpOfWolverine follows Wolverine 6.29, which reads neither the HTTP API nor the server's properties.
func TestStartUpOfWolverine(t *testing.T) {
	s := start(t).starter()
	const dead, replies = "wolverine-dead-letter-queue", "wolverine.response.1"
	s.exchange(dead, "fanout", lasting)
	s.queue(dead, lasting, nil)
	s.bind(dead, dead, dead)
	s.queue(replies, lifetime{durable: true, autoDelete: true}, amqp091.Table{"x-expires": int32(1_800_000)})
	s.queue("orders", lasting, amqp091.Table{"x-dead-letter-exchange": dead})
	_, err := s.ch.QueueDeclarePassive("orders", false, false, false, false, nil)
	s.must(err)
	s.must(s.ch.Qos(100, 0, false))
	s.works("", replies, replies, nil)
	s.expectDeadLetter("", "orders", "orders", dead)
}

// expectDeadLetter rejects a first job, and checks that it reaches the queue for dead letters.
func (s starter) expectDeadLetter(exchange, key, queue, dead string) {
	s.Helper()
	deliveries := s.consume(queue, nil)
	s.send(exchange, key)
	s.must(s.receive(deliveries).Nack(false, false))
	if got := s.receive(s.consume(dead, nil)).Headers["x-first-death-queue"]; got != queue {
		s.Errorf("the dead letter comes from %v, want %s", got, queue)
	}
}

// TestStartUpOfSpring follows Spring AMQP 4.1.1, and the health indicator of Spring Boot.
func TestStartUpOfSpring(t *testing.T) {
	s := start(t).starter()
	s.version() // The health indicator shows it.

	// A listener container tells a missing queue by the code of a passive declaration.
	s.refused(404, "no queue 'orders'", func() error {
		_, err := s.channel().QueueDeclarePassive("orders", false, false, false, false, nil)
		return err
	})
	s.queue("orders", lasting, nil)
	s.queue("spring.gen-1", lifetime{exclusive: true, autoDelete: true}, amqp091.Table{"x-queue-leader-locator": "client-local"})
	s.must(s.ch.Qos(250, 0, false))
	s.works("", "orders", "orders", nil)

	// RabbitTemplate uses direct reply-to only if this passes.
	_, err := s.ch.QueueDeclarePassive("amq.rabbitmq.reply-to", false, false, false, false, nil)
	s.must(err)

	// LocalizedQueueConnectionFactory connects to the queue's node, and the rule for JUnit tests the vhost.
	if got, want := s.read(s.asGuest(), "queues/%2F/orders").Get("node").Str, s.read(s.asGuest(), "nodes").Get("0.name").Str; got != want || got == "" {
		t.Errorf("the queue's node is %q, want %q", got, want)
	}
	s.expect("GET", "aliveness-test/%2F", "", 200, `"status":"ok"`)
}

// TestStartUpOfDapr follows the pub/sub component of Dapr 1.18, with dead letters, priorities and confirms turned
// on. It reads neither the HTTP API nor the server's properties.
func TestStartUpOfDapr(t *testing.T) {
	s := start(t).starter()
	usual := lifetime{durable: true, autoDelete: true}
	s.must(s.ch.Confirm(false))
	s.exchange("orders", "fanout", usual)
	s.exchange("dlx-shop-orders", "fanout", usual)
	s.queue("dlq-shop-orders", usual, amqp091.Table{"x-queue-mode": "lazy"})
	s.bind("dlq-shop-orders", "", "dlx-shop-orders")
	s.queue("shop-orders", usual, amqp091.Table{"x-queue-type": "classic", "x-dead-letter-exchange": "dlx-shop-orders", "x-max-priority": uint8(3)})
	s.bind("shop-orders", "", "orders")
	s.expectDeadLetter("orders", "", "shop-orders", "dlq-shop-orders")
}

// TestStartUpOfKEDA follows the scaler of KEDA 2.20, over HTTP and over AMQP.
func TestStartUpOfKEDA(t *testing.T) {
	s := start(t).starter()
	api := s.userWith("monitoring")
	for _, queue := range []string{"jobs.eu", "Jobs.us", "jobs.eu_error", "old.jobs"} {
		s.queue(queue, lasting, nil)
		s.publish(queue, "job")
	}
	for pattern, want := range map[string]string{
		`^(?!.*_error$)jobs.*`: `[1,["Jobs.us","jobs.eu"],[1,1]]`,
		`(?-i)^(?!.*_error)j`:  `[1,["jobs.eu"],[1]]`,
		`\.jobs$`:              `[1,["old.jobs"],[1]]`,
	} {
		path := "queues/%2F?page=1&use_regex=true&pagination=false&page_size=100&name=" + url.QueryEscape(pattern)
		wait.Until(t, "the queues of "+pattern, func() error {
			got := s.read(api, path).Get("[page_count,items.#.name,items.#.messages_ready]").Raw
			if got != want && got != strings.Replace(want, `"Jobs.us","jobs.eu"`, `"jobs.eu","Jobs.us"`, 1) { // KEDA ignores the order.
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		})
	}
	s.awaitSelection("queues/%2F/old.jobs", "[messages,messages_ready,messages_unacknowledged]", "[1,1,0]")
	q, err := s.ch.QueueDeclarePassive("old.jobs", false, false, false, false, amqp091.Table{})
	if err != nil || q.Messages != 1 {
		t.Errorf("a passive declaration counts %d messages (error %v), want 1", q.Messages, err)
	}
}

// TestStartUpOfOsloMessaging follows oslo.messaging 18.1, with mirrored queues, and with quorum queues and streams.
func TestStartUpOfOsloMessaging(t *testing.T) {
	s := start(t).starter()
	capabilities, _ := s.conn.Properties["capabilities"].(amqp091.Table)
	for _, name := range []string{"authentication_failure_close", "connection.blocked", "consumer_cancel_notify", "publisher_confirms"} {
		if capabilities[name] != true {
			t.Errorf("the capability %s is %v, want true", name, capabilities[name])
		}
	}
	s.must(s.ch.Confirm(false))
	s.must(s.ch.Qos(1, 0, false))
	for name, c := range map[string]struct {
		kind            string
		lifetime        lifetime
		queue, consumer amqp091.Table
	}{
		"mirrored":     {"topic", lifetime{}, amqp091.Table{"x-ha-policy": "all"}, amqp091.Table{"x-cancel-on-ha-failover": true}},
		"reply_1":      {"direct", lifetime{}, amqp091.Table{"x-ha-policy": "all", "x-expires": int32(1_800_000)}, nil},
		"quorum":       {"topic", lasting, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(5), "x-max-in-memory-length": int32(9)}, nil},
		"reply_2":      {"direct", lasting, amqp091.Table{"x-queue-type": "quorum", "x-expires": int32(1_800_000)}, nil},
		"agent_fanout": {"fanout", lasting, amqp091.Table{"x-queue-type": "stream", "x-max-age": "1800s"}, amqp091.Table{"x-stream-offset": "last"}},
	} {
		s.exchange(name, c.kind, c.lifetime)
		s.queue(name, c.lifetime, c.queue)
		s.bind(name, name, name)
		s.works(name, name, name, c.consumer)
	}
}

// TestStartUpOfCelery follows Celery 5.6 and its library kombu.
func TestStartUpOfCelery(t *testing.T) {
	s := start(t).starter()
	// kombu sets a global prefetch limit for RabbitMQ 3.3 and its successors before 4.0.
	major, minor := s.version()
	global := s.conn.Properties["product"] == "RabbitMQ" && major == 3 && minor >= 3
	s.must(s.ch.Qos(4, 0, global))
	s.exchange("celery", "direct", lasting)
	s.queue("celery", lasting, nil)
	s.bind("celery", "celery", "celery")
	s.works("celery", "celery", "celery", nil)

	s.exchange("celery.pidbox", "fanout", lifetime{})
	s.queue("w1.celery.pidbox", lifetime{autoDelete: true}, amqp091.Table{"x-expires": int32(10_000), "x-message-ttl": int32(300_000)})
	s.bind("w1.celery.pidbox", "", "celery.pidbox")
	s.works("celery.pidbox", "", "w1.celery.pidbox", nil)

	// With a quorum queue, a worker limits each consumer, and lets the broker hold its delayed tasks.
	s = s.starter()
	s.must(s.ch.Qos(4, 0, false))
	s.exchange("tasks", "topic", lasting)
	s.queue("tasks", lasting, amqp091.Table{"x-queue-type": "quorum"})
	s.bind("tasks", "#.tasks", "tasks")
	s.delayChain(func(bit int) string { return fmt.Sprint("celery_delayed_", bit) }, "celery_delayed_delivery")
	s.must(s.ch.ExchangeBind("tasks", "#.tasks", "celery_delayed_delivery", false, nil))
	s.works("celery_delayed_27", inOneSecond()+"tasks", "tasks", nil)
}
