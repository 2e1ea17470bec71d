package amqpcommands

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// These are the defaults of --prefetch.
const (
	defaultPrefetch = 200
	// filePrefetch is larger, because the messages in a file stay unacknowledged during an fsync.
	filePrefetch = 1000
	// execPrefetch keeps the order after a failure, and leaves the other messages to other workers.
	execPrefetch = 1
)

// ConsumeCommand returns the command "consume".
func ConsumeCommand() *cli.Command {
	return &cli.Command{
		Name:      "consume",
		Usage:     "print a queue's messages, or run a command for each, and remove them",
		ArgsUsage: "QUEUE",
		Description: `Ends when the queue is empty. With --count it waits for N messages, and with
--follow it runs until interrupted. A message is removed once it is safe: synced in
a file, or read from a pipe. All others stay in the queue.

A pipe can't tell whether its reader has handled a message. --exec can: it removes a
message only if the command exits with 0. The command gets the body as its input,
and variables such as MESSAGE_ROUTING_KEY, MESSAGE_ID and MESSAGE_HEADER_NAME.
A failure ends the run; with --follow, the run goes on after a pause.

` + requeueHelp + ` There it also ends an auto-delete queue.

If the broker is lost, the command reconnects to another broker of --url. It prints
no message twice, unless the broker is RabbitMQ or runs with a weakened --fsync.

With --offset it reads a stream up to its present end, and the messages stay. After
a failure it continues at the next offset. With --reader, so does its next run.

Examples:
   mirrormq consume orders
   mirrormq consume orders --json > orders.jsonl
   mirrormq consume orders --follow --exec './ship "$MESSAGE_ROUTING_KEY"'
   mirrormq consume orders --count 10 --timeout 5s --output json
   mirrormq consume blobs --count 1 --output raw > blob.bin
   mirrormq consume events --offset 2h --output offsets
   mirrormq consume events --reader billing
   mirrormq consume events --offset next --follow --filter eu`,
		Flags: amqpFlags(slices.Concat(settleFlags(), messagesFlags(), streamFlags(), []cli.Flag{
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Usage: "end after `N` messages"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "wait for more messages until interrupted"},
			&cli.StringFlag{Name: "exec", Usage: "run the shell's `COMMAND` for each message, with the body (or --json) as its input"},
			&cli.IntFlag{
				Name: "prefetch", Aliases: []string{"p"}, Usage: "at most `N` messages in flight; 0 means no limit",
				DefaultText: fmt.Sprintf("%d; %d into a file, %d with --exec", defaultPrefetch, filePrefetch, execPrefetch),
			},
			&cli.BoolFlag{Name: "exclusive", Usage: "be the queue's only consumer"},
			&cli.DurationFlag{Name: "timeout", Usage: "give up after `TIME` without a message"},
			&cli.StringSliceFlag{Name: "arg", Usage: "consumer argument `NAME=TEXT` or NAME:=JSON, repeatable"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print no summary"},
		})...),
		Action: cmdline.WithArgument("a queue", consume),
	}
}

// consumeOptions holds what the flags of "consume" say.
type consumeOptions struct {
	queue     string
	count     int64 // 0 means no limit
	follow    bool
	exclusive bool
	executes  bool
	mode      settleMode
	prefetch  int  // 0 means no limit
	mayQuit   bool // the reader of a pipe decides how many messages are taken
	timeout   time.Duration
	format    messageFormat
	arguments client.Headers
	stream    *client.ReaderConfig // nil for a queue
}

func consumeOptionsOf(c *cli.Context, queue string) (o consumeOptions, err error) {
	o = consumeOptions{
		queue: queue, count: int64(c.Int("count")), follow: c.Bool("follow"), exclusive: c.Bool("exclusive"),
		executes: c.IsSet("exec"), timeout: c.Duration("timeout"),
	}
	switch prefetch := c.Int("prefetch"); {
	case c.IsSet("count") && o.count < 1:
		return o, exit.Usagef("--count %d: must be at least 1", o.count)
	case o.timeout < 0:
		return o, exit.Usagef("--timeout %v: must not be negative", o.timeout)
	case prefetch < 0 || prefetch > math.MaxUint16:
		return o, exit.Usagef("--prefetch %d: must be from 0 to %d", prefetch, math.MaxUint16)
	case o.executes && strings.TrimSpace(c.String("exec")) == "": // It would succeed, and so empty the queue.
		return o, exit.Usagef("--exec is empty")
	}
	if err := cmp.Or(cmdline.Excludes(c, "exec", "requeue", "no-ack"), cmdline.Excludes(c, "requeue", "prefetch")); err != nil {
		return o, err
	}
	if o.mode, err = settleModeOf(c); err != nil {
		return o, err
	}
	if o.format, err = newMessageFormat(c); err != nil {
		return o, err
	}
	if o.stream, err = readerConfig(c); err != nil {
		return o, err
	}
	if o.stream != nil && o.stream.StoreAs == "" { // Nothing is removed or stored.
		o.mode = never
	}
	o.prefetch = o.choosePrefetch(c)
	o.mayQuit = o.mode != never && !c.IsSet("prefetch") && handover.IsPipe(c.App.Writer)
	o.arguments, err = argflags.ParseTable("arg", c.StringSlice("arg"))
	return o, err
}

func (o *consumeOptions) choosePrefetch(c *cli.Context) int {
	prefetch := defaultPrefetch
	switch {
	case c.IsSet("prefetch"):
		prefetch = c.Int("prefetch")
	case c.Bool("requeue"): // All messages stay unacknowledged until the end.
		prefetch = 0
	case o.executes:
		prefetch = execPrefetch
	case handover.IsFile(c.App.Writer):
		prefetch = filePrefetch
	}
	if o.count > 0 && o.count <= int64(cmp.Or(prefetch, math.MaxUint16)) {
		return int(o.count)
	}
	return prefetch
}

func consume(c *cli.Context, queue string) error {
	options, err := consumeOptionsOf(c, queue)
	if err != nil {
		return err
	}
	return withClient(c, client.Consuming, func(connected *client.Client) error {
		k := &consumer{consumeOptions: options, client: connected, started: time.Now()}
		drawn := wantsProgress(c)
		if k.executes { // The command's output passes through the bar, unless it goes into a pipe.
			drawn = drawn || (!c.Bool("quiet") && ui.IsTerminal(c.App.Writer))
		}
		bar := ui.StartProgress(c.App.ErrWriter, drawn, ui.MessagesLine(k.count, &k.passed))
		k.warn = ui.StatusPrinter(c.App.ErrWriter)
		pause := &pauseWatch{brokers: brokerurl.InUse(c), vhost: cmp.Or(c.String("vhost"), "/"), queue: queue, warn: k.warn}
		stopWatching := pause.start(c.Context, &k.passed)
		err := k.run(c.Context, func(failed func(error)) sink {
			if k.executes {
				return newRunner(c, queue, k.format, bar, failed)
			}
			return newPrinter(c, k.format, k.mode, failed)
		})
		stopWatching()
		bar.Stop()
		if exit.HasCode(err, exit.Timeout) {
			pause.look(c.Context)
		}
		if !c.Bool("quiet") && (err == nil || k.passed.Load() > 0) {
			_, _ = fmt.Fprintln(c.App.ErrWriter, k.summary())
		}
		return err
	})
}
