package links

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// In each direction, the shovel runs once on the source broker and once on the destination broker.
func TestShovelsBetweenMirrorMQAndRabbitMQ(t *testing.T) {
	bothWays(t, func(t *testing.T, from, to *site) {
		from.declareQueue("in")
		to.declareQueue("out")
		deliveries := to.consume("out")
		for _, runner := range []*site{from, to} {
			uris := map[*site]string{from: from.uri(), to: to.uri()}
			uris[runner] = "amqp:///" + runner.vhost
			bodies := numbered(runner.vhost+"-", 500)
			from.publish("", "in", bodies...)
			runner.putParameter("shovel", "s", `{"src-uri":%q,"src-queue":"in","dest-uri":%q,"dest-queue":"out",
				"src-delete-after":"queue-length","dest-add-forward-headers":true}`, uris[from], uris[to])
			hops := fmt.Sprint(expect(t, deliveries, bodies...).Headers["x-shovelled"])
			if want := "shovel-name:s shovel-type:dynamic shovel-vhost:" + runner.vhost + " shovelled-by:"; !strings.Contains(hops, want) {
				t.Errorf("%s: x-shovelled is %s, want it to contain %s", runner.broker.Program.Name(), hops, want)
			}
			runner.awaitAnswer("parameters/shovel/VHOST", `"name":"s"`, false)
		}
		if n := from.ready("in"); n != 0 {
			t.Errorf("BROKEN PROMISE: the source still has %d messages, want none", n)
		}
	})
}

func TestAShovelWaitsForRabbitMQ(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	ours.declareQueue("in")
	const shovel = `{"src-uri":"amqp:///%s","src-queue":"in","dest-uri":%q,"dest-queue":"out","reconnect-delay":1,
		"dest-queue-args":{"x-max-length":10,"x-overflow":"reject-publish"}}`
	ours.putParameter("shovel", "s", shovel, ours.vhost, strings.Replace(theirs.uri(), ":guest@", ":wrong@", 1))
	ours.awaitAnswer("links/VHOST", "refused the login", true)
	bodies := numbered("m", 40)
	ours.publish("", "in", bodies...)
	ours.putParameter("shovel", "s", shovel, ours.vhost, theirs.uri())
	ours.awaitAnswer("links/VHOST", "is full", true)
	expect(t, theirs.consume("out"), bodies...)
}

// RabbitMQ closes the channel if a message has another user's user_id, or an expiration that is not a
// number.
func TestAShovelContinuesAfterRabbitMQRefusesAMessage(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	ours.declareQueue("in")
	theirs.declareQueue("out")
	bodies := numbered("m", 300)
	ours.publish("", "in", bodies...)
	const shovel = `{"src-uri":"amqp:///%s","src-queue":"in","dest-uri":%q,"dest-queue":"out","reconnect-delay":0,"dest-publish-properties":{%s}}`
	ours.putParameter("shovel", "s", shovel, ours.vhost, theirs.uri(), `"expiration":"never"`)
	ours.awaitAnswer("links/VHOST", "stay unacked at the source", true)
	ours.putParameter("shovel", "s", shovel, ours.vhost, theirs.uri(), `"user_id":"other"`)
	if d := expect(t, theirs.consume("out"), bodies...); d.Headers["x-original-user-id"] != "other" {
		t.Errorf("got the headers %v, want the user id in x-original-user-id", d.Headers)
	}
}

// Messages go to RabbitMQ, from one queue to another there, and back. Each end of a shovel that
// connects to RabbitMQ speaks AMQP 1.0.
func TestShovelsWithAMQP10Ends(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	ours.declareQueue("in")
	ours.declareQueue("out")
	theirs.declareQueue("first")
	theirs.declareQueue("second")
	bodies := numbered("m", 1500)
	ours.publish("", "in", bodies...)
	must(t, ours.channel.Publish("", "in", false, false, amqp091.Publishing{
		Body: []byte("last"), DeliveryMode: amqp091.Persistent, MessageId: "id", CorrelationId: "c", ContentType: "a/b", Type: "t",
		Timestamp: time.Unix(1e9, 0), Headers: amqp091.Table{"n": int32(7), "x-list": []any{"a"}},
	}))
	ours.publish("", "in", "stays")
	local := "amqp:///" + ours.vhost
	ours.putParameter("shovel", "there", `{"src-uri":%q,"src-queue":"in","dest-protocol":"amqp10","dest-uri":%q,"dest-address":"/amq/queue/first",
		"dest-application-properties":{"added":"yes"},"dest-properties":{"reply_to":"r"}}`, local, theirs.uri())
	ours.putParameter("shovel", "across", `{"src-protocol":"amqp10","src-uri":%q,"src-address":"/amq/queue/first",
		"dest-protocol":"amqp10","dest-uri":%[1]q,"dest-address":"/amq/queue/second","dest-add-forward-headers":true}`, theirs.uri())
	ours.putParameter("shovel", "back", `{"src-protocol":"amqp10","src-uri":%q,"src-address":"/amq/queue/second","src-prefetch-count":16,
		"src-delete-after":1501,"dest-uri":%q,"dest-queue":"out"}`, theirs.uri(), local)
	d := expect(t, ours.consume("out"), append(bodies, "last")...)
	got := fmt.Sprintln(d.DeliveryMode, d.MessageId, d.CorrelationId, d.ContentType, d.Type, d.ReplyTo, d.Timestamp.Unix(),
		d.Headers["n"], d.Headers["x-list"], d.Headers["added"], d.Headers["shovel-name"])
	if want := "2 id c a/b t r 1000000000 7 [a] yes across\n"; got != want {
		t.Errorf("got the properties %s want %s", got, want)
	}
	ours.awaitAnswer("parameters/shovel/VHOST", `"name":"back"`, false)
	expect(t, theirs.consume("second"), "stays")
}

