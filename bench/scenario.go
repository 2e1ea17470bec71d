package bench

import (
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/internal/base"
)

// Scenario describes the workload for Run.
type Scenario struct {
	// Name appears in reports.
	Name string
	// Publishers and Consumers are numbers of connections, with one channel each. They are spread
	// round-robin over the brokers. With zero consumers the run only fills the queues.
	Publishers, Consumers int
	// Queues is the number of queues. Publisher i and consumer i use queue i mod Queues. Each queue
	// needs a publisher (unless FanOut is set) and, if there are consumers, a consumer.
	Queues int
	// FanOut sends every message to all the queues, through an exchange.
	FanOut bool
	// Topics, if it is above 0, makes that exchange a topic exchange. Publisher i and queue i then have topic i mod Topics,
	// and a message reaches only its topic's queues. Each message has a routing key of its own, an id and a header.
	Topics int `json:",omitempty"`
	// HasVhosts gives each topic a vhost of its own. Compare creates those on the brokers that it starts.
	HasVhosts bool `json:",omitempty"`
	// BesideFlood makes the run flood a further queue meanwhile (flood.go).
	BesideFlood bool `json:",omitempty"`
	// Backlog makes the run publish all messages before the first consumer connects. Count must be set
	// too.
	Backlog bool
	// QueueType is the x-queue-type argument, and AckQuorum is MirrorMQ's x-ack-quorum. "" omits the
	// argument.
	QueueType, AckQuorum string
	// Connections is the number of idle connections; it is 0 in scenarios that send messages. If it is
	// set, nothing is published. The run first measures the brokers without clients. Then it measures
	// them with these connections and the scenario's queues.
	Connections int
	// Patterns makes the run measure the patterns of ordinary programs (patterns.go), each for WarmUp
	// and Duration. It always uses amqp091-go and the largest of Sizes. Of the other fields, only
	// QueueType, AckQuorum, Transient and Drain apply.
	Patterns bool
	// OnlyPatterns is a comma-separated list of the patterns to measure, by their keys; "" for all.
	OnlyPatterns string `json:",omitempty"`
	// MQTT selects a workload of MQTT (mqtt.go); 0 means none. Its clients don't use Driver.
	MQTT MQTTLoad
	// Streams makes the run fill a stream while one reader follows, and then replay it with one reader and
	// with Consumers readers (streams.go). It does so with Driver, and over the stream protocol.
	Streams bool
	// AMQP10 makes the run play twice on the same brokers: with driver.Lean, and with driver.AMQP10
	// (amqp10.go). It doesn't use Driver.
	AMQP10 bool
	// Distance is the round-trip time between the brokers. If it is set, the run counts the round trips of single
	// steps (trips.go), and no other field applies. Compare starts its brokers that far apart.
	Distance time.Duration `json:",omitempty"`
	// Delay is like Distance, but the run measures what the other fields say.
	Delay time.Duration `json:",omitempty"`
	// Sizes gives the body sizes in bytes. Each must be at least MinimumSize.
	Sizes Sizes
	// Window is the maximum number of unconfirmed publishes per publisher.
	Window int
	// Prefetch is each consumer's prefetch, and must be at least AckEvery.
	Prefetch int
	// AckEvery is the number of deliveries that one basic.ack covers. The value 1 acks each delivery
	// separately, as most users do.
	AckEvery int
	// Transient publishes without delivery mode 2.
	Transient bool
	// Rate is the total rate of all publishers, in messages per second; 0 means as fast as the window
	// allows (a closed loop). With a rate, each message has a scheduled time. The message's latency counts
	// from that time, even if the publisher was blocked. So a one-second stall shows in all messages of
	// that second, not just in one. This avoids the measuring error known as coordinated omission.
	Rate float64
	// KillAfter is the time from the start of the measurement until the run kills the broker that leads
	// the first queue; 0 means never. No client connects to that broker. The report shows how long the
	// clients of the other brokers stalled.
	KillAfter time.Duration
	// WarmUp is how long the workload runs before measuring begins.
	WarmUp time.Duration
	// The measurement ends after Duration, or once Count messages have been confirmed since it began,
	// whichever comes first. Zero disables a bound. At least one of the two must be set.
	Duration time.Duration
	Count    int
	// Drain is how long consumers wait for another delivery. After that time, the messages that are
	// still missing count as lost. It also bounds the wait for the last confirms, and for a new connection.
	Drain time.Duration
	// Rest is how long to wait after the last client disconnects before measuring the brokers' memory
	// again; 0 skips that measurement.
	Rest time.Duration
	// Driver is the client to use; nil means driver.AMQP091.
	Driver driver.Driver
}

