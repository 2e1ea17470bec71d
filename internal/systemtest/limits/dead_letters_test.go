package limits

import (
	"encoding/binary"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// dyingBacklog is a durable queue whose messages all expire at once.
type dyingBacklog struct {
	name            string
	messages, bytes int
	source, target  amqp091.Table // arguments
	targets         int
	areDurable      bool
	waitsFor        figures.Shortage
}

// TestABacklogDiesAtOnce lets 1 GB die in a broker with 256 MiB; with -short, 300 MB. The dead letters must wait, and all
// arrive once they are consumed.
func TestABacklogDiesAtOnce(t *testing.T) {
	systemtest.Suite(t)
	keeps := amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
	full := amqp091.Table{"x-max-length": 20_000, "x-overflow": "reject-publish"}
	for _, d := range []dyingBacklog{
		{"into memory", size(1_000_000, 300_000), 1000, amqp091.Table{}, nil, 1, false, figures.LacksMemory},
		{"into 50 durable queues", size(500_000, 150_000), 2000, amqp091.Table{}, nil, 50, true, figures.LacksMemory},
		{"into a full queue", size(1_000_000, 300_000), 1000, keeps, full, 1, true, figures.LacksTargetRoom},
	} {
		t.Run(d.name, func(t *testing.T) {
			b := start(t, systemtest.Binary(t), 256<<20)
			connection, channel, err := b.channel()
			testsupport.Must(t, err)
			defer connection.Close()
			g := growth{broker: b, Channel: channel, t: t}
			d.fill(g)
			g.takeHead()
			wait.For(t, "the dead letters to wait", func() bool { return g.queue("source").WaitsFor == d.waitsFor })
			pause(t, 5*time.Second) // A broker without the bound dies meanwhile.
			left, passed := g.queue("source").Messages, g.queue("dead0").Messages
			t.Logf("%d messages wait for %s, and %d have passed", left, d.waitsFor, passed)
			if left == 0 {
				t.Error("no message waits at the source, so this run proves nothing")
			}
			began := time.Now()
			var consumers sync.WaitGroup
			defer consumers.Wait()
			consumers.Go(func() { d.consume(t, b, "dead0") })
			d.purgeOthers(g)
			consumers.Wait()
			t.Logf("all arrived within %v and %d alarms; %d MiB resident at most",
				time.Since(began).Round(time.Second), b.lines("alarm: publishers are blocked"), resident(b.PID(), "VmHWM:")>>20)
			wait.For(t, "the source to be empty", func() bool { return g.queue("source").Messages == 0 })
			testsupport.Must(t, publishOne(t.Context(), channel, "", "source", nil))
		})
	}
}

// fill declares the queues, and publishes one lasting message. Behind it come expired ones, which begin with their numbers.
func (d dyingBacklog) fill(g growth) {
	d.source["x-dead-letter-exchange"] = "amq.fanout"
	g.declare("source", true, d.source)
	for i := range d.targets {
		g.declare(fmt.Sprint("dead", i), d.areDurable, d.target)
		testsupport.Must(g.t, g.QueueBind(fmt.Sprint("dead", i), "", "amq.fanout", false, nil))
	}
	connection, channel, err := g.channel()
	testsupport.Must(g.t, err)
	defer connection.Close()
	testsupport.Must(g.t, channel.Publish("", "source", false, false, amqp091.Publishing{}))
	expired := amqp091.Publishing{Expiration: "1", Body: make([]byte, d.bytes)}
	for i := range d.messages {
		binary.BigEndian.PutUint32(expired.Body, uint32(i))
		testsupport.Must(g.t, channel.Publish("", "source", false, false, expired))
	}
	wait.For(g.t, "the backlog to be stored", func() bool { return g.queue("source").Messages == uint64(1+d.messages) })
}

// takeHead removes the first message of the source, which alone has kept the others from expiring.
func (g growth) takeHead() {
	_, _, err := g.Get("source", true)
	testsupport.Must(g.t, err)
}

// purgeOthers purges all targets but the first, until each has had the whole backlog. Consumers would read 50 GB.
func (d dyingBacklog) purgeOthers(g growth) {
	purged := make([]int, d.targets-1)
	wait.Within(g.t, 10*wait.Patience, "each target to get the whole backlog", func() error {
		for i := range purged {
			n, err := g.QueuePurge(fmt.Sprint("dead", 1+i), false)
			testsupport.Must(g.t, err)
			purged[i] += n
		}
		if slices.ContainsFunc(purged, func(n int) bool { return n != d.messages }) {
			return fmt.Errorf("they have had %v messages, want %d each", purged, d.messages)
		}
		return nil
	})
}

// consume must get each message of the backlog once.
func (d dyingBacklog) consume(t *testing.T, b *broker, queue string) {
	connection, channel, err := b.channel()
	if err != nil {
		t.Error(err)
		return
	}
	defer connection.Close()
	deliveries, err := channel.Consume(queue, "", true, false, false, false, nil)
	if err != nil {
		t.Error(err)
		return
	}
	seen, silence := make([]bool, d.messages), time.NewTimer(2*wait.Patience)
	for got := range d.messages {
		select {
		case m, isOpen := <-deliveries:
			if !isOpen {
				t.Errorf("%s: the consumer ended after %d of %d dead letters", queue, got, d.messages)
				return
			}
			number := binary.BigEndian.Uint32(m.Body)
			if seen[number] {
				t.Errorf("BROKEN PROMISE: %s has got the dead letter %d twice", queue, number)
				return
			}
			seen[number] = true
			silence.Reset(2 * wait.Patience)
		case <-silence.C:
			t.Errorf("BROKEN PROMISE: %s has got only %d of %d dead letters", queue, got, d.messages)
			return
		}
	}
}

var oldBuild = flag.String("old", "", "the absolute path of the build that TestMeasureDeadLetters compares with")

// TestMeasureDeadLetters lets backlogs die without an alarm, in this build and in the one at -old in turn.
func TestMeasureDeadLetters(t *testing.T) {
	systemtest.Suite(t)
	if *oldBuild == "" {
		t.Skip("it needs a build to compare with: make measure NAME=dead-letters OLD=PATH")
	}
	for _, d := range []dyingBacklog{
		{name: "into a durable queue", messages: 300_000, bytes: 1000, targets: 1, areDurable: true},
		{name: "into memory", messages: 300_000, bytes: 1000, targets: 1},
		{name: "into 50 durable queues", messages: 100_000, bytes: 1000, targets: 50, areDurable: true},
	} {
		var ratios []float64
		for range 5 {
			ratios = append(ratios, d.rate(t, systemtest.Binary(t))/d.rate(t, *oldBuild))
		}
		slices.Sort(ratios)
		t.Logf("%s: %.2f of the old build's rate (%.2f to %.2f)", d.name, ratios[2], ratios[0], ratios[4])
		if ratios[2] < 0.9 {
			t.Errorf("%s: want at least 0.9 of the old build's rate", d.name)
		}
	}
}

// rate returns how many messages a build dead-letters in a second.
func (d dyingBacklog) rate(t *testing.T, binary string) (rate float64) {
	t.Run(d.name, func(t *testing.T) {
		b := start(t, binary, 8<<30)
		connection, channel, err := b.channel()
		testsupport.Must(t, err)
		defer connection.Close()
		g := growth{broker: b, Channel: channel, t: t}
		d.source = amqp091.Table{}
		d.fill(g)
		began := time.Now()
		g.takeHead()
		wait.For(t, "the source to be empty", func() bool { return g.queue("source").Messages == 0 })
		rate = float64(d.messages) / time.Since(began).Seconds()
		t.Logf("%s: %.0f dead letters a second", binary, rate)
	})
	return rate
}
