package beside

import (
	"fmt"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The tests whose names begin with TestStartUpOf don't run the frameworks. They send the requests that a
// framework's source shows for its start, and judge the answers by that framework's rules.

// starter is a framework's connection with its first channel.
type starter struct {
	asked
	conn *amqp091.Connection
	ch   *amqp091.Channel
}

func (a asked) starter() starter {
	a.Helper()
	conn, ch := systemtest.Connect(a, a.amqp)
	return starter{a, conn, ch}
}

// lifetime holds the flags of a declaration.
type lifetime struct{ durable, autoDelete, exclusive bool }

var lasting = lifetime{durable: true}

func (s starter) exchange(name, kind string, l lifetime) {
	s.Helper()
	s.must(s.ch.ExchangeDeclare(name, kind, l.durable, l.autoDelete, false, false, nil))
}

// queue declares a queue twice, because a framework's second instance repeats the declaration.
func (s starter) queue(name string, l lifetime, arguments amqp091.Table) {
	s.Helper()
	for range 2 {
		_, err := s.ch.QueueDeclare(name, l.durable, l.autoDelete, l.exclusive, false, arguments)
		s.must(err)
	}
}

func (s starter) bind(queue, key, exchange string) {
	s.Helper()
	s.must(s.ch.QueueBind(queue, key, exchange, false, nil))
}

func (s starter) consume(queue string, arguments amqp091.Table) <-chan amqp091.Delivery {
	s.Helper()
	deliveries, err := s.ch.Consume(queue, "", false, false, false, false, arguments)
	s.must(err)
	return deliveries
}

func (s starter) send(exchange, key string) {
	s.Helper()
	s.must(s.ch.Publish(exchange, key, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte("job")}))
}

func (s starter) receive(deliveries <-chan amqp091.Delivery) (d amqp091.Delivery) {
	s.Helper()
	select {
	case d = <-deliveries:
	case <-time.After(wait.Patience):
	}
	if string(d.Body) != "job" {
		s.Fatalf("got the body %q, want a job", d.Body)
	}
	return d
}

// works checks that a first job reaches a new consumer of the queue.
func (s starter) works(exchange, key, queue string, arguments amqp091.Table) {
	s.Helper()
	deliveries := s.consume(queue, arguments)
	s.send(exchange, key)
	s.must(s.receive(deliveries).Ack(false))
}

// version returns the major and the minor version in the server's properties.
func (s starter) version() (major, minor int) {
	s.Helper()
	text, _ := s.conn.Properties["version"].(string)
	return s.parseVersion(text)
}

func (a asked) parseVersion(text string) (major, minor int) {
	a.Helper()
	if _, err := fmt.Sscanf(text, "%d.%d.%d", &major, &minor, new(int)); err != nil {
		a.Fatalf("the version is %q, want three numbers: %v", text, err)
	}
	return major, minor
}

// delayLevels is the number of bits in a delay's seconds, for both NServiceBus and Celery.
const delayLevels = 28

// delayChain declares what both frameworks delay messages with. A routing key begins with the bits of the
// delay. Each level holds a message for its power of two if its bit is set, and then passes it down.
func (s starter) delayChain(level func(int) string, last string) {
	s.Helper()
	next := last
	s.exchange(last, "topic", lasting)
	for bit := range delayLevels {
		name, higherBits := level(bit), strings.Repeat("*.", delayLevels-1-bit)
		s.exchange(name, "topic", lasting)
		s.queue(name, lasting, amqp091.Table{
			"x-queue-type": "quorum", "x-message-ttl": int64(1000) << bit, "x-overflow": "reject-publish",
			"x-dead-letter-exchange": next, "x-dead-letter-strategy": "at-least-once",
		})
		s.bind(name, higherBits+"1.#", name)
		s.must(s.ch.ExchangeBind(next, higherBits+"0.#", name, false, nil))
		next = name
	}
}

// inOneSecond begins the routing key of a message that waits for a second in a delayChain.
func inOneSecond() string { return strings.Repeat("0.", delayLevels-1) + "1." }

// userWith creates a user with one tag and all permissions, and returns the API as that user calls it.
func (a asked) userWith(tag string) systemtest.API {
	a.Helper()
	a.expect("PUT", "users/"+tag, `{"password":"secret","tags":"`+tag+`"}`, 201, "")
	a.expect("PUT", "permissions/%2f/"+tag, `{"configure":".*","write":".*","read":".*"}`, 201, "")
	return systemtest.API{URL: a.url + "/api/", User: tag, Password: "secret"}
}

// read returns the JSON at a path, and ends the test if the request fails.
func (a asked) read(api systemtest.API, path string) gjson.Result {
	a.Helper()
	var answer string
	a.must(api.Get(a.Context(), path, &answer))
	return gjson.Parse(answer)
}

func (a asked) asGuest() systemtest.API { return systemtest.API{URL: a.url + "/api/"} }
