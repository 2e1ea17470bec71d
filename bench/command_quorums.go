package bench

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// quorumLoad returns the load with which the quorums are compared. It has one consumer, because several may get a
// message out of order when the leader is killed.
func quorumLoad() Scenario {
	s := throughput()
	s.Consumers, s.Prefetch, s.Rate, s.Driver = 1, 1000, 500, driver.SDK{}
	s.WarmUp, s.Duration, s.Drain = 500*time.Millisecond, 3*time.Second, 15*time.Second
	return s
}

func quorumsCommand(binary string, find Finder) *cli.Command {
	s := quorumLoad()
	return &cli.Command{
		Name: "quorums", Usage: "compare the ack quorums leader, majority and all",
		Description: "Measures each quorum with the Go SDK: the rate at full speed, and the time to a confirm at --rate, " +
			"for a client of the queue's leader and of a mirror.\n\n" +
			"On brokers that it starts itself, it also slows a mirror down and kills the leader. It then shows the pause, " +
			"and the confirmed messages that were lost. A killed broker's machine still sends what it has buffered, " +
			"so a power failure can lose more.\n\n" +
			"Examples:\n" +
			"   mirrormq bench quorums --html quorums.html  # your cluster\n" +
			"   mirrormq bench quorums --brokers 3 --delay 0,2ms",
		Flags: slices.Concat(
			flagsNamed(brokerFlags(binary), "binary", "dir", "json"),
			flagsNamed(runningFlags(), "url"),
			flagsNamed(scenarioFlags(&s), "publishers", "size", "window", "warm-up"),
			[]cli.Flag{
				&cli.Float64Flag{Name: "rate", Value: s.Rate, Usage: "messages per second at which confirms are timed"},
				&cli.DurationFlag{Name: "duration", Value: s.Duration, Usage: "time to measure each quorum in each case"},
				&cli.IntFlag{Name: "brokers", Value: 3, Usage: "start a cluster of this many brokers"},
				&cli.StringFlag{Name: "delay", DefaultText: "0", Usage: "start brokers with each round-trip time in the comma-separated `LIST` between them"},
				htmlFlag(),
				&cli.StringFlag{Name: "svg", Usage: "write the picture to this `FILE`"},
				&cli.BoolFlag{Name: "markdown", Usage: "print the table as Markdown"},
			},
		),
		Action: func(c *cli.Context) error { return quorumsAction(c, find) },
	}
}

func flagsNamed(flags []cli.Flag, names ...string) []cli.Flag {
	return slices.DeleteFunc(flags, func(f cli.Flag) bool { return !slices.Contains(names, f.Names()[0]) })
}

func quorumsAction(c *cli.Context, find Finder) error {
	p := &pricing{scenario: quorumLoad(), log: c.App.ErrWriter}
	delays, err := parseDelays(c.String("delay"))
	if err := errors.Join(err, apply(c, &p.scenario), checkFiles(c, "html", "svg")); err != nil {
		return err
	}
	if err := p.scenario.validate(); err != nil {
		return err
	}
	if p.scenario.Rate <= 0 || c.Int("brokers") < 3 {
		return errors.New("bench: quorums needs a --rate above 0, and at least 3 --brokers")
	}
	prices := report.Prices{Document: newDocument(), Size: p.scenario.Sizes.String(), Rate: p.scenario.Rate}
	cluster, err := find(c)
	if err != nil {
		return err
	}
	if cluster == nil {
		err = p.onOwn(c.Context, mirrorMQ(launch.MirrorMQ{Binary: c.String("binary")}), c.String("dir"), c.Int("brokers"), delays)
	} else {
		err = withRunning(c, cluster, func(target Target) error { return p.onRunning(c.Context, target) })
	}
	// Results from before a failure are still valid, but the files would be incomplete.
	prices.Comparisons = p.comparisons
	if len(prices.Comparisons) == 0 {
		return err
	}
	if err == nil {
		err = errors.Join(toFile(c.String("html"), os.O_TRUNC, prices.WriteHTML), toFile(c.String("svg"), os.O_TRUNC, prices.WriteSVG))
	}
	if c.Bool("markdown") {
		return errors.Join(err, p.broken, prices.WriteMarkdown(c.App.Writer))
	}
	return errors.Join(err, p.broken, show(c, prices, nil))
}

// maxDelay bounds the round-trip time between brokers. Much beyond it, they can't elect a leader.
const maxDelay = 200 * time.Millisecond

// parseDelays reads a comma-separated list of round-trip times. The empty list stands for no delay.
func parseDelays(list string) ([]time.Duration, error) {
	if list == "" {
		return []time.Duration{0}, nil
	}
	var delays []time.Duration
	for item := range strings.SplitSeq(list, ",") {
		delay, err := time.ParseDuration(strings.TrimSpace(item))
		if err != nil || delay < 0 || delay > maxDelay || slices.Contains(delays, delay) {
			return nil, fmt.Errorf("bench: --delay %q: give different times from 0 to %s, such as 0,2ms", list, maxDelay)
		}
		delays = append(delays, delay)
	}
	return delays, nil
}
