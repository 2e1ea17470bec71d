package amqpcommands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// settleFlags returns the flags that choose how a printed message is settled.
func settleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "ack", Usage: "acknowledge printed messages, which removes them from the queue (the default)"},
		&cli.BoolFlag{Name: "requeue", Usage: "keep the messages: requeue all of them at the end"},
		&cli.BoolFlag{Name: "no-ack", Usage: "let the broker forget messages as it sends them; faster, unsafe"},
	}
}

func settleMode(c *cli.Context) (requeue, noAck bool, err error) {
	requeue, noAck = c.Bool("requeue"), c.Bool("no-ack")
	if (requeue && noAck) || (c.Bool("ack") && (requeue || noAck)) {
		return false, false, exit.Usagef("choose one of --ack, --requeue and --no-ack")
	}
	return requeue, noAck, nil
}

// ConsumeCommand returns the command "consume".
func ConsumeCommand() *cli.Command {
	return &cli.Command{
		Name:      "consume",
		Usage:     "print a queue's messages and acknowledge them",
		ArgsUsage: "QUEUE",
		Description: `Ends when the queue is empty. With --count it waits for N messages, and with
--follow it runs until interrupted. A message is acknowledged once it has been
written to standard output. Messages that were not printed are requeued.

If the broker is lost, the command reconnects to another broker of --url. It prints
no message twice, unless the broker is RabbitMQ or runs with a weakened --fsync.
--count overrides --no-ack, so that at most N messages leave the queue.

With --offset it reads a stream up to its present end, and the messages stay. After
a failure it continues at the next offset. With --reader, so does its next run.

Examples:
   mirrormq consume orders
   mirrormq consume orders --follow | while read -r order; do echo "$order"; done
   mirrormq consume orders --count 10 --timeout 5s --output json
   mirrormq consume orders --requeue          (print the messages, but keep them)
   mirrormq consume blobs --count 1 --output raw > blob.bin
   mirrormq consume events --offset 2h --output offsets
   mirrormq consume events --reader billing
   mirrormq consume events --offset next --follow --filter eu`,
		Flags: amqpFlags(slices.Concat(settleFlags(), messagesFlags(), streamFlags(), []cli.Flag{
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Usage: "end after `N` messages"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "wait for more messages until interrupted"},
			&cli.IntFlag{Name: "prefetch", Aliases: []string{"p"}, Value: 200, Usage: "at most `N` messages in flight; 0 means no limit"},
			&cli.BoolFlag{Name: "exclusive", Usage: "be the queue's only consumer"},
			&cli.DurationFlag{Name: "timeout", Usage: "give up after `TIME` without a message"},
			&cli.StringSliceFlag{Name: "arg", Usage: "consumer argument `NAME=TEXT` or NAME:=JSON, repeatable"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print no summary"},
		})...),
		Action: cmdline.WithArgument("a queue", consume),
	}
}

// consumer prints deliveries and settles them.
type consumer struct {
	client   *client.Client
	printer  *printer
	queue    string
	count    int64 // 0 means no limit
	follow   bool
	requeue  bool
	noAck    bool
	timeout  time.Duration
	received atomic.Int64
	printed  printedMessages
	started  time.Time
	lastAt   time.Time // when the last message came

	stream     *client.ReaderConfig // nil for a queue
	lastOffset int64                // of the last printed message of a stream
	warn       func(format string, args ...any)
}

func consume(c *cli.Context, queue string) (err error) {
	k := &consumer{queue: queue, count: int64(c.Int("count")), follow: c.Bool("follow"), timeout: c.Duration("timeout")}
	if c.IsSet("count") && k.count < 1 {
		return exit.Usagef("--count %d: must be at least 1", k.count)
	}
	if k.timeout < 0 {
		return exit.Usagef("--timeout %v: must not be negative", k.timeout)
	}
	prefetch := c.Int("prefetch")
	if prefetch < 0 || prefetch > 65535 {
		return exit.Usagef("--prefetch %d: must be from 0 to 65535", prefetch)
	}
	if k.requeue, k.noAck, err = settleMode(c); err != nil {
		return err
	}
	if k.printer, err = newPrinter(c); err != nil {
		return err
	}
	if k.stream, err = readerConfig(c); err != nil {
		return err
	}
	k.warn = func(format string, args ...any) { ui.Say(c, format, args...) }
	arguments, err := argflags.ParseTable("arg", c.StringSlice("arg"))
	if err != nil {
		return err
	}
	if k.requeue {
		prefetch = 0 // All messages stay unacknowledged until the end.
	}
	if k.count > 0 {
		k.noAck = false // Without acks, the broker would send and delete more than --count messages.
	}
	if k.count > 0 && (prefetch == 0 || k.count < int64(prefetch)) {
		prefetch = int(min(k.count, 65535))
		if k.requeue && k.count > 65535 {
			prefetch = 0
		}
	}
	return withClient(c, client.Consuming, func(connected *client.Client) error {
		k.client = connected
		k.started = time.Now()
		bar := ui.StartProgress(c.App.ErrWriter, !c.Bool("quiet") && isFile(c.App.Writer), ui.MessagesLine(k.count, &k.received))
		err := k.run(c.Context, prefetch, c.Bool("exclusive"), arguments)
		bar.Stop()
		if !c.Bool("quiet") && (err == nil || k.received.Load() > 0) {
			_, _ = fmt.Fprintln(c.App.ErrWriter, k.summary())
		}
		return err
	})
}

