//go:build !nobench

package command

import (
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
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

// withClock makes a command and its subcommands show the elapsed time.
func withClock(c *cli.Command) *cli.Command {
	for _, sub := range c.Subcommands {
		withClock(sub)
	}
	if do := c.Action; do != nil {
		c.Action = func(c *cli.Context) error {
			if c.Args().Present() { // For example, $(pidof mirrormq) may expand to several process ids.
				ui.Say(c, "ignored, because this command takes only flags: %s", strings.Join(c.Args().Slice(), " "))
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
			return do(c)
		}
	}
	return c
}

// findAMQP replaces the addresses in --url with AMQP URLs, which the load generator needs.
func findAMQP(c *cli.Context) error {
	if c.String("url") == "" {
		return nil
	}
	urls, err := brokerurl.URLs(c.Context, c)
	if err != nil {
		return err
	}
	return c.Set("url", strings.Join(urls, ","))
}
