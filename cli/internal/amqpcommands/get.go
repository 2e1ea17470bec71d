package amqpcommands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// GetCommand returns the command "get".
func GetCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Usage:     "take one message (or --count) from a queue without waiting",
		ArgsUsage: "QUEUE",
		Description: `Exits with code 7 if the queue is empty. A message is removed once it is safe: synced
in a file, or read from a pipe. To remove it only after it is handled, use
mirrormq consume --exec.

` + requeueHelp + `

Examples:
   mirrormq get orders
   mirrormq get orders --count 10 --json > orders.jsonl
   order=$(mirrormq get orders -q)`,
		Flags: amqpFlags(slices.Concat(settleFlags(), messagesFlags(), []cli.Flag{
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 1, Usage: "at most `N` messages"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "don't report how many messages are left, or that the queue is empty"},
		})...),
		Action: cmdline.WithArgument("a queue", get),
	}
}

// getter takes messages with basic.get.
type getter struct {
	session *session
	queue   string
	count   int64
	mode    settleMode

	taken  int64        // the number of messages that the broker has handed out
	ready  int64        // the number that was left after the last of them
	passed atomic.Int64 // the number that is safe in the output
}

func get(c *cli.Context, queue string) (err error) {
	g := &getter{queue: queue, count: int64(c.Int("count"))}
	if g.count < 1 {
		return exit.Usagef("--count %d: must be at least 1", g.count)
	}
	if g.mode, err = settleModeOf(c); err != nil {
		return err
	}
	format, err := newMessageFormat(c)
	if err != nil {
		return err
	}
	return withSession(c, func(s *session) error {
		g.session = s
		to := newPrinter(c, format, g.mode, func(error) {}) // get never waits, so the next put or Flush tells.
		defer to.Close()
		bar := ui.StartProgress(c.App.ErrWriter, wantsProgress(c), ui.MessagesLine(g.count, &g.passed))
		err := g.take(c.Context, to)
		err = cmp.Or(to.Flush(), err)
		bar.Stop()
		if errors.Is(err, handover.ErrReaderQuit) {
			err = readerQuit(g.mode)
		}
		if g.taken == 0 {
			if err != nil {
				return err
			}
			return emptyQueue(c, s.vhost, queue)
		}
		if closing := g.giveBackRest(); closing != nil {
			return closing
		}
		if !c.Bool("quiet") {
			ui.Say(c, "%s", g.summary())
		}
		return err
	})
}

// take passes messages on, and acknowledges each once it is safe.
func (g *getter) take(ctx context.Context, to sink) error {
	patient, cancel := withGrace(ctx, readerGrace)
	defer cancel()
	for g.taken < g.count && ctx.Err() == nil {
		d, ok, err := g.session.Get(g.queue, false)
		if err != nil || !ok {
			return err
		}
		g.taken++
		g.ready = int64(d.MessageCount)
		m := delivered(&d)
		m.Remaining = &d.MessageCount
		tag := d.DeliveryTag
		err = to.put(patient, &m, func() {
			g.passed.Add(1)
			if g.mode != never {
				_ = g.session.Ack(tag, false) // giveBackRest reports a broken connection.
			}
		})
		if err != nil {
			return err
		}
	}
	if g.taken < g.count {
		return ctx.Err()
	}
	return nil
}

// giveBackRest returns the unacknowledged messages to the queue. It closes the channel, which waits until the broker
// has processed the acks.
func (g *getter) giveBackRest() error {
	// A broker that doesn't know visitors counts a closed channel as a failure of each message.
	if g.session.capabilities()[entry.ReleaseCapability] != true {
		_ = g.session.Nack(0, true, true) // The check below reports a broken connection.
	}
	if g.session.IsClosed() || g.session.Channel.Close() != nil {
		return exit.Errorf(exit.Connect, "", "the connection broke after %s; those may still be in the queue", ui.Plural(g.passed.Load(), "printed message"))
	}
	return nil
}

func (g *getter) summary() string {
	if g.mode == never {
		return fmt.Sprintf("%s put back, %s in the queue; %s", ui.Plural(g.taken, "message"), ui.Thousands(g.ready+g.taken), requeueNote)
	}
	removed := g.passed.Load()
	return fmt.Sprintf("%s, %s left in the queue", ui.Plural(removed, "message"), ui.Thousands(g.ready+g.taken-removed))
}

// emptyQueue returns the error for a queue without a ready message.
func emptyQueue(c *cli.Context, vhost, queue string) error {
	if c.Bool("quiet") {
		return exit.Silently(exit.Empty)
	}
	q := diagnose.Queue(c, vhost, queue)
	if q != nil && q.Paused {
		return exit.Errorf(exit.Empty, "to let it deliver: "+ui.CommandLine("queue resume", vhost, []string{queue}),
			"queue %q is paused, with %s", queue, ui.Plural(q.Ready, "ready message"))
	}
	if cause := diagnose.OfEmptyQueue(q); cause != nil {
		return exit.Errorf(exit.Empty, cause.Hint, "queue %q holds no message that is ready, only %s", queue, cause.Text)
	}
	return exit.Errorf(exit.Empty, "", "queue %q holds no message", queue)
}