// RabbitMQ ends the session if a message has another user's user_id.
func TestAMQP10EndsKeepReplyToAndAppIDAndMoveAUserID(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	// This queue drops a message that returns to it.
	_, err := ours.channel.QueueDeclare("in", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)})
	must(t, err)
	ours.declareQueue("out")
	theirs.declareQueue("between")
	must(t, ours.channel.Publish("", "in", false, false, amqp091.Publishing{Body: []byte("m"), ReplyTo: "answers", AppId: "shop"}))
	local := "amqp:///" + ours.vhost
	ours.putParameter("shovel", "there", `{"src-uri":%q,"src-queue":"in","dest-protocol":"amqp10","dest-uri":%q,
		"dest-address":"/amq/queue/between","dest-properties":{"user_id":"other"},"reconnect-delay":0.1}`, local, theirs.uri())
	d := expect(t, theirs.consume("between"), "m")
	if d.ReplyTo != "answers" || d.AppId != "shop" || d.Headers["x-original-user-id"] != "other" {
		t.Errorf("RabbitMQ has %q, %q and the headers %v, want answers, shop and the user other", d.ReplyTo, d.AppId, d.Headers)
	}
	theirs.declareQueue("back")
	must(t, theirs.channel.Publish("", "back", false, false, amqp091.Publishing{Body: []byte("m"), ReplyTo: "a b", AppId: "shop"}))
	ours.putParameter("shovel", "back", `{"src-protocol":"amqp10","src-uri":%q,"src-address":"/amq/queue/back",
		"dest-uri":%q,"dest-queue":"out"}`, theirs.uri(), local)
	if d := expect(t, ours.consume("out"), "m"); d.ReplyTo != "a b" || d.AppId != "shop" {
		t.Errorf("got the reply_to %q and the app_id %q, want 'a b' and shop", d.ReplyTo, d.AppId)
	}
}

func TestAnAMQP10EndSaysWhyItFails(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	const shovel = `{"src-protocol":"amqp10","src-uri":%q,"src-address":"/amq/queue/absent","dest-uri":"amqp:///%s","dest-queue":"out"}`
	ours.putParameter("shovel", "s", shovel, strings.Replace(theirs.uri(), ":guest@", ":wrong@", 1), ours.vhost)
	ours.awaitAnswer("links/VHOST", "refused the login", true)
	ours.putParameter("shovel", "s", shovel, theirs.uri(), ours.vhost)
	ours.awaitAnswer("links/VHOST", "no queue 'absent'", true)
}

// While its exchange is missing, the shovel does not connect to the stream.
func TestAShovelGoesOnInAStreamOfRabbitMQ(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]string{"default": `{}`, "next": `{"x-stream-offset":"next"}`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			theirs, ours := onRabbitMQ(t), onMirrorMQ(t)
			_, err := theirs.channel.QueueDeclare("log", true, false, false, false, amqp091.Table{"x-queue-type": "stream"})
			must(t, err)
			ours.declareQueue("out")
			deliveries := ours.consume("out")
			define := func(exchange, state string) {
				ours.putParameter("shovel", "s", `{"src-uri":%q,"src-queue":"log","src-consumer-args":%s,
					"dest-uri":%q,"dest-exchange":%q,"dest-exchange-key":"out"}`, theirs.uri(), arguments, ours.uri(), exchange)
				ours.awaitAnswer("shovels/VHOST", `"state":"`+state+`"`, true)
			}
			for _, batch := range []string{"a", "b"} { // The first pause comes before any delivery.
				define("", "running")
				define("missing", "terminated")
				theirs.publish("", "log", numbered(batch, 3)...)
				define("", "running")
				expect(t, deliveries, numbered(batch, 3)...)
			}
		})
	}
}

// RabbitMQ's own shovels need only these rights to read an exchange.
func TestAShovelWithRightsOnGeneratedNamesMissesNothingOfRabbitMQ(t *testing.T) {
	t.Parallel()
	ours, theirs := onMirrorMQ(t), onRabbitMQ(t)
	theirs.request("PUT", "users/narrow", `{"password":"word","tags":""}`)
	theirs.request("PUT", "permissions/VHOST/narrow", `{"configure":"^amq[.]gen","write":"^amq[.]gen","read":"^amq[.](gen|topic)"}`)
	put := func(destination string) {
		ours.putParameter("shovel", "s", `{"src-uri":%q,"src-exchange":"amq.topic","src-exchange-key":"#","dest-uri":%q,"dest-queue":%q}`,
			strings.Replace(theirs.uri(), "guest:guest", "narrow:word", 1), "amqp:///"+ours.vhost, destination)
	}
	_, err := ours.channel.QueueDeclare("full", true, false, false, false, amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	must(t, err)
	put("full")
	theirs.awaitAnswer("bindings/VHOST", `"source":"amq.topic"`, true)
	theirs.publish("amq.topic", "any", numbered("n", 20)...)

	ours.declareQueue("out")
	put("out")
	expect(t, ours.consume("out"), numbered("n", 20)...)
	ours.request("DELETE", "parameters/shovel/VHOST/s", "")
	theirs.awaitAnswer("bindings/VHOST", `"source":"amq.topic"`, false)
}