// isFile reports whether w is a regular file. Other output, such as a pipe, may end up on the
// terminal, where it would mix with the progress line.
func isFile(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// errLate is the cause of the cancellation when no message arrives within --timeout.
var errLate = errors.New("no message in time")

// run prints messages. It returns nil after Ctrl-C, after as many messages as --count asks for, or
// when the queue is empty.
func (k *consumer) run(ctx context.Context, prefetch int, exclusive bool, arguments client.Headers) error {
	config := client.ConsumerConfig{
		Name: "mirrormq-consume", Prefetch: prefetch, Exclusive: exclusive, NoAck: k.noAck, Arguments: arguments,
		UntilEmpty: !k.follow && k.count == 0, Identities: true,
	}
	if arguments["x-stream-offset"] == nil { // Only a stream refuses this default. The command would wait there for ever.
		config.Arguments = client.Headers{"x-priority": 0}
		maps.Copy(config.Arguments, arguments)
	}
	if prefetch == 0 {
		config.Prefetch = -1
	}
	if k.stream != nil {
		k.stream.Prefetch, k.stream.UntilEnd = prefetch, config.UntilEmpty
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if k.timeout > 0 {
		late := time.AfterFunc(k.timeout, func() { cancel(errLate) })
		defer late.Stop()
		err := k.loop(ctx, config, func() { late.Reset(k.timeout) })
		if err == nil && context.Cause(ctx) == errLate && !k.follow {
			return exit.Errorf(exit.Timeout, "", "no message for %v; %s received", k.timeout, ui.Plural(k.received.Load(), "message"))
		}
		return err
	}
	return k.loop(ctx, config, func() {})
}

// loop prints messages and acknowledges each once it is printed. Unacknowledged messages are
// requeued when the loop ends, so --requeue only has to skip the acks.
func (k *consumer) loop(ctx context.Context, config client.ConsumerConfig, came func()) error {
	if k.stream != nil {
		return k.read(ctx, came)
	}
	for d, err := range k.client.Deliveries(ctx, k.queue, config) {
		if err != nil && exit.ReplyOf(err).QueueType == "stream" {
			return exit.Errorf(exit.Usage, "say where to begin, such as with --offset first", "%q is a stream", k.queue)
		} else if err != nil {
			return err
		}
		came()
		if err := k.take(d); isClosedPipe(err) {
			return nil // Unprinted messages are requeued.
		} else if err != nil {
			return err
		}
		if k.count > 0 && k.received.Load() >= k.count {
			return nil
		}
	}
	return nil
}

// isClosedPipe reports whether the reader of the output, such as head(1), has closed the pipe.
func isClosedPipe(err error) bool {
	return errors.Is(err, syscall.EPIPE) || errors.Is(err, os.ErrClosed)
}

// print prints a message, and counts it.
func (k *consumer) print(d *client.Delivery) error {
	if err := k.printer.delivery(d); err != nil {
		return err
	}
	if err := k.printer.flush(); err != nil {
		return err
	}
	k.received.Add(1)
	k.lastAt = time.Now()
	return nil
}

// take prints a message and then acknowledges it.
func (k *consumer) take(d *client.Delivery) error {
	if k.printed.has(d) {
		return acknowledge(d)
	}
	if err := k.print(d); err != nil || k.requeue {
		return err
	}
	k.printed.add(d)
	return acknowledge(d)
}

func acknowledge(d *client.Delivery) error {
	if err := d.Ack(); err != nil && !errors.Is(err, client.ErrStale) {
		return err // ErrStale is harmless: the message is redelivered.
	}
	return nil
}

// summary describes the run. The reported duration excludes the wait after the last message.
func (k *consumer) summary() string {
	took := k.lastAt.Sub(k.started)
	verb := "acknowledged"
	switch {
	case k.requeue:
		verb = "put back"
	case k.noAck, k.stream != nil:
		verb = "received"
	}
	text := fmt.Sprintf("%s %s", ui.Plural(k.received.Load(), "message"), verb)
	if k.received.Load() > 1 {
		text += fmt.Sprintf(" in %v (%s)", took.Round(time.Millisecond), ui.PerSecond(k.received.Load(), took))
	}
	if k.stream != nil && k.stream.StoreAs == "" && k.received.Load() > 0 {
		text += fmt.Sprintf("; to continue, use --offset %d", k.lastOffset+1)
	}
	return text
}
