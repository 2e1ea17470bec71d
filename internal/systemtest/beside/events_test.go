package beside

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var recordEvents = flag.Bool("record-events", false, "with -rabbitmq, write testdata/events.txt")

// varyingHeaders differ from run to run, so only their types are compared.
var varyingHeaders = strings.Fields("pid channel connection connection_name node leader members port peer_port connected_at timestamp_in_ms timestamp id")

// erlangHeaders describe the inside of RabbitMQ. MirrorMQ has nothing to put there.
var erlangHeaders = strings.Fields("owner_pid cluster_state metadata local_connection")

// isOnlyRabbitMQs reports whether MirrorMQ leaves an event out on purpose.
func (s *eventScript) isOnlyRabbitMQs(d *amqp091.Delivery) bool {
	subject, _, _ := strings.Cut(d.RoutingKey, ".")
	name, _ := d.Headers["name"].(string)
	switch {
	case subject == "exchange" && (name == "" || strings.HasPrefix(name, "amq.")):
		return true // The predeclared exchanges are a part of their vhost.
	case slices.Contains([]any{"policy", "operator_policy", "vhost-limits"}, d.Headers["component"]):
		return true // RabbitMQ stores these as parameters, and so reports them twice.
	case d.Headers["component"] == "exchange-delete-in-progress":
		return true // It is a lock inside RabbitMQ.
	case d.RoutingKey == "connection.closed" && d.Headers["user_provided_name"] == nil:
		return true // A refused client has had no connection.created.
	case d.RoutingKey == "vhost.limits.set" && d.Headers["max-queues"] == nil:
		return true // MirrorMQ reports "cleared" with the last limit, and RabbitMQ only with the vhost.
	}
	// RabbitMQ reports a repeated bind, and repeats the states of shovels.
	return slices.ContainsFunc(s.got, func(earlier []string) bool { return slices.Equal(earlier, eventFields(d)) })
}

// correct changes the headers in which MirrorMQ differs from RabbitMQ on purpose.
func correct(d *amqp091.Delivery) {
	if codes, is := d.Headers["error"].([]any); is { // RabbitMQ sends this text as a list of numbers.
		d.Headers["error"] = fmt.Sprintf(strings.Repeat("%c", len(codes)), codes...)
	}
	if d.Headers["component"] == "global" { // The value may be a secret.
		delete(d.Headers, "value")
	}
	if d.RoutingKey == "binding.deleted" { // RabbitMQ forgets the user if the binding ends with its queue.
		d.Headers["user_who_performed_action"] = "guest"
	}
}

// eventScript collects the events of the broker under test.
type eventScript struct {
	asked
	events <-chan amqp091.Delivery
	got    [][]string // for each event, its routing key and its headers
	// hasLinks leaves out the connections, queues and bindings with which each broker runs its links in its own way.
	hasLinks bool
}

func startEventScript(t *testing.T) *eventScript {
	var program launch.Program
	config := launch.Config{Dir: t.TempDir(), HTTP: true}
	if *onRabbitMQ {
		program = peer.RabbitMQ(t)
		if !onRabbitMQ4() {
			testsupport.Impossible(t, "the file holds the events of RabbitMQ 4")
		}
		config.Plugins = []string{"rabbitmq_event_exchange", "rabbitmq_shovel", "rabbitmq_federation"}
	} else {
		program, config.Args = launch.MirrorMQ{Binary: systemtest.Binary(t)}, []string{"--event-exchange"}
	}
	b := systemtest.Start(t, program, config)
	s := &eventScript{asked: asked{t, b.HTTPURL(), b.URL()}}
	_, ch := s.connect()
	_, err := ch.QueueDeclare("events", false, false, true, false, nil)
	s.must(err)
	s.must(ch.QueueBind("events", "#", "amq.rabbitmq.event", false, nil))
	s.events, err = ch.Consume("events", "", true, false, false, false, nil)
	s.must(err)
	s.await("consumer.created")
	s.got = nil
	return s
}

func (s *eventScript) connect() (*amqp091.Connection, *amqp091.Channel) {
	c, err := amqp091.DialConfig(s.amqp, amqp091.Config{Properties: amqp091.Table{"connection_name": "shop"}})
	s.must(err)
	s.Cleanup(func() { _ = c.Close() })
	ch, err := c.Channel()
	s.must(err)
	return c, ch
}

// await collects events up to the first that has all the given fields.
func (s *eventScript) await(fields ...string) {
	s.Helper()
	for {
		select {
		case d := <-s.events:
			if d.DeliveryMode != 2 || d.Timestamp.IsZero() || len(d.Body) > 0 || d.Exchange != "amq.rabbitmq.event" {
				s.Errorf("got %+v, want a persistent message with a timestamp, and no body", d)
			}
			if *onRabbitMQ {
				correct(&d)
			}
			event := eventFields(&d)
			subject, _, _ := strings.Cut(d.RoutingKey, ".")
			isOfLinks := subject == "shovel" || subject == "federation" || subject == "parameter"
			if (!*onRabbitMQ || !s.isOnlyRabbitMQs(&d)) && (isOfLinks || !s.hasLinks) {
				s.got = append(s.got, event)
			}
			if hasFields(event, fields) {
				return
			}
		case <-time.After(wait.Patience):
			s.Errorf("no event has %q", fields)
			return
		}
	}
}

