//go:build !nobench

package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/bench/progress"
	"github.com/mirrormq/mirrormq/cli/internal/api"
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
	return withProgress(bench.Command(self, findCluster))
}

// withProgress makes a command and its subcommands check their flags, show their progress, and clean up if their
// terminal is closed.
func withProgress(c *cli.Command) *cli.Command {
	for _, sub := range c.Subcommands {
		withProgress(sub)
	}
	if do := c.Action; do != nil {
		c.Action = func(c *cli.Context) error {
			if err := checkBenchFlags(c); err != nil {
				return err
			}
			defer func(ctx context.Context) { c.Context = ctx }(c.Context)
			ctx, line := progress.With(c.Context)
			c.Context = ctx
			if !signal.Ignored(syscall.SIGHUP) { // nohup must keep its effect.
				var stop context.CancelFunc
				c.Context, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
				defer stop()
			}
			p := ui.StartProgress(c.App.ErrWriter, true, func(took time.Duration, _ int) string {
				return line.After(c.Command.Name + ", " + took.Truncate(time.Second).String())
			})
			defer p.Stop()
			out, notes := c.App.Writer, c.App.ErrWriter
			defer func() { c.App.Writer, c.App.ErrWriter = out, notes }()
			c.App.Writer, c.App.ErrWriter = p.Beside(out), p.Beside(notes)
			if slices.Contains([]string{"backlog", "long-stream", "compare"}, c.Command.Name) && namingVariable() != "" {
				fmt.Fprintf(c.App.ErrWriter, "bench: note: %s starts its own brokers, and doesn't measure those of %s\n", c.Command.Name, namingVariable())
			}
			err := do(c)
			if _, is := errors.AsType[*bench.UnusedFlagError](err); is {
				return exit.Usagef("%w", err)
			}
			return err
		}
	}
	return c
}

// startingFlags lists the flags that make bench start its own brokers.
var startingFlags = []string{"broker", "brokers", "binary", "dir", "delay", "kill-after"}

// checkBenchFlags refuses the flags that others make void. Those of "bench compare" depend on its scenarios, so
// package bench checks them.
func checkBenchFlags(c *cli.Context) error {
	if c.Command.Name == "quorums" {
		return cmp.Or(cmdline.Excludes(c, "url", startingFlags...), cmdline.Excludes(c, "json", "markdown"), cmdline.NotEmpty(c, "delay"))
	}
	if cmdline.FlagOf(c.Command, "broker") == nil {
		return nil
	}
	kind := c.String("broker")
	isJetStream := strings.HasPrefix(kind, "jetstream")
	return cmp.Or(
		cmdline.Excludes(c, "url", startingFlags...),
		cmdline.Excludes(c, "pid", startingFlags...),
		cmdline.Excludes(c, "data", startingFlags...),
		cmdline.Excludes(c, "fill-first", "warm-up", "duration"),
		cmdline.OnlyIf(c, kind == "mirrormq", "--broker mirrormq", "ack-quorum"),
		cmdline.OnlyIf(c, kind != "rabbitmq" && kind != "mosquitto", "another --broker than "+kind, "binary"),
		cmdline.OnlyIf(c, !isJetStream, "another --broker than "+kind, "driver", "queue-type"),
		cmdline.OnlyIf(c, c.Int("consumers") > 0, "--consumers above 0", "prefetch", "ack-every"),
	)
}

// namingVariable returns a variable that selects the brokers of all commands, or "" if none is set.
func namingVariable() string {
	for _, name := range []string{brokerurl.URLVariable, brokerurl.APIVariable} {
		if _, isSet := os.LookupEnv(name); isSet {
			return name
		}
	}
	return ""
}

// findCluster implements bench.Finder. It follows the rule of package brokerurl, unless the command line asks for new
// brokers, or nothing names a broker and this machine has none.
func findCluster(c *cli.Context) (*bench.Cluster, error) {
	isTyped := func(flag string) bool { return cmdline.IsTyped(c, flag) }
	if slices.ContainsFunc(startingFlags, isTyped) {
		return nil, nil
	}
	choice, err := brokerurl.Choose(c.String("url"), "")
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc([]string{"url", "pid", "data"}, isTyped) && namingVariable() == "" {
		needsProcess := c.Command.Name == "idle" || c.Command.Name == "pinned" // Without --pid or --data, these can't measure it.
		if needsProcess || (!listens(c.Context, choice.AMQP) && !listens(c.Context, choice.HTTP)) {
			return nil, nil
		}
	}
	urls, err := brokerurl.URLs(c.Context, c)
	if err != nil {
		return nil, err
	}
	return &bench.Cluster{URLs: urls, API: benchAPI(c.Context, choice.HTTP)}, nil
}

// askTime bounds each request with which bench learns about the brokers.
const askTime = 3 * time.Second

// listens reports whether the first address of a list accepts connections.
func listens(ctx context.Context, l *brokerurl.List) bool {
	conn, err := (&net.Dialer{Timeout: askTime}).DialContext(ctx, "tcp", l.Addresses[0].HostPort())
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// benchAPI returns the HTTP API of the brokers in a list, or nil if it can't be found. A measurement needs only AMQP.
func benchAPI(ctx context.Context, l *brokerurl.List) bench.API {
	urls, err := l.Find(ctx, brokerurl.HTTP)
	if err != nil {
		return nil
	}
	return func(ctx context.Context, path string, v any) (err error) {
		for _, at := range urls {
			if err = askAPI(ctx, at, path, v); err == nil || exit.HasCode(err, exit.Refused, exit.NotFound) {
				break
			}
		}
		return err
	}
}

func askAPI(ctx context.Context, at, path string, v any) error {
	a, err := api.New(at)
	if err != nil {
		return err
	}
	defer a.Close()
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	return a.Get(ctx, path, v)
}
