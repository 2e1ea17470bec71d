package amqpcommands

import (
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// PublishCommand returns the command "publish".
func PublishCommand() *cli.Command {
	return &cli.Command{
		Name:      "publish",
		Usage:     "publish messages and wait until the broker has confirmed them",
		ArgsUsage: "QUEUE [BODY]   (with --exchange or --routing-key, give only the body)",
		Description: `The body comes from the argument, --file or --size. Without any of these, each line
of standard input is one message. A byte-order mark selects the input's encoding,
and trailing blank lines are ignored. By default, messages are persistent, must
reach a queue, and are confirmed by the broker.

If the broker is lost, the command reconnects to another broker of --url and resends
the unconfirmed messages. MirrorMQ drops duplicates, which it recognizes by the
headers x-producer and x-producer-sequence.

Examples:
   mirrormq publish --declare orders 'order 1'
   tail -f events.log | mirrormq publish events
   mirrormq publish orders --file order.json --content-type application/json
   mirrormq publish --exchange logs --routing-key app.error --header level:=3 'disk full'
   mirrormq publish reminders --delay 2h 'call back'
   mirrormq publish load --count 100000 --size 1KiB --window 500 --rate 20000`,
		Flags: amqpFlags(
			&cli.StringFlag{Name: "exchange", Aliases: []string{"e"}, Usage: "publish to `EXCHANGE` instead of a queue"},
			&cli.StringFlag{Name: "routing-key", Aliases: []string{"k"}, Usage: "`KEY` to route by"},
			&cli.BoolFlag{Name: "declare", Usage: "declare the (durable) queue first"},
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "the body is the content of `PATH` (- is standard input)"},
			&cli.StringFlag{Name: "size", Usage: "generate bodies of `SIZE` (512, 1KiB, 2MiB)"},
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Usage: "publish the body `N` times, or at most N lines of standard input"},
			&cli.Float64Flag{Name: "rate", Usage: "at most `N` messages a second"},
			&cli.StringSliceFlag{Name: "header", Aliases: []string{"H"}, Usage: "`NAME=TEXT` or NAME:=JSON, repeatable"},
			&cli.StringFlag{Name: "content-type", Usage: "`TYPE` of the body"},
			&cli.StringFlag{Name: "content-encoding", Usage: "`ENCODING` of the body"},
			&cli.StringFlag{Name: "correlation-id", Usage: "`ID` that a reply refers to"},
			&cli.StringFlag{Name: "reply-to", Usage: "`QUEUE` for the reply"},
			&cli.StringFlag{Name: "message-id", Usage: "`ID` of the message"},
			&cli.StringFlag{Name: "type", Usage: "`TYPE` of the message"},
			&cli.StringFlag{Name: "app-id", Usage: "`ID` of the application"},
			&cli.DurationFlag{Name: "expiration", Usage: "discard a message after it has spent `TIME` in a queue"},
			&cli.DurationFlag{Name: "delay", Usage: "deliver a message after it has waited in its queue for `TIME`"},
			&cli.StringFlag{Name: "deliver-at", Usage: "deliver the messages at `DATE`, such as 2030-01-31T08:00:00Z"},
			&cli.StringFlag{Name: "deduplication-key", Usage: "`KEY` by which a queue or an exchange recognizes duplicates"},
			&cli.UintFlag{Name: "priority", Usage: "`N` from 1 to 255; 0 sends no priority, which a quorum queue treats as 4"},
			&cli.BoolFlag{Name: "persistent", Value: true, Usage: "keep messages on disk (--persistent=false: mark them transient)"},
			&cli.BoolFlag{Name: "mandatory", Value: true, Usage: "fail if no queue takes a message (--mandatory=false: drop it)"},
			&cli.BoolFlag{Name: "confirm", Value: true, Usage: "count the broker's confirms, and fail on a nack (--confirm=false: do neither)"},
			&cli.IntFlag{Name: "window", Value: 200, Usage: "allow `N` unconfirmed messages at a time, up to 4000"},
			&cli.DurationFlag{Name: "timeout", Value: 30 * time.Second, Usage: "give up after `TIME` without a confirm; 0 waits forever"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print neither progress nor a summary"},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON to standard output"},
		),
		Action: publish,
	}
}

