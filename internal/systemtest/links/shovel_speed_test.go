package links

import (
	"errors"
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var speed = flag.Bool("speed", false, "measure the speed of shovels")

const (
	speedRounds   = 3
	speedBodySize = 1 << 10
	speedPrefetch = 1000 // the default of both brokers' shovels
	// MirrorMQ's shovel must reach at least leastOfProgram times the rate of a Go program, and at
	// least leastOfRabbitMQ times the rate of RabbitMQ's shovel.
	leastOfProgram, leastOfRabbitMQ = 0.6, 2.0
)

// contender is one way to pass messages from one broker's queue "in" to another broker's queue "out".
type contender struct {
	name     string
	from, to *site
	messages int // in each round; enough for a few seconds
	// start begins to pass messages. The returned function waits until the contender has ended.
	start func(*contender) (finish func())
	rates []float64
}

// All three contenders pass persistent messages between durable queues, and ack a message after its
// confirm. The rounds alternate, so that a noisy minute hits all three.
func TestMeasureShovels(t *testing.T) {
	if !*speed {
		t.Skip("this test takes two minutes: run make measure NAME=shovel-speed")
	}
	rabbit := peer.RabbitMQ(t)
	rabbit.Frugal = false
	start := func(program launch.Program, config launch.Config) *site {
		b := new(sharedBroker)
		t.Cleanup(b.stop)
		s := newSite(t, b.start(t, program, config))
		s.declareQueue("in")
		s.declareQueue("out")
		return s
	}
	ours, plugins := launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{HTTP: true, Plugins: []string{"rabbitmq_shovel"}}
	from, to := start(ours, launch.Config{}), start(ours, launch.Config{})
	contenders := []*contender{
		{name: "MirrorMQ's shovel", from: from, to: to, messages: 150_000, start: startShovel},
		{name: "a Go program between MirrorMQ brokers", from: from, to: to, messages: 150_000, start: startProgram},
		{name: "RabbitMQ's shovel", from: start(rabbit, plugins), to: start(rabbit, plugins), messages: 30_000, start: startShovel},
	}
	for range speedRounds {
		for _, c := range contenders {
			c.measure(t)
		}
	}
	var medians []float64
	for _, c := range contenders {
		median := slices.Sorted(slices.Values(c.rates))[speedRounds/2]
		medians = append(medians, median)
		t.Logf("%-38s %7.0f messages/s (rounds: %.0f)", c.name, median, c.rates)
	}
	for i, least := range []float64{leastOfProgram, leastOfRabbitMQ} {
		report, ratio := t.Logf, medians[0]/medians[i+1]
		if ratio < least {
			report = t.Errorf
		}
		report("%s passes %.2f times as many messages per second as %s; want a ratio of at least %.1f", contenders[0].name, ratio, contenders[i+1].name, least)
	}
}

// measure fills the source, and times the messages from the first arrival to the last.
func (c *contender) measure(t *testing.T) {
	batch := slices.Repeat([]string{strings.Repeat("x", speedBodySize)}, 1000)
	for range c.messages / len(batch) {
		c.from.publish("", "in", batch...)
	}
	finish, poll, deadline := c.start(c), time.NewTicker(10*time.Millisecond), time.Now().Add(wait.Patience)
	defer poll.Stop()
	var began time.Time
	first, arrived := 0, 0
	for arrived < c.messages {
		if now := <-poll.C; now.After(deadline) {
			t.Fatalf("%s has passed only %d of %d messages", c.name, arrived, c.messages)
		}
		arrived = c.to.ready("out")
		if first == 0 {
			first, began = arrived, time.Now()
		}
	}
	c.rates = append(c.rates, float64(arrived-first)/time.Since(began).Seconds())
	finish()
	n, err := c.to.channel.QueuePurge("out", false)
	must(t, err)
	if n != c.messages {
		t.Fatalf("BROKEN PROMISE: %s has passed %d messages, want %d", c.name, n, c.messages)
	}
}

// startShovel runs a shovel on the source's broker. The shovel deletes itself after the last ack.
func startShovel(c *contender) (finish func()) {
	c.from.putParameter("shovel", "s", `{"src-uri":"amqp:///%s","src-queue":"in","dest-uri":%q,"dest-queue":"out","src-delete-after":%d}`,
		c.from.vhost, c.to.uri(), c.messages)
	return func() { c.from.awaitAnswer("parameters/shovel/VHOST", `"name":"s"`, false) }
}

// startProgram consumes and publishes as a careful program does with amqp091-go: one goroutine
// publishes, and another acks all confirmed messages at once.
func startProgram(c *contender) (finish func()) {
	t := c.from.t
	open := func(s *site) (*amqp091.Connection, *amqp091.Channel) {
		connection, err := amqp091.Dial(s.uri())
		must(t, err)
		channel, err := connection.Channel()
		must(t, err)
		return connection, channel
	}
	source, in := open(c.from)
	destination, out := open(c.to)
	must(t, in.Qos(speedPrefetch, 0, false))
	must(t, out.Confirm(false))
	returns := out.NotifyReturn(make(chan amqp091.Return, speedPrefetch))
	confirms := out.NotifyPublish(make(chan amqp091.Confirmation, speedPrefetch))
	deliveries, err := in.Consume("in", "", false, false, false, false, nil)
	must(t, err)
	go func() {
		for d := range deliveries {
			if out.Publish("", "out", true, false, amqp091.Publishing{DeliveryMode: d.DeliveryMode, Headers: d.Headers, Body: d.Body}) != nil {
				return // The channel is closed, which ends the other goroutine too.
			}
		}
	}()
	result := make(chan error, 1)
	go func() { result <- ackConfirmed(in, confirms, returns, c.messages) }()
	return func() { must(t, errors.Join(<-result, source.Close(), destination.Close())) }
}

// ackConfirmed acks messages at the source once the destination has confirmed them. Both channels
// must be new, so that a message has the same tag on both.
func ackConfirmed(in *amqp091.Channel, confirms <-chan amqp091.Confirmation, returns <-chan amqp091.Return, count int) error {
	for confirm := range confirms {
		if !confirm.Ack || len(returns) > 0 {
			break
		}
		if len(confirms) == 0 {
			if err := in.Ack(confirm.DeliveryTag, true); err != nil || confirm.DeliveryTag == uint64(count) {
				return err
			}
		}
	}
	return errors.New("the destination did not store a message")
}