func eventFields(d *amqp091.Delivery) []string {
	fields := []string{d.RoutingKey}
	for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
		value := d.Headers[name]
		text := fmt.Sprint(value)
		switch {
		case slices.Contains(erlangHeaders, name):
			continue
		case slices.Contains(varyingHeaders, name) || strings.Contains(text, " -> "):
			text = ""
		case name == "client_properties": // The client sends them in random order.
			text = fmt.Sprint(slices.Contains(value.([]any), `{<<"connection_name">>,longstr,<<"shop">>}`))
		}
		if _, isText := value.(string); !isText {
			text += fmt.Sprintf("(%T)", value)
		}
		fields = append(fields, name+"="+text)
	}
	return fields
}

func hasFields(event, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(field string) bool { return !slices.Contains(event, field) })
}

// request sends requests of the form "METHOD PATH BODY".
func (s *eventScript) request(lines ...string) {
	for _, line := range lines {
		parts := append(strings.SplitN(line, " ", 3), "")
		if code, answer := s.ask(parts[0], parts[1], parts[2]); code >= 300 {
			s.Fatalf("%s: got %d %s, want a success", line, code, answer)
		}
	}
}

func (s *eventScript) playClient() {
	c, ch := s.connect()
	s.must(ch.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	for range 2 { // A repeat is no event.
		_, err := ch.QueueDeclare("orders", true, false, false, false, amqp091.Table{"x-queue-type": "classic"})
		s.must(err)
		s.must(ch.QueueBind("orders", "a.*", "shop", false, nil))
	}
	s.must(ch.QueueBind("orders", "b", "shop", false, amqp091.Table{"n": int32(1)}))
	s.must(ch.QueueUnbind("orders", "b", "shop", amqp091.Table{"n": int32(1)}))
	s.must(ch.ExchangeBind("shop", "c", "amq.direct", false, nil))
	s.must(ch.Qos(7, 0, false))
	_, err := ch.Consume("orders", "worker", false, false, false, false, nil)
	s.must(err)
	s.must(ch.Cancel("worker", false))
	s.request(`PUT policies/%2f/short {"pattern":"^orders","definition":{"max-length":5},"priority":2,"apply-to":"queues"}`, "DELETE policies/%2f/short")
	_, err = ch.QueueDelete("orders", false, false, false)
	s.must(err)
	s.must(ch.ExchangeDelete("shop", false, false))
	s.must(ch.Close())
	s.must(c.Close())
	s.await("connection.closed")
	if _, err := amqp091.Dial(strings.Replace(s.amqp, ":guest@", ":wrong@", 1)); err == nil {
		s.Fatal("a wrong password was accepted")
	}
	s.await("user.authentication.failure")
}

func (s *eventScript) playOperator() {
	s.request(
		`PUT vhosts/eu {"description":"Europe","default_queue_type":"classic"}`,
		`PUT users/ann {"password":"one","tags":"management"}`,
		`PUT users/ann {"password":"two","tags":"monitoring"}`,
		`PUT permissions/eu/ann {"configure":"a","write":"b","read":"c"}`,
		`PUT topic-permissions/eu/ann {"exchange":"amq.topic","write":"d","read":"e"}`,
		"DELETE topic-permissions/eu/ann", "DELETE permissions/eu/ann",
		`PUT vhost-limits/eu/max-queues {"value":9}`, "DELETE vhost-limits/eu/max-queues",
		`PUT user-limits/ann/max-channels {"value":8}`, "DELETE user-limits/ann/max-channels",
		`PUT operator-policies/eu/cap {"pattern":"x","definition":{"max-length":1},"priority":0,"apply-to":"queues"}`, "DELETE operator-policies/eu/cap",
		`PUT global-parameters/colour {"value":"red"}`, "DELETE global-parameters/colour",
		"DELETE users/ann", "DELETE vhosts/eu",
	)
	s.await("vhost.deleted")
}

func (s *eventScript) playLinks() {
	s.hasLinks = true
	s.request(`PUT parameters/shovel/%2f/s {"value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}}`)
	s.await("shovel.worker.status", "status=running")
	s.request("DELETE parameters/shovel/%2f/s")
	s.await("shovel.worker.removed")
	s.request(
		`PUT parameters/federation-upstream/%2f/u {"value":{"uri":"amqp://","exchange":"amq.topic"}}`,
		`PUT exchanges/%2f/down {"type":"topic","durable":true}`,
		`PUT policies/%2f/f {"pattern":"^down$","definition":{"federation-upstream":"u"}}`,
	)
	s.await("federation.link.status", "status=running")
	s.request("DELETE policies/%2f/f")
	s.await("federation.link.removed")
}

// TestEvents compares the events of one script with those that RabbitMQ 4.2 has published. MirrorMQ may add headers.
func TestEvents(t *testing.T) {
	const file = "testdata/events.txt"
	s := startEventScript(t)
	s.playClient()
	s.playOperator()
	s.playLinks()
	if *recordEvents && *onRabbitMQ {
		var text []byte
		for _, event := range s.got {
			text = fmt.Appendln(text, strings.Join(event, " | "))
		}
		s.must(os.WriteFile(file, text, 0o644))
	}
	text, err := os.ReadFile(file)
	s.must(err)
	for line := range strings.Lines(string(text)) {
		wanted := strings.Split(strings.TrimSpace(line), " | ")
		if i := slices.IndexFunc(s.got, func(event []string) bool { return hasFields(event, wanted) }); i >= 0 {
			s.got = slices.Delete(s.got, i, i+1)
		} else {
			t.Errorf("missing: %s", line)
		}
	}
	for _, event := range s.got {
		t.Errorf("unexpected: %s", strings.Join(event, " | "))
	}
}