// throughput returns the main scenario for comparisons with RabbitMQ. Two publishers each keep up
// to 500 messages unconfirmed, and two consumers ack each message.
func throughput() Scenario {
	return Scenario{
		Name: "throughput", Publishers: 2, Consumers: 2, Queues: 1, QueueType: "quorum",
		Sizes: fixed(1024), Window: 500, Prefetch: 500, AckEvery: 1,
		WarmUp: 5 * time.Second, Duration: 20 * time.Second, Drain: 30 * time.Second,
	}
}

// Latency returns a scenario with one publisher that waits for each confirm, and one consumer.
func Latency() Scenario {
	s := throughput()
	s.Name, s.Publishers, s.Consumers, s.Window = "latency", 1, 1, 1
	s.WarmUp, s.Duration = 2*time.Second, 10*time.Second
	return s
}

// describeLoad returns the clients and the messages as a phrase.
func (s *Scenario) describeLoad() string {
	pace := "at full speed"
	if s.Rate > 0 {
		pace = fmt.Sprintf("%g messages a second", s.Rate)
	}
	return fmt.Sprintf("%s with %d unconfirmed, %s, %s, %s bytes, %s",
		base.Plural(s.Publishers, "publisher"), s.Window, base.Plural(s.Consumers, "consumer"), base.Plural(s.Queues, "queue"), s.Sizes, pace)
}

func (s *Scenario) validate() error {
	positive := []struct {
		name  string
		value int
	}{
		{"publishers", s.Publishers}, {"queues", s.Queues}, {"window", s.Window},
		{"prefetch", s.Prefetch}, {"ack-every", s.AckEvery},
	}
	for _, field := range positive {
		if field.value < 1 {
			return fmt.Errorf("bench: %s is %d, must be at least 1", field.name, field.value)
		}
	}
	switch {
	case s.Sizes.Smallest() < MinimumSize:
		return fmt.Errorf("bench: size is %d bytes, must be at least %d", s.Sizes.Smallest(), MinimumSize)
	case s.Prefetch > 65535:
		return fmt.Errorf("bench: prefetch is %d, but AMQP allows at most 65535", s.Prefetch)
	case s.AckEvery > s.Prefetch:
		return fmt.Errorf("bench: ack-every is %d, which is above the prefetch of %d, so a consumer would never ack", s.AckEvery, s.Prefetch)
	case s.Consumers < 0 || s.Rate < 0 || s.WarmUp < 0 || s.KillAfter < 0 || s.Rest < 0 || s.Connections < 0:
		return errors.New("bench: consumers, connections, rate, warm-up, rest and kill-after can't be negative")
	case s.Connections > 0 && s.Duration <= 0:
		return errors.New("bench: an idle scenario needs a duration")
	case s.Patterns && s.Duration <= 0:
		return errors.New("bench: the scenario everyday needs a duration")
	case s.Patterns && s.KillAfter > 0:
		return errors.New("bench: the scenario everyday kills no broker: leave out --kill-after")
	case s.AMQP10 && (s.KillAfter > 0 || s.QueueType == "stream"):
		return errors.New("bench: the scenario amqp10 takes neither --kill-after nor --queue-type stream")
	case (s.BesideFlood || s.HasVhosts) && s.KillAfter > 0:
		return fmt.Errorf("bench: the scenario %s kills no broker: leave out --kill-after", s.Name)
	case s.BesideFlood && (s.Count > 0 || s.Backlog):
		return fmt.Errorf("bench: the scenario %s needs a duration: leave out --count and --fill-first", s.Name)
	case s.Topics > 0 && (!s.FanOut || s.Queues%s.Topics != 0):
		return fmt.Errorf("bench: the scenario %s needs its exchange, and a multiple of %d queues", s.Name, s.Topics)
	case s.Connections > 0: // idle scenarios have no publishers or consumers to check
	case (!s.FanOut && s.Queues > s.Publishers) || (s.Consumers > 0 && s.Queues > s.Consumers):
		return fmt.Errorf("bench: %d queues need at least as many publishers and consumers", s.Queues)
	case s.Duration <= 0 && s.Count <= 0:
		return errors.New("bench: give a duration or a count")
	case s.Backlog && (s.Count < 1 || s.Consumers < 1):
		return errors.New("bench: a backlog needs a count, and consumers that drain it")
	}
	if s.Backlog {
		s.WarmUp, s.Duration = 0, 0
	}
	if s.Drain <= 0 {
		s.Drain = 30 * time.Second
	}
	if s.Driver == nil {
		s.Driver = driver.AMQP091{}
	}
	if s.Streams {
		return s.validateStreams()
	}
	if s.MQTT != 0 {
		return s.validateMQTT()
	}
	return nil
}
