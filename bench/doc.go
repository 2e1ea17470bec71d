// Package bench is the load generator. It publishes and consumes messages, verifies them, and
// measures rate, latency and the brokers' resource use. It talks to brokers through AMQP, or
// through NATS for JetStream, and starts them as processes (package launch). So the same scenario
// runs unchanged against MirrorMQ, RabbitMQ and JetStream.
//
// Run runs a Scenario. A scenario without messages measures idle brokers (idle.go). Compare runs a
// scenario on several brokers in turn; it starts them or uses running ones (running.go). Scenarios
// lists the named scenarios. Idle, Backlog and Pinned measure memory, restart time and disk use.
// Command is the command line for all of these.
//
// A run on a user's cluster (cluster.go) survives the loss of a broker (reconnect.go). The command "quorums" compares
// the ack quorums (quorums.go).
// The scenario "everyday" measures the patterns of ordinary programs instead (patterns.go).
// Three scenarios use MQTT, and compare with mosquitto too (mqtt.go).
// The scenario "streams" fills and replays a stream (streams.go). longStream measures a very long one.
// The scenario "round-trips" times single steps on a slow network (trips.go).
// The flag --no-worse adds rounds until package report can judge two builds (noworse.go).
// `make measure NAME=scale-out` needs control groups, so it is a test (scale_out_test.go).
//
// Subpackages: driver has the clients, peer has the built-in brokers to compare with, procstat
// reads the resource use of processes, slownet delays the traffic between brokers, and report computes and
// prints the results.
//
// Every message carries what is needed to verify it:
//
//	 0        4      8          16           24          32       size
//	+--------+------+----------+------------+-----------+--------+
//	| crc32c | from | sequence | sent at    | run id    | filler |
//	+--------+------+----------+------------+-----------+--------+
//
// Integers are big endian. The CRC (Castagnoli) covers the rest of the body. "from" is the
// publisher, and "sequence" counts its messages from 1. "sent at" is in nanoseconds of the load
// generator's clock. "run id" identifies the run, so that messages of another run are detected.
//
// # Bottlenecks
//
// docs/reference/benchmarks.md has figures for users. These findings, on two cores, explain them:
//
//   - With amqp091-go the client is the bottleneck: a broker that stores nothing is only 25 %
//     faster than MirrorMQ. The driver in driver/lean.go uses far less CPU than amqp091-go.
//   - At full load about 100 messages share each fsync. Two kinds of overhead remain. One is
//     copying: the NATS server copies data between brokers (3 to 4 %), and raft makes copies too
//     (1 %). The other is the wait for one batch's fsync before the next batch is built.
//   - For single messages the main cost is thread switches. With three brokers, a confirm passes
//     through four processes, and a switch takes 5 to 10 µs. To save switches, no thread waits in
//     an fsync, and Go's monitor thread is woken rarely (docs/contributing/performance.md).
//   - With one broker, a confirm takes little more than one fsync. With three brokers, it needs the
//     fsyncs of two brokers, which are slower on a shared disk. A planned stop takes four fsyncs in
//     a row.
//   - At a fixed rate, three brokers, their clients and the disk can overload two cores. In that case
//     the machine determines the p99 latency: all processes stall for a few milliseconds and resume
//     together, as `perf sched timehist` shows. Fewer fsyncs help: see --commit-delay.
//   - Turning off Go's garbage collector, or setting madvdontneed=0, makes no difference.
package bench
