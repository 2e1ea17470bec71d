package bench

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/driver"
)

// scenarioFlags returns the flags that modify a scenario. Their help shows the values of s as
// defaults, or "the scenario's" if s is nil.
func scenarioFlags(s *Scenario) []cli.Flag {
	text := ""
	if s == nil {
		s, text = &Scenario{}, "the scenario's"
	}
	integer := func(name string, value int, usage string) cli.Flag {
		return &cli.IntFlag{Name: name, Value: value, DefaultText: text, Usage: usage}
	}
	duration := func(name string, value time.Duration, usage string) cli.Flag {
		return &cli.DurationFlag{Name: name, Value: value, DefaultText: text, Usage: usage}
	}
	return []cli.Flag{
		driverFlag(),
		integer("publishers", s.Publishers, "publishing connections"),
		integer("consumers", s.Consumers, "consuming connections; 0 only fills the queues"),
		integer("queues", s.Queues, "number of queues, used in parallel"),
		&cli.BoolFlag{Name: "fan-out", DefaultText: text, Usage: "send every message to all queues, through a fanout exchange"},
		&cli.BoolFlag{Name: "fill-first", DefaultText: text, Usage: "publish --count messages before the first is consumed"},
		&cli.StringFlag{Name: "queue-type", Value: s.QueueType, DefaultText: text, Usage: "x-queue-type argument; empty for none"},
		&cli.StringFlag{Name: "ack-quorum", DefaultText: text, Usage: "x-ack-quorum argument of MirrorMQ's queues: leader, majority, all or a number"},
		&cli.StringFlag{Name: "size", Value: s.Sizes.String(), DefaultText: text, Usage: "body size: 1KiB, 100-4096, or several with weights as in 100:8,4KiB:2"},
		integer("window", s.Window, "unconfirmed publishes of each publisher"),
		integer("prefetch", s.Prefetch, "unacked deliveries of each consumer"),
		integer("ack-every", s.AckEvery, "ack this many deliveries with one multiple ack"),
		&cli.BoolFlag{Name: "transient", DefaultText: text, Usage: "publish without delivery mode 2"},
		&cli.Float64Flag{
			Name: "rate", Value: s.Rate, DefaultText: text,
			Usage: "messages per second over all publishers, or 0 for as fast as the window allows; latency is measured from each message's scheduled time",
		},
		duration("warm-up", s.WarmUp, "time before measuring begins"),
		duration("duration", s.Duration, "time to measure"),
		integer("count", s.Count, "stop measuring after this many messages, or after --duration if that comes first"),
		duration("drain", s.Drain, "how long to wait for a missing message, confirm or broker"),
		duration("rest", s.Rest, "wait this long after the last client disconnects, then measure the brokers' memory again"),
		duration("kill-after", s.KillAfter, "kill the queue's leader this long after measuring begins (needs 3 or more brokers started by bench)"),
	}
}

// drivers maps the values of --driver to drivers.
var drivers = map[string]driver.Driver{"amqp091-go": driver.AMQP091{}, "lean": driver.Lean{}, "sdk": driver.SDK{}}

func driverFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "driver", Value: "amqp091-go",
		Usage: "AMQP `CLIENT` to use: amqp091-go, sdk (the Go SDK), or lean, which leaves more of the machine to the broker",
		Action: func(_ *cli.Context, name string) error {
			if drivers[name] == nil {
				return fmt.Errorf("bench: unknown --driver %q: use amqp091-go, sdk or lean", name)
			}
			return nil
		},
	}
}

// apply copies the flags that were set into s.
func apply(c *cli.Context, s *Scenario) error {
	if name := c.String("driver"); name != "" {
		s.Driver = drivers[name]
	}
	for name, value := range map[string]*int{
		"publishers": &s.Publishers, "consumers": &s.Consumers, "queues": &s.Queues,
		"window": &s.Window, "prefetch": &s.Prefetch, "ack-every": &s.AckEvery, "count": &s.Count,
	} {
		if c.IsSet(name) {
			*value = c.Int(name)
		}
	}
	for name, value := range map[string]*time.Duration{
		"warm-up": &s.WarmUp, "duration": &s.Duration, "drain": &s.Drain, "rest": &s.Rest, "kill-after": &s.KillAfter,
	} {
		if c.IsSet(name) {
			*value = c.Duration(name)
		}
	}
	for name, value := range map[string]*bool{"fan-out": &s.FanOut, "fill-first": &s.Backlog, "transient": &s.Transient} {
		if c.IsSet(name) {
			*value = c.Bool(name)
		}
	}
	for name, value := range map[string]*string{"queue-type": &s.QueueType, "ack-quorum": &s.AckQuorum} {
		if c.IsSet(name) {
			*value = c.String(name)
		}
	}
	if c.IsSet("rate") {
		s.Rate = c.Float64("rate")
	}
	if c.IsSet("size") {
		var err error
		s.Sizes, err = parseSizes(c.String("size"))
		return err
	}
	return nil
}

// named returns the scenarios in a comma-separated list of names, in order.
func named(list string) ([]Named, error) {
	all := Scenarios()
	var names []string
	for _, n := range all {
		names = append(names, n.Name)
	}
	var chosen []Named
	for name := range strings.SplitSeq(list, ",") {
		at := slices.Index(names, name)
		if at < 0 {
			return nil, fmt.Errorf("bench: unknown scenario %q: use one of %s", name, strings.Join(names, ", "))
		}
		chosen = append(chosen, all[at])
	}
	return chosen, nil
}

// bodySizeFlag returns the --size flag for commands that take a single size.
func bodySizeFlag() cli.Flag {
	return &cli.StringFlag{Name: "size", Value: "1KiB", Usage: "body size: 1024, 1KiB"}
}
