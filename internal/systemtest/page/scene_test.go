package page

import (
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// longName shows whether a view copes with names that don't fit.
const longName = "analytics.clickstream.enrichment.eu-central-1.partition-0007.replay_of_the_last_quarter"

type object = map[string]any

// startScene starts three brokers that look like those of a shop, with every kind of trouble that
// clients can cause. Messages flow until the test ends.
func startScene(t *testing.T) *launch.Cluster {
	t.Helper()
	cluster := systemtest.StartCluster(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{Dir: t.TempDir()}, 3)
	define(t, cluster.Brokers[0], topology())
	define(t, cluster.Brokers[0], administration())
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait) // Runs after the connections were closed.
	consume := func(broker int, name, queue string, handle func(amqp091.Delivery) error) {
		ch := connect(t, cluster.Brokers[broker], name)
		must(t, ch.Qos(10, 0, false))
		deliveries, err := ch.Consume(queue, name+"-1", false, false, false, false, nil)
		must(t, err)
		clients.Go(func() {
			for d := range deliveries {
				_ = handle(d) // Fails only when the test ends.
			}
		})
	}
	consume(1, "order-service", "orders", func(d amqp091.Delivery) error {
		if d.DeliveryTag%200 == 1 {
			return d.Reject(false)
		}
		return d.Ack(false)
	})
	consume(2, "mailer", "emails", func(amqp091.Delivery) error { return nil })
	consume(0, "thumbnailer", "thumbnails", func(d amqp091.Delivery) error {
		pass(t, time.Second) // The attempt that fails.
		return d.Reject(true)
	})
	shop := connect(t, cluster.Brokers[0], "web-shop")
	clients.Go(func() { publish(t, shop) })
	return cluster
}

// publish sends orders in waves, and a few other messages, until the test ends.
func publish(t *testing.T, ch *amqp091.Channel) {
	sent := 0
	send := func(n int, exchange, key string, headers amqp091.Table) {
		for range n {
			sent++
			body := fmt.Appendf(nil, `{"order":%d,"customer":"Ada Lovelace","items":[{"sku":"A-17","count":2}],"total":49.90}`, sent)
			m := amqp091.Publishing{ContentType: "application/json", DeliveryMode: amqp091.Persistent, Headers: headers, Body: body}
			_ = ch.Publish(exchange, key, false, false, m) // Fails only when the test ends.
		}
	}
	send(1, "", "thumbnails", nil)
	send(40, "", "emails", nil)
	send(95, "", "audit", nil)
	send(12, "", longName, nil)
	send(25, "", "reminders", amqp091.Table{"x-delay": 86_400_000})
	for i := 0; pass(t, time.Second); i++ {
		send(int(30+15*math.Sin(float64(i)/9)), "shop", "order.created", amqp091.Table{"region": "eu"})
		send(8, "shop", "invoice.due", nil)
		send(i%20/16*3, "shop", "order.craeted", nil)
	}
}

// pass lets time pass. It returns false if the test ends first.
func pass(t *testing.T, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.Context().Done():
		return false
	}
}

func connect(t *testing.T, broker *launch.Broker, name string) *amqp091.Channel {
	t.Helper()
	properties := amqp091.NewConnectionProperties()
	properties.SetClientConnectionName(name)
	c, err := amqp091.DialConfig(broker.URL(), amqp091.Config{Heartbeat: time.Minute, Properties: properties})
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	ch, err := c.Channel()
	must(t, err)
	return ch
}

func define(t *testing.T, broker *launch.Broker, definitions object) {
	t.Helper()
	must(t, systemtest.API{URL: broker.HTTPURL()}.Call(t.Context(), "POST", "/api/definitions", definitions, nil))
}

func queue(name string, arguments object) object {
	return object{"vhost": "/", "name": name, "durable": true, "arguments": arguments}
}

func topology() object {
	exchange := func(name, kind string) object {
		return object{"vhost": "/", "name": name, "type": kind, "durable": true}
	}
	binding := func(source, key, queue string, arguments object) object {
		return object{"vhost": "/", "source": source, "routing_key": key, "destination": queue, "destination_type": "queue", "arguments": arguments}
	}
	queues := []object{
		queue("orders", object{"x-queue-type": "quorum", "x-dead-letter-exchange": "dead", "x-delivery-limit": 5}),
		queue("audit", object{"x-max-length": 100, "x-overflow": "reject-publish"}),
		queue(longName, object{"x-message-ttl": 86_400_000, "x-mesage-priority": 5}),
	}
	for _, name := range []string{"orders.dead", "invoices", "emails", "thumbnails", "reminders", "exports", "archive"} {
		queues = append(queues, queue(name, nil))
	}
	bindings := []object{
		binding("shop", "order.created", "orders", nil), binding("shop", "order.cancelled", "orders", nil),
		binding("shop", "invoice.*", "invoices", nil), binding("shop", "click.#", longName, nil),
		binding("dead", "", "orders.dead", nil),
		binding("documents", "", "archive", object{"x-match": "all", "format": "pdf", "year": 2025}),
	}
	for i := range 50 {
		name := fmt.Sprintf("tenant.%02d", i/5)
		if i%5 == 0 {
			queues = append(queues, queue(name, nil))
		}
		bindings = append(bindings, binding("events", fmt.Sprintf("%s.%s.#", name, []string{"user", "cart", "stock", "price", "review"}[i%5]), name, nil))
	}
	exchanges := []object{exchange("shop", "topic"), exchange("dead", "fanout"), exchange("events", "topic"), exchange("documents", "headers")}
	return object{"queues": queues, "exchanges": exchanges, "bindings": bindings}
}

func administration() object {
	shovel := func(name, from, to string) object {
		return object{"vhost": "/", "component": "shovel", "name": name, "value": object{"src-uri": "amqp://", "src-queue": from, "dest-uri": to, "dest-queue": "archive"}}
	}
	return object{
		"vhosts": []object{{"name": "staging", "description": "Tests before a release"}},
		"users": []object{
			{"name": "web-shop", "password": "web-shop", "tags": ""},
			{"name": "grace.hopper@operations.example.com", "password": "operations", "tags": "monitoring,policymaker"},
		},
		"permissions": []object{
			{"user": "web-shop", "vhost": "/", "configure": "", "write": "^shop$", "read": `^orders(\..*)?$`},
			{"user": "grace.hopper@operations.example.com", "vhost": "staging", "configure": ".*", "write": ".*", "read": ".*"},
		},
		"topic_permissions": []object{{"user": "web-shop", "vhost": "/", "exchange": "shop", "write": `^(order|invoice)\.`, "read": ".*"}},
		"policies": []object{
			{"vhost": "/", "name": "tenants", "pattern": `^tenant\.`, "apply-to": "queues", "definition": object{"max-length-bytes": 1 << 30, "message-ttl": 3_600_000, "dead-letter-exchange": "dead"}},
			{"vhost": "/", "name": "orders", "pattern": "^orders", "apply-to": "queues", "priority": 1, "definition": object{"max-length": 100_000}},
		},
		"parameters": []object{shovel("exports", "exports", "amqp://"), shovel("to-the-old-site", "tenant.00", "amqp:///old-site")},
	}
}