func publish(c *cli.Context) error {
	p, args, err := newPublisher(c)
	if err != nil {
		return err
	}
	bodies, total, err := newBodies(c, args)
	if err != nil {
		return err
	}
	defer bodies.close()
	return withClient(c, client.Publishing, func(connected *client.Client) error {
		if c.Bool("declare") {
			if p.exchange != "" {
				return exit.Usagef("--declare declares a queue; it makes no sense with --exchange")
			}
			if err := p.declare(c.Context, connected); err != nil {
				return err
			}
			ui.WarnOfBlanks(c, p.key)
		}
		bar := ui.StartProgress(c.App.ErrWriter, !c.Bool("quiet") && !bodies.typed, ui.MessagesLine(total, &p.settled, &p.sent))
		started := time.Now()
		stop := p.watchStalls(c)
		err := p.run(c.Context, connected, bodies)
		stop()
		bar.Stop()
		took := time.Since(started)
		switch {
		case c.Bool("json"):
			printing := ui.PrintJSON(c.App.Writer, p.result(took))
			if err == nil {
				err = printing
			}
		case !c.Bool("quiet"):
			p.summarize(c.App.ErrWriter, took)
		}
		if bodies.warning != "" && p.sent.Load() > 0 {
			ui.Say(c, "%s", bodies.warning)
		}
		return err
	})
}

// newPublisher reads the flags for the messages' properties and destination. It also returns the
// remaining arguments, which hold the body.
func newPublisher(c *cli.Context) (*publisher, []string, error) {
	args := c.Args().Slice()
	p := &publisher{
		vhost:    c.String("vhost"),
		exchange: c.String("exchange"), key: c.String("routing-key"),
		confirm: c.Bool("confirm"), window: c.Int("window"), rate: c.Float64("rate"), timeout: c.Duration("timeout"),
		tell: ui.StatusPrinter(c.App.ErrWriter),
	}
	if !c.IsSet("exchange") && !c.IsSet("routing-key") {
		if len(args) == 0 || args[0] == "" {
			return nil, nil, exit.Usagef("publish where? name a queue, or --exchange and --routing-key")
		}
		p.key, args = args[0], args[1:]
	}
	switch ttl, priority := c.Duration("expiration"), c.Uint("priority"); {
	case p.window < 1:
		return nil, nil, exit.Usagef("--window %d: must be at least 1", p.window)
	case p.timeout < 0:
		return nil, nil, exit.Usagef("--timeout %v: must not be negative", p.timeout)
	case p.rate < 0:
		return nil, nil, exit.Usagef("--rate %v: must not be negative", p.rate)
	case ttl < 0:
		return nil, nil, exit.Usagef("--expiration %v: must not be negative", ttl)
	case priority > 255:
		return nil, nil, exit.Usagef("--priority %d: must be from 0 to 255", priority)
	}
	headers, err := argflags.ParseTable("header", c.StringSlice("header"))
	if err != nil {
		return nil, nil, err
	}
	at, err := deliveryTime(c)
	if err != nil {
		return nil, nil, err
	}
	p.template = client.Message{
		DeliverAfter: c.Duration("delay"), DeliverAt: at, DeduplicationKey: c.String("deduplication-key"),
		Headers: headers, ContentType: c.String("content-type"), ContentEncoding: c.String("content-encoding"),
		CorrelationID: c.String("correlation-id"), ReplyTo: c.String("reply-to"), MessageID: c.String("message-id"),
		Type: c.String("type"), AppID: c.String("app-id"), Priority: uint8(c.Uint("priority")),
		TTL: c.Duration("expiration"), Transient: !c.Bool("persistent"), DropUnroutable: !c.Bool("mandatory"),
	}
	return p, args, nil
}

// deliveryTime checks --delay and --deliver-at. It returns the time of --deliver-at, or the zero time.
func deliveryTime(c *cli.Context) (at time.Time, err error) {
	switch delay, date := c.Duration("delay"), c.String("deliver-at"); {
	case delay < 0:
		return at, exit.Usagef("--delay %v: must not be negative", delay)
	case c.IsSet("delay") && c.IsSet("deliver-at"):
		return at, exit.Usagef("choose one of --delay and --deliver-at")
	case c.IsSet("deliver-at"):
		if at, err = time.Parse(time.RFC3339, date); err != nil {
			return at, exit.Usagef("--deliver-at %q: write a date, a time and a zone, such as 2030-01-31T08:00:00+01:00", date)
		}
	}
	return at, nil
}
