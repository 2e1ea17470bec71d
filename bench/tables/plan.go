package main

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// measurement is one command, and the rows that its results fill.
type measurement struct {
	name     string
	scenario string
	flags    string // further flags of the command
	// suite is a measurement of `make measure`, behind the variables that it needs. Without it, the command is bench compare.
	suite       string
	table       string // the part of the page that has its rows
	what        string // describes the load on the page
	rows        []row
	isVariation bool // the short form leaves it out
}

// row is a figure of a table. Its key is a report.Figure's, or a report.Pattern's.
type row struct{ key, label string }

var (
	rate   = row{"rate", "messages/s"}
	cpu    = row{"cpu_us", "CPU of all brokers, µs per message"}
	p50    = row{"confirm_p50_ms", "confirm p50, ms"}
	p99    = row{"confirm_p99_ms", "confirm p99, ms"}
	memory = row{"peak_mib", "peak memory, MiB"}
	pause  = row{"confirm_gap_ms", "pause in confirms, ms"}
)

// These measurements are named outside the plan. The parts of the page have some of the same names.
const (
	network     = "network"
	typical     = "typical"
	peak        = "cluster"
	peakOfUsual = "cluster-amqp091"
	failover    = "failover"
	quorums     = "quorums"
	everyday    = "everyday"
	devices     = "mqtt-devices"
)

// These are the other parts of the page that measurements fill.
const (
	peakTable      = "peak"
	latencyTable   = "latency"
	footprintTable = "footprint"
	othersTable    = "others"
)

const (
	commonFlags  = "--against rabbitmq,jetstream --driver lean --duration 5s --warm-up 2s"
	onlyRabbitMQ = "--against rabbitmq"
	usualClient  = onlyRabbitMQ + " --driver amqp091-go"
	// With --brokers, the command starts brokers of its own, whichever run on this machine.
	quorumsCommand = "mirrormq bench quorums --brokers 3 --delay 0,2ms"
)

