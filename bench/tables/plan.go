package main

import (
	"path/filepath"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// measurement is one command, and the rows that its results fill.
type measurement struct {
	name        string
	scenario    string
	flags       string // further flags of bench compare
	what        string // describes the load on the page
	rows        []row
	isVariation bool // the short form leaves it out
}

// row is a figure of a table. Its key is a report.Figure's.
type row struct{ key, label string }

var (
	rate   = row{"rate", "messages/s"}
	cpu    = row{"cpu_us", "CPU of all brokers, µs per message"}
	p50    = row{"confirm_p50_ms", "confirm p50, ms"}
	p99    = row{"confirm_p99_ms", "confirm p99, ms"}
	memory = row{"peak_mib", "peak memory, MiB"}
)

const (
	network      = "network"
	typical      = "typical"
	peak         = "cluster"
	peakOfUsual  = "cluster-amqp091"
	commonFlags  = "--against rabbitmq,jetstream --driver lean --duration 5s --warm-up 2s"
	onlyRabbitMQ = "--against rabbitmq"
	usualClient  = onlyRabbitMQ + " --driver amqp091-go"
)

var measurements = []measurement{
	{name: network},
	{name: typical, scenario: typical, flags: usualClient},
	{peak, "cluster", "", "three brokers", []row{rate, cpu, p99, memory}, false},
	{peakOfUsual, "cluster", usualClient, "three brokers, with the usual Go client", []row{rate, cpu}, false},
	{"small-messages", "cluster", "--size 100", "three brokers, 100 bytes", []row{rate}, true},
	{"large-messages", "large-messages", onlyRabbitMQ, "three brokers, 1 MiB", []row{rate, cpu}, true},
	{"one-broker", "one-broker", "", "one broker", []row{rate, cpu, p99, memory}, false},
	{"one-broker-amqp091", "one-broker", usualClient, "one broker, with the usual Go client", []row{rate}, true},
	{"latency", "latency", "", "three brokers, one message at a time", []row{p50, p99}, false},
	{"one-broker-latency", "latency", "--brokers 1", "one broker, one message at a time", []row{p50}, false},
	{"steady", "steady", "", "three brokers, 2,000 messages/s", []row{p50, p99, cpu, {"written_bytes", "bytes written per message"}}, false},
	// RabbitMQ is overloaded here, and slowest while the publishers' windows fill.
	{"many-queues", "many-queues", onlyRabbitMQ + " --warm-up 40s", "three brokers, 1,000 queues at 10 messages/s each", []row{rate, memory}, true},
	{"backlog", "backlog", "--warm-up 0s --duration 0s", "one broker, 500,000 waiting messages", []row{
		{"fill_rate", "filling, messages/s"}, {"rate", "draining, messages/s"}, memory,
	}, true},
	{"after-load", "after-load", "", "three brokers, 10 s after the last client left", []row{{"rested_mib", "memory, MiB"}}, true},
	{"idle", "idle", "", "three idle brokers", []row{
		{"idle_cpu_percent", "% of a core, without a client"}, {"idle_mib", "memory, MiB"},
		{"connected_cpu_percent", "% of a core, with 1,000 connections and queues"}, {"connected_mib", "memory with those, MiB"},
	}, false},
	{"failover", "failover", "--driver amqp091-go --duration 20s", "the leader is killed", []row{{"confirm_gap_ms", "pause in confirms, ms"}}, false},
}

func (m measurement) file(root string) string {
	return filepath.Join(root, resultsDirectory, m.name+".json")
}

func (m measurement) ownFlags() string {
	return strings.TrimSpace("--scenario " + m.scenario + " " + m.flags)
}

func (m measurement) command(build string, short bool) []string {
	if m.name == network { // That test runs in the directory of its package.
		return []string{"env", "RUN=", "OLD=", ".ci/suite", "measure", network, "-commit", build, "-history", m.file("../../..")}
	}
	rounds := "2"
	if short {
		rounds = "1"
	}
	words := launch.Override(strings.Fields("./mirrormq bench compare " + commonFlags + " " + m.ownFlags())...)
	return append(words, "--rounds", rounds, "--commit", build, "--history", m.file("."))
}
