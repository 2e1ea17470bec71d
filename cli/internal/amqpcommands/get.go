package amqpcommands

import (
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// GetCommand returns the command "get".
func GetCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Usage:     "take one message (or --count) from a queue without waiting",
		ArgsUsage: "QUEUE",
		Description: `Exits with code 7 if the queue is empty.

Examples:
   mirrormq get orders
   mirrormq get orders --requeue --output json     (look at the first message, and keep it)
   while order=$(mirrormq get orders -q); do echo "$order"; done`,
		Flags: amqpFlags(slices.Concat(settleFlags(), messagesFlags(), []cli.Flag{
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 1, Usage: "at most `N` messages"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "don't report how many messages are left, or that the queue is empty"},
		})...),
		Action: cmdline.WithArgument("a queue", get),
	}
}

func get(c *cli.Context, queue string) error {
	count := c.Int("count")
	if count < 1 {
		return exit.Usagef("--count %d: must be at least 1", count)
	}
	requeue, noAck, err := settleMode(c)
	if err != nil {
		return err
	}
	p, err := newPrinter(c)
	if err != nil {
		return err
	}
	return withSession(c, func(s *session) error {
		var last amqp091.Delivery
		n := 0
		for ; n < count; n++ {
			d, ok, err := s.Get(queue, noAck)
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			if err := p.print(&d, &d.MessageCount); err != nil {
				return err
			}
			last = d
		}
		if n == 0 && c.Bool("quiet") {
			return exit.Silently(exit.Empty)
		}
		if n == 0 {
			if cause := diagnose.OfEmptyQueue(c, s.vhost, queue); cause != nil {
				return exit.Errorf(exit.Empty, cause.Hint, "queue %q holds no message that is ready, only %s", queue, cause.Text)
			}
			return exit.Errorf(exit.Empty, "", "queue %q holds no message", queue)
		}
		if err := p.flush(); err != nil {
			return err
		}
		if err := settleAll(s, last.DeliveryTag, requeue, noAck); err != nil {
			return err
		}
		left := int64(last.MessageCount)
		switch {
		case c.Bool("quiet"):
		case requeue:
			ui.Say(c, "%s put back, %s in the queue", ui.Plural(n, "message"), ui.Thousands(left+int64(n)))
		default:
			ui.Say(c, "%s, %s left in the queue", ui.Plural(n, "message"), ui.Thousands(left))
		}
		return nil
	})
}

// settleAll settles all deliveries up to tag. It then closes the channel, which waits until the
// broker has processed the settlement.
func settleAll(s *session, tag uint64, requeue, noAck bool) error {
	var err error
	switch {
	case noAck:
	case requeue:
		err = s.Nack(tag, true, true)
	default:
		err = s.Ack(tag, true)
	}
	if err != nil {
		return err
	}
	return s.Channel.Close()
}
