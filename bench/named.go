package bench

import (
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
)

// Named is a scenario with a name, for comparing brokers.
type Named struct {
	Scenario
	// Brokers is the size of the cluster.
	Brokers int
	What    string // describes the scenario, for help texts and reports
	// countsOutside makes each run also count the disk's flushes and the packets between brokers.
	countsOutside bool
}

// Scenarios returns the named scenarios with their default settings.
func Scenarios() []Named {
	return append(queueScenarios(), protocolScenarios()...)
}

// vary returns a variation of Throughput.
func vary(name, what string, brokers int, change func(*Scenario)) Named {
	s := throughput()
	s.Name, s.Duration = name, 15*time.Second
	change(&s)
	return Named{Scenario: s, Brokers: brokers, What: what}
}

func typical(s *Scenario) {
	s.Publishers, s.Window, s.Sizes = 60, 1, fixed(600)
	s.FanOut, s.Topics, s.Queues = true, 4, 12
	s.Consumers, s.Prefetch = 24, 20
}

func queueScenarios() []Named {
	return []Named{
		vary("one-broker", "one broker, one queue, 2 publishers with 500 unconfirmed, 2 consumers", 1, func(*Scenario) {}),
		vary("cluster", "three brokers, one mirrored queue, 2 publishers with 500 unconfirmed, 2 consumers", 3, func(*Scenario) {}),
		vary("typical", "three brokers, 60 publishers that wait for each confirm, 600 bytes, a topic exchange to 3 of 12 queues, 24 consumers", 3, typical),
		vary("latency", "three brokers, one publisher that waits for each confirm", 3, func(s *Scenario) {
			s.Publishers, s.Consumers, s.Window = 1, 1, 1
		}),
		vary("steady", "three brokers at a fixed 2,000 messages a second, latencies from each message's due time", 3, func(s *Scenario) {
			s.Rate = 2000
		}),
		vary(report.Light, "one broker at a fixed 500 messages a second, one publisher and one consumer", 1, func(s *Scenario) {
			s.Publishers, s.Consumers, s.Rate = 1, 1, 500
		}),
		vary(report.LightTypical, "the scenario \"typical\" at a fixed 100 events a second", 3, func(s *Scenario) {
			typical(s)
			s.Rate = 100
		}),
		vary(report.RoundTrips, "three brokers 20 ms apart: the round trips of single steps, at the best and at the worst broker; only for mirrormq", 3, func(s *Scenario) {
			s.Distance = 20 * time.Millisecond
		}),
		vary("idle", "three brokers, CPU time and memory without clients, then with 1,000 idle connections and 1,000 unused quorum queues", 3, func(s *Scenario) {
			s.Connections, s.Queues = 1000, 1000
		}),
		vary("after-load", "like the scenario \"cluster\"; then all clients leave, and memory is read again 10 s later", 3, func(s *Scenario) {
			s.Rest = 10 * time.Second
		}),
		vary("fan-out", "three brokers, every message to 5 queues through a fanout exchange", 3, func(s *Scenario) {
			s.FanOut, s.Queues, s.Consumers = true, 5, 5
		}),
		vary("vhosts", "like the scenario \"typical\", in 20 vhosts with 3 publishers, 3 queues and 3 consumers each; only for mirrormq", 3, func(s *Scenario) {
			typical(s)
			s.HasVhosts, s.Topics, s.Queues, s.Consumers = true, 20, 60, 60
		}),
		vary("beside-flood", "three brokers, a queue with 200 messages a second, while the scenario \"cluster\" floods another", 3, func(s *Scenario) {
			s.BesideFlood, s.Publishers, s.Consumers, s.Rate = true, 1, 1, 200
			s.WarmUp = 25 * time.Second // The cluster parts the two queues meanwhile.
		}),
		vary("backlog", "one broker, 500,000 messages published before the first is consumed", 1, func(s *Scenario) {
			s.Backlog, s.Count, s.WarmUp, s.Duration = true, 500_000, 0, 0
		}),
		vary("failover", "three brokers, the queue's leader killed (SIGKILL) while 3 publishers send 1,500 messages a second through the other brokers", 3, func(s *Scenario) {
			s.Publishers, s.Consumers, s.Window, s.Prefetch, s.Rate = 3, 3, 100, 100, 1500
			s.WarmUp, s.Duration, s.KillAfter = 2*time.Second, 20*time.Second, 5*time.Second
		}),
		vary("many-queues", "three brokers, 1,000 queues, each with a publisher (10 messages a second) and a consumer; every client has its own connection", 3, func(s *Scenario) {
			s.Queues, s.Publishers, s.Consumers = 1000, 1000, 1000
			s.Window, s.Prefetch, s.Rate = 100, 100, 10_000
		}),
		vary("large-messages", "three brokers, 1 MiB a message, 2 publishers with 16 unconfirmed, 2 consumers", 3, func(s *Scenario) {
			s.Sizes, s.Window, s.Prefetch = fixed(1<<20), 16, 16
		}),
		vary("everyday", "steps a second of ordinary programs: amqp091-go, 300 bytes, one step after the other, durable classic queues", 1, func(s *Scenario) {
			s.Patterns, s.QueueType, s.Sizes = true, "classic", fixed(300)
			s.WarmUp, s.Duration = 100*time.Millisecond, 700*time.Millisecond
		}),
	}
}

func protocolScenarios() []Named {
	return []Named{
		vary("streams", "one stream, 100 bytes: 2 publishers with 5,000 unconfirmed and a reader that follows; then a replay by 1 reader, and by 4", 1, func(s *Scenario) {
			s.Streams, s.QueueType, s.Sizes, s.Consumers = true, "stream", fixed(100), 4
			s.Window, s.Prefetch, s.AckEvery = 5000, 5000, 500
			s.WarmUp, s.Duration = time.Second, 3*time.Second
		}),
		vary("amqp10", "the load of the scenario \"one-broker\" from lean clients, over AMQP 0-9-1 and then over AMQP 1.0", 1, func(s *Scenario) {
			s.AMQP10, s.WarmUp, s.Duration = true, time.Second, 4*time.Second
		}),
		vary("mqtt-sessions", "MQTT at QoS 1: three brokers, 256 bytes, 2 publishers with 500 unconfirmed, 2 persistent sessions with 500 unacked", 3, func(s *Scenario) {
			s.MQTT, s.Queues, s.Sizes = MQTTSessions, 2, fixed(256)
			s.WarmUp, s.Duration = 2*time.Second, 5*time.Second
		}),
		vary("mqtt-fan-out", "MQTT at QoS 0: one broker, 64 bytes, bursts of 100 messages to 1,000 subscribers", 1, func(s *Scenario) {
			s.MQTT, s.Consumers, s.Window, s.Sizes = MQTTFanOut, 1000, 100, fixed(64)
			s.WarmUp, s.Duration = time.Second, 5*time.Second
		}),
		vary("mqtt-devices", "MQTT: one broker, 10,000 devices with clean sessions are idle, and then reconnect and subscribe at once", 1, func(s *Scenario) {
			s.MQTT, s.Connections = MQTTDevices, 10_000
			s.WarmUp, s.Duration = 2*time.Second, 10*time.Second
		}),
	}
}
