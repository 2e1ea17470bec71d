package amqpcommands

import (
	"cmp"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// keepLimitsVariable sets --keep-limits. "consume --exec" sets it for its command, which may move the message.
const keepLimitsVariable = "MIRRORMQ_KEEP_LIMITS"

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

With --input json, the input holds whole messages, as consume --json and peek --json
print them. Each keeps its properties. In QUEUE it also keeps its exchange and routing
key. Without a destination, each goes to its own exchange. The command stops at the
first message that is bad, unroutable or finds its queue full, and says how to go on.

Input from a pipe can't be read again. So the command stops at the first message that
is not stored, and saves what it has read but not published in a temporary file.

If the broker is lost, the command reconnects to another broker of --url and resends
the unconfirmed messages. MirrorMQ drops duplicates, which it recognizes by the
headers x-producer and x-producer-sequence.

Examples:
   mirrormq publish --declare orders 'order 1'
   tail -f events.log | mirrormq publish events
   mirrormq publish orders --file order.json --content-type application/json
   mirrormq publish --exchange logs --routing-key app.error --header level:=3 'disk full'
   mirrormq publish reminders --delay 2h 'call back'
   mirrormq publish orders --input json --file orders.jsonl
   mirrormq publish load --count 100000 --size 1KiB --window 500 --rate 20000`,
		Flags: amqpFlags(
			&cli.StringFlag{Name: "exchange", Aliases: []string{"e"}, Usage: "publish to `EXCHANGE` instead of a queue"},
			&cli.StringFlag{Name: "routing-key", Aliases: []string{"k"}, Usage: "`KEY` to route by"},
			&cli.BoolFlag{Name: "declare", Usage: "declare the (durable) queue first"},
			&cli.StringFlag{Name: "input", Value: "body", Usage: "`FORMAT`: body, or json (whole messages, as consume --json prints them)"},
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read the body, or the messages of --input json, from `PATH` (- is standard input)"},
			&cli.StringFlag{Name: "skip", Usage: "with --input json: leave out the first `N` messages, and further ones as in 100,103,107-110"},
			&cli.StringFlag{Name: "size", Usage: "generate bodies of `SIZE` (512, 1KiB, 2MiB)"},
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Usage: "publish the body `N` times, or at most N messages of the input"},
			&cli.Float64Flag{Name: "rate", Usage: "at most `N` messages a second"},
			&cli.StringSliceFlag{Name: "header", Aliases: []string{"H"}, Usage: "`NAME=TEXT`, NAME:=JSON or NAME:=JSON:TYPE, repeatable"},
			&cli.StringFlag{Name: "content-type", Usage: "`TYPE` of the body"},
			&cli.StringFlag{Name: "content-encoding", Usage: "`ENCODING` of the body"},
			&cli.StringFlag{Name: "correlation-id", Usage: "`ID` that a reply refers to"},
			&cli.StringFlag{Name: "reply-to", Usage: "`QUEUE` for the reply"},
			&cli.StringFlag{Name: "message-id", Usage: "`ID` of the message"},
			&cli.StringFlag{Name: "type", Usage: "`TYPE` of the message"},
			&cli.StringFlag{Name: "app-id", Usage: "`ID` of the application"},
			&cli.DurationFlag{Name: "expiration", Usage: "discard a message after it has spent `TIME` in a queue; 0 means never"},
			&cli.DurationFlag{Name: "delay", Usage: "deliver a message after it has waited in its queue for `TIME`"},
			&cli.StringFlag{Name: "deliver-at", Usage: "deliver the messages at `DATE`, such as 2030-01-31T08:00:00Z"},
			&cli.StringFlag{Name: "deduplication-key", Usage: "`KEY` by which a queue or an exchange recognizes duplicates"},
			&cli.UintFlag{Name: "priority", Usage: "`N` from 1 to 255; 0 sends no priority, which a quorum queue treats as 4"},
			&cli.BoolFlag{Name: "persistent", Value: true, Usage: "keep messages on disk (--persistent=false: mark them transient)"},
			&cli.BoolFlag{Name: "mandatory", Value: true, Usage: "fail if no queue takes a message (--mandatory=false: drop it)"},
			&cli.BoolFlag{
				Name: "keep-limits", EnvVars: []string{keepLimitsVariable}, DefaultText: "on for the messages of consume and get",
				Usage: "stop at a full queue, even if it would drop its oldest messages; needs MirrorMQ 0.8.0",
			},
			&cli.BoolFlag{Name: "confirm", Value: true, Usage: "count the broker's confirms, and fail on a nack (--confirm=false: do neither)"},
			&cli.StringFlag{Name: "ack-quorum", Usage: "raise the queue's ack quorum to `QUORUM`: a number, majority or all"},
			&cli.IntFlag{Name: "window", Value: 200, Usage: "allow `N` unconfirmed messages at a time, up to 4000"},
			&cli.DurationFlag{Name: "timeout", Value: 30 * time.Second, Usage: "give up after `TIME` without a confirm; 0 waits forever"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print neither progress nor a summary"},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON to standard output"},
		),
		Action: publish,
	}
}

func publish(c *cli.Context) error {
	input := cmdline.Keyword(c, "input")
	ofRecords := input == "json"
	if err := cmp.Or(cmdline.OneOf("input", input, "body", "json"), cmdline.OnlyIf(c, ofRecords, "--input json", "skip")); err != nil {
		return err
	}
	to, args, err := readDestination(c, ofRecords)
	if err != nil {
		return err
	}
	p, err := newPublisher(c)
	if err != nil {
		return err
	}
	if ofRecords {
		return publishRecords(c, p, to, args)
	}
	template, err := readTemplate(c, to)
	if err != nil {
		return err
	}
	bodies, total, err := newBodies(c, args)
	if err != nil {
		return err
	}
	defer bodies.close()
	bodies.template = template
	p.input = bodies.input
	return p.publishAll(c, to, bodies, total, bodies.typed)
}

func publishRecords(c *cli.Context, p *publisher, to destination, args []string) error {
	records, err := newRecords(c, to, args)
	if err != nil {
		return err
	}
	defer records.close()
	if err := records.start(c); err != nil {
		return err
	}
	p.input = records.text
	p.ledger = &ledger{to: to, published: slices.Clone(records.skip), isOneOff: p.input.isOneOff()}
	return p.publishAll(c, to, records, 0, ui.IsTerminal(records.input))
}

// publishAll connects, publishes and reports. total is the number of messages, or 0 if that is unknown. typed says
// that the user types the input.
func (p *publisher) publishAll(c *cli.Context, to destination, from source, total int64, typed bool) (failure error) {
	end := p.input.guard(c)
	defer func() { end(failure) }()
	return withClient(c, client.Publishing, func(connected *client.Client) error {
		if c.Bool("declare") {
			if err := p.declare(c.Context, connected, to.key); err != nil {
				return err
			}
			ui.WarnOfBlanks(c, to.key)
		}
		if err := p.checkAckQuorum(c, to); err != nil {
			return err
		}
		bar := ui.StartProgress(c.App.ErrWriter, !c.Bool("quiet") && !typed, ui.MessagesLine(total, &p.settled, &p.sent))
		started := time.Now()
		stop := p.watchStalls(c)
		err := p.run(c.Context, connected, from)
		stop()
		bar.Stop()
		took := time.Since(started)
		switch {
		case c.Bool("json"):
			err = cmp.Or(err, ui.PrintJSON(c.App.Writer, p.result(took)))
		case err != nil && p.ledger != nil: // The error says how many messages were published.
		case !c.Bool("quiet"):
			p.summarize(c.App.ErrWriter, took)
		}
		if warning := from.warning(); warning != "" && p.sent.Load() > 0 {
			ui.Say(c, "%s", warning)
		}
		return err
	})
}

// mayPushOut reports whether the user has turned --keep-limits off.
func mayPushOut(c *cli.Context) bool { return c.IsSet("keep-limits") && !c.Bool("keep-limits") }

// capabilitiesOf asks the broker for its capabilities. It fails if the user has typed --keep-limits in vain.
func capabilitiesOf(c *cli.Context) (amqp091.Table, error) {
	s, err := connect(c)
	if err != nil {
		return nil, err
	}
	defer s.close()
	capabilities := s.capabilities()
	if capabilities[entry.WithinLimitsCapability] != true && cmdline.IsTyped(c, "keep-limits") && c.Bool("keep-limits") {
		return nil, exit.Errorf(exit.Refused, "give the queue the overflow mode reject-publish instead",
			"--keep-limits needs MirrorMQ 0.8.0 on all brokers")
	}
	return capabilities, nil
}

// newPublisher reads the flags that say how to publish.
func newPublisher(c *cli.Context) (*publisher, error) {
	p := &publisher{
		vhost:   c.String("vhost"),
		confirm: c.Bool("confirm"), window: c.Int("window"), rate: c.Float64("rate"), timeout: c.Duration("timeout"),
		tell: ui.StatusPrinter(c.App.ErrWriter),
	}
	switch {
	case p.window < 1:
		return nil, exit.Usagef("--window %d: must be at least 1", p.window)
	case p.timeout < 0:
		return nil, exit.Usagef("--timeout %v: must not be negative", p.timeout)
	case p.rate < 0:
		return nil, exit.Usagef("--rate %v: must not be negative", p.rate)
	case c.IsSet("count") && c.Int("count") < 1:
		return nil, exit.Usagef("--count %d: must be at least 1", c.Int("count"))
	}
	var err error
	p.quorum, err = readAckQuorum(c)
	return p, err
}

// readTemplate reads the flags for the messages' properties.
func readTemplate(c *cli.Context, to destination) (m client.Message, err error) {
	switch ttl, priority := c.Duration("expiration"), c.Uint("priority"); {
	case ttl < 0:
		return m, exit.Usagef("--expiration %v: must not be negative", ttl)
	case ttl > 0 && ttl < time.Millisecond:
		return m, exit.Usagef("--expiration %v: must be at least 1ms", ttl)
	case priority > 255:
		return m, exit.Usagef("--priority %d: must be from 0 to 255", priority)
	}
	headers, err := headerFlags(c)
	if err != nil {
		return m, err
	}
	at, err := deliveryTime(c)
	return client.Message{
		Exchange: to.exchange, RoutingKey: to.key,
		DeliverAfter: c.Duration("delay"), DeliverAt: at, DeduplicationKey: c.String("deduplication-key"),
		Headers: headers, ContentType: c.String("content-type"), ContentEncoding: c.String("content-encoding"),
		CorrelationID: c.String("correlation-id"), ReplyTo: c.String("reply-to"), MessageID: c.String("message-id"),
		Type: c.String("type"), AppID: c.String("app-id"), Priority: uint8(c.Uint("priority")),
		TTL: c.Duration("expiration"), Transient: !c.Bool("persistent"), DropUnroutable: !c.Bool("mandatory"),
	}, err
}

// headerFlags reads --header. It refuses a header that another flag or the SDK would replace.
func headerFlags(c *cli.Context) (client.Headers, error) {
	headers, err := argflags.ParseTable("header", c.StringSlice("header"))
	if err != nil {
		return nil, err
	}
	for _, pair := range [][2]string{
		{"delay", "x-delay"}, {"deliver-at", "x-opt-delivery-time"}, {"deduplication-key", "x-deduplication-header"}, {"ack-quorum", "x-ack-quorum"},
	} {
		flag, header := pair[0], pair[1]
		if _, has := headers[header]; has && c.IsSet(flag) {
			return nil, exit.Usagef("--%s and --header %s set the same thing: give one of them", flag, header)
		}
	}
	for _, header := range []string{"x-producer", "x-producer-sequence"} {
		if _, has := headers[header]; has {
			return nil, exit.Usagef("--header %s: the command sets this header itself; to drop repeated messages, use --deduplication-key", header)
		}
	}
	return headers, nil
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
