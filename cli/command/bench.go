//go:build !nobench

package command

import (
	"cmp"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// benchCommand returns the command of the load generator. The generator starts its brokers by
// running this executable.
func benchCommand() *cli.Command {
	self, err := os.Executable()
	if err != nil {
		self = "mirrormq"
	}
	return withClock(bench.Command(self))
}

// withClock makes a command and its subcommands check their flags, and show the elapsed time.
func withClock(c *cli.Command) *cli.Command {
	for _, sub := range c.Subcommands {
		withClock(sub)
	}
	if do := c.Action; do != nil {
		c.Action = func(c *cli.Context) error {
			if err := checkBenchFlags(c); err != nil {
				return err
			}
			if err := findAMQP(c); err != nil {
				return err
			}
			p := ui.StartProgress(c.App.ErrWriter, true, func(took time.Duration, _ int) string {
				return c.Command.Name + ", " + took.Truncate(time.Second).String()
			})
			defer p.Stop()
			out := c.App.Writer
			defer func() { c.App.Writer = out }()
			c.App.Writer = p.Beside(out)
			err := do(c)
			if _, is := errors.AsType[*bench.UnusedFlagError](err); is {
				return exit.Usagef("%w", err)
			}
			return err
		}
	}
	return c
}

// checkBenchFlags refuses the flags that others make void. Those of "bench compare" depend on its scenarios, so
// package bench checks them.
func checkBenchFlags(c *cli.Context) error {
	if cmdline.FlagOf(c.Command, "broker") == nil {
		return nil
	}
	kind := c.String("broker")
	isJetStream := strings.HasPrefix(kind, "jetstream")
	return cmp.Or(
		cmdline.Excludes(c, "url", "broker", "brokers", "binary", "dir", "kill-after"),
		cmdline.Needs(c, "pid", "url"),
		cmdline.Needs(c, "data", "url"),
		cmdline.Excludes(c, "fill-first", "warm-up", "duration"),
		cmdline.OnlyIf(c, kind == "mirrormq", "--broker mirrormq", "ack-quorum"),
		cmdline.OnlyIf(c, kind != "rabbitmq" && kind != "mosquitto", "another --broker than "+kind, "binary"),
		cmdline.OnlyIf(c, !isJetStream, "another --broker than "+kind, "driver", "queue-type"),
		cmdline.OnlyIf(c, c.Int("consumers") > 0, "--consumers above 0", "prefetch", "ack-every"),
	)
}

// findAMQP replaces the addresses in --url with AMQP URLs, which the load generator needs. Without that
// flag it starts its own brokers, so the variables choose none.
func findAMQP(c *cli.Context) error {
	if !c.IsSet("url") {
		return nil
	}
	urls, err := brokerurl.URLs(c.Context, c)
	if err != nil {
		return err
	}
	return c.Set("url", strings.Join(urls, ","))
}