var measurements = []measurement{
	{name: network, suite: "RUN= OLD= network"},
	{name: typical, scenario: typical, flags: usualClient},

	{name: peak, scenario: "cluster", table: peakTable, what: "three brokers", rows: []row{rate, cpu, p99, memory}},
	{name: peakOfUsual, scenario: "cluster", flags: usualClient, table: peakTable, what: "three brokers, with the usual Go client", rows: []row{rate, cpu}},
	{name: "small-messages", scenario: "cluster", flags: "--size 100", table: peakTable, what: "three brokers, 100 bytes", rows: []row{rate}, isVariation: true},
	{name: "large-messages", scenario: "large-messages", flags: onlyRabbitMQ, table: peakTable, what: "three brokers, 1 MiB", rows: []row{rate, cpu}, isVariation: true},
	{name: "one-broker", scenario: "one-broker", table: peakTable, what: "one broker", rows: []row{rate, cpu, p99, memory}},
	{
		name: "one-broker-amqp091", scenario: "one-broker", flags: usualClient, table: peakTable,
		what: "one broker, with the usual Go client", rows: []row{rate}, isVariation: true,
	},
	{
		// RabbitMQ is overloaded here, and slowest while the publishers' windows fill.
		name: "many-queues", scenario: "many-queues", flags: onlyRabbitMQ + " --warm-up 40s", table: peakTable,
		what: "three brokers, 1,000 queues at 10 messages/s each", rows: []row{rate, memory}, isVariation: true,
	},
	{
		name: "backlog", scenario: "backlog", flags: "--warm-up 0s --duration 0s", table: peakTable, what: "one broker, 500,000 waiting messages",
		rows: []row{{"fill_rate", "filling, messages/s"}, {"rate", "draining, messages/s"}, memory}, isVariation: true,
	},

	{name: "latency", scenario: "latency", table: latencyTable, what: "three brokers, one message at a time", rows: []row{p50, p99}},
	{name: "one-broker-latency", scenario: "latency", flags: "--brokers 1", table: latencyTable, what: "one broker, one message at a time", rows: []row{p50}},
	{
		name: "steady", scenario: "steady", table: latencyTable, what: "three brokers, 2,000 messages/s",
		rows: []row{p50, p99, cpu, {"written_bytes", "bytes written per message"}},
	},

	{name: failover, scenario: failover, flags: "--driver amqp091-go --duration 20s", table: failover, what: "the leader is killed", rows: []row{pause}},

	{
		name: "after-load", scenario: "after-load", table: footprintTable, what: "three brokers, 10 s after the last client left",
		rows: []row{{"rested_mib", "memory, MiB"}}, isVariation: true,
	},
	{name: "idle", scenario: "idle", table: footprintTable, what: "three idle brokers", rows: []row{
		{"idle_cpu_percent", "% of a core, without a client"}, {"idle_mib", "memory, MiB"},
		{"connected_cpu_percent", "% of a core, with 1,000 connections and queues"}, {"connected_mib", "memory with those, MiB"},
	}},

	{name: quorums},

	{name: "everyday-one", scenario: everyday, suite: "ON=one everyday", table: everyday, what: "one broker"},
	{name: "everyday-slow", scenario: everyday, suite: "ON=slow everyday", table: everyday, what: "the same with an fsync of 2 ms", isVariation: true},
	{name: "everyday-three", scenario: everyday, suite: "ON=three everyday", table: everyday, what: "three brokers"},

	{name: "streams", scenario: "streams", suite: "BROKERS=1 streams", table: othersTable, what: "a stream at one broker", rows: []row{
		{"amqp_publish_rate", "publishing over AMQP, messages/s"},
		{"amqp_replay_rate", "one reader replays over AMQP, messages/s"},
		{"amqp_readers_rate", "four readers replay over AMQP, messages/s"},
		{"stream_publish_rate", "publishing over the stream protocol, messages/s"},
		{"stream_replay_rate", "one reader replays over the stream protocol, messages/s"},
		{"stream_replay_cpu_ns", "CPU for that replay, ns per message"},
		{"stream_readers_rate", "four readers replay over the stream protocol, messages/s"},
	}},
	{
		name: devices, scenario: devices, suite: "mqtt", flags: "--scenario " + devices, table: othersTable, what: "10,000 MQTT clients at one broker",
		rows: []row{{"device_bytes", "memory for an idle client, bytes"}, {"reconnect_ms", "all reconnect, ms"}}, isVariation: true,
	},
}

// These are the endings of a measurement's files.
const (
	historyFile = ".json"      // a report.History; every measurement has one
	reportsFile = ".full.json" // a report.Document, which has the labels of the everyday patterns
	tableFile   = ".md"        // the table of the quorums
	pictureFile = ".svg"       // their picture
)

func (m measurement) file(root, ending string) string {
	return filepath.Join(root, resultsDirectory, m.name+ending)
}

func (m measurement) ownFlags() string {
	return strings.TrimSpace("--scenario " + m.scenario + " " + m.flags)
}

// suiteName returns the name that `make measure` takes, and the variables that it needs.
func (m measurement) suiteName() (name string, variables []string) {
	words := strings.Fields(m.suite)
	return words[len(words)-1], words[:len(words)-1]
}

func (m measurement) command(build string, short bool) []string {
	if m.name == quorums {
		return append(strings.Fields("./"+quorumsCommand), "--markdown", "--svg", m.file(".", pictureFile))
	}
	words := launch.Override(strings.Fields("./mirrormq bench compare " + commonFlags + " " + m.ownFlags())...)
	if m.suite != "" {
		name, variables := m.suiteName()
		words = slices.Concat([]string{"env"}, variables, []string{".ci/suite", "measure", name}, strings.Fields(m.flags))
	}
	if m.name == network { // That test runs in the directory of its package.
		return append(words, "-commit", build, "-history", m.file("../../..", historyFile))
	}
	if m.table == everyday {
		words = append(words, "--json", m.file(".", reportsFile))
	}
	rounds := "2"
	if short {
		rounds = "1"
	}
	return append(words, "--rounds", rounds, "--commit", build, "--history", m.file(".", historyFile))
}
