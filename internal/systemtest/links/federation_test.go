package links

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// federate makes the site take its exchanges or its queues from an upstream. The policy matches every
// name, so it also matches the objects that other links declare here.
func (s *site) federate(applyTo string, upstream *site, maxHops int) {
	s.t.Helper()
	// The upstream's name includes its vhost, to keep names apart. RabbitMQ 3.10 restarts the links of
	// all vhosts that have an upstream of the same name, and drops the messages of those links.
	s.putParameter("federation-upstream", "from-"+upstream.vhost, `{"uri":%q,"max-hops":%d,"reconnect-delay":1}`, upstream.uri(), maxHops)
	s.request("PUT", "policies/VHOST/federate", fmt.Sprintf(`{"pattern":"^(?!amq[.])","apply-to":%q,"definition":{"federation-upstream-set":"all"}}`, applyTo))
}

// subscribe declares the topic exchange "news", and consumes the messages that match key.
func (s *site) subscribe(key string) <-chan amqp091.Delivery {
	s.t.Helper()
	must(s.t, s.channel.ExchangeDeclare("news", "topic", true, false, false, false, nil))
	s.declareQueue("reader")
	must(s.t, s.channel.QueueBind("reader", key, "news", false, nil))
	return s.consume("reader")
}

// awaitBinding waits until a link has bound key at this site, or has removed that binding.
func (s *site) awaitBinding(key string, present bool) {
	s.t.Helper()
	s.awaitAnswer("bindings/VHOST", fmt.Sprintf(`"destination_type":"exchange","routing_key":%q`, key), present)
}

// expectHops checks the vhosts in a message's header x-received-from.
func expectHops(t *testing.T, d amqp091.Delivery, sites ...*site) {
	t.Helper()
	hops, _ := d.Headers["x-received-from"].([]any)
	if len(hops) != len(sites) {
		t.Fatalf("x-received-from is %v, want %d hops", hops, len(sites))
	}
	for i, s := range sites {
		hop, _ := hops[i].(amqp091.Table)
		if hop["vhost"] != s.vhost || hop["cluster-name"] == nil || strings.Contains(fmt.Sprint(hop), "guest") {
			t.Errorf("hop %d is %v, want the vhost %s, a cluster's name and no login", i, hop, s.vhost)
		}
	}
}

func TestAFederatedExchangeFollowsItsBindings(t *testing.T) {
	bothWays(t, func(t *testing.T, from, to *site) {
		deliveries := to.subscribe("sport.*")
		to.federate("exchanges", from, 1)
		from.awaitBinding("sport.*", true)
		from.awaitAnswer("exchanges/VHOST", `"type":"x-federation-upstream"`, true)
		from.publish("news", "weather.rain", "unwanted")
		from.publish("news", "sport.chess", numbered("s", 200)...)
		expectHops(t, expect(t, deliveries, numbered("s", 200)...), from)

		must(t, to.channel.QueueBind("reader", "weather.*", "news", false, nil))
		must(t, to.channel.QueueUnbind("reader", "sport.*", "news", nil))
		from.awaitBinding("weather.*", true)
		from.awaitBinding("sport.*", false)
		from.publish("news", "weather.sun", "wanted")
		expect(t, deliveries, "wanted")

		to.request("DELETE", "policies/VHOST/federate", "")
		from.awaitAnswer("queues/VHOST", "federation: ", false)
		from.awaitAnswer("exchanges/VHOST", "federation: ", false)
	})
}

func TestExchangesFederatedBothWaysSendNothingInCircles(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	here, there := ours.subscribe("all.#"), theirs.subscribe("all.#")
	// The hop limit is so high that nothing but the loop check stops a message.
	ours.federate("exchanges", theirs, 5)
	theirs.federate("exchanges", ours, 5)
	ours.awaitBinding("all.#", true)
	theirs.awaitBinding("all.#", true)
	// A link keeps the order, so a message that came back would precede those of the next round.
	for round, s := range []*site{ours, theirs, ours, theirs} {
		bodies := numbered(fmt.Sprint(round, "-"), 50)
		s.publish("news", "all", bodies...)
		expect(t, here, bodies...)
		expect(t, there, bodies...)
	}
	// The bindings must not keep each other alive either.
	for _, s := range []*site{ours, theirs} {
		must(t, s.channel.QueueUnbind("reader", "all.#", "news", nil))
	}
	ours.awaitBinding("all.#", false)
	theirs.awaitBinding("all.#", false)
}

func TestBindingsAndMessagesPassAChainOfBothBrokers(t *testing.T) {
	bothWays(t, func(t *testing.T, first, middle *site) {
		last := newSite(t, first.broker)
		deliveries := last.subscribe("far")
		last.federate("exchanges", middle, 2)
		middle.federate("exchanges", first, 2)
		first.awaitBinding("far", true)
		first.publish("news", "far", numbered("m", 50)...)
		expectHops(t, expect(t, deliveries, numbered("m", 50)...), middle, first)
		must(t, last.channel.QueueUnbind("reader", "far", "news", nil))
		first.awaitBinding("far", false)
	})
}

func TestQueuesFederatedBothWaysBringMessagesToTheConsumer(t *testing.T) {
	bothWays(t, func(t *testing.T, from, to *site) {
		for _, pair := range [][2]*site{{from, to}, {to, from}} {
			pair[0].declareQueue("jobs")
			pair[0].federate("queues", pair[1], 1)
		}
		from.publish("", "jobs", numbered("j", 200)...)
		from.awaitAnswer("federation-links/VHOST", `"status":"running"`, true)
		to.awaitAnswer("federation-links/VHOST", `"status":"running"`, true)
		if n := from.ready("jobs"); n != 200 {
			t.Fatalf("the upstream has %d messages while nobody consumes, want all 200", n)
		}
		last := expect(t, to.consume("jobs"), numbered("j", 200)...)
		hops, _ := last.Headers["x-received-from"].([]any)
		if len(hops) != 1 || fmt.Sprint(hops[0].(amqp091.Table)["visit-count"]) != "1" || last.Headers["x-original-routing-key"] != "jobs" {
			t.Errorf("the headers are %v, want one visit to one upstream, and the original routing key", last.Headers)
		}
	})
}

func TestTwoClustersWithOneDefaultNameEachGetAllMessagesOfRabbitMQ(t *testing.T) {
	t.Parallel()
	from, first, second := onRabbitMQ(t), onOwnMirrorMQ(t, "shop"), onOwnMirrorMQ(t, "shop")
	first.request("PUT", "cluster-name", second.request("GET", "cluster-name", ""))
	var readers []<-chan amqp091.Delivery
	for _, s := range []*site{first, second} {
		readers = append(readers, s.subscribe("#"))
		s.federate("exchanges", from, 1)
		s.awaitAnswer("links/VHOST", `"state":"running"`, true)
	}
	from.publish("news", "any", numbered("n", 20)...)
	for _, deliveries := range readers {
		expect(t, deliveries, numbered("n", 20)...)
	}
}
