package amqpcommands

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
)

// PeekCommand returns the command "peek".
func PeekCommand() *cli.Command {
	isJSON := func(f cli.Flag) bool { return f.Names()[0] == "json" } // The API's flags have it too.
	return &cli.Command{
		Name:      "peek",
		Usage:     "print or search a queue's messages, and change nothing",
		ArgsUsage: "QUEUE",
		Description: `Prints all messages of a queue or a stream, also those that consumers hold. It is no
consumer: no message is delivered, counted or held back. Exits with code 7 if it
finds no message. It uses the HTTP API, and needs the permission to read the queue.

Examples:
   mirrormq peek orders --count 10
   mirrormq peek orders.dead --match 'payment timeout' --json
   mirrormq peek orders --json > orders.jsonl
   mirrormq peek reminders --delayed
   mirrormq peek events --offset 2h --output offsets`,
		Flags: api.SlowFlags(time.Minute, append(slices.DeleteFunc(messagesFlags(), isJSON),
			&cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"},
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Usage: "at most `N` messages", DefaultText: "all"},
			&cli.StringFlag{Name: "match", Usage: "only messages with this `TEXT` in their body, headers, text properties, routing key or exchange"},
			&cli.BoolFlag{Name: "delayed", Usage: "the messages that wait for their time or for a retry, instead of the others"},
			&cli.StringFlag{Name: "offset", Usage: "in a stream, begin at `WHERE`: first, an offset, a time such as 2030-01-31T08:00:00Z, or an age such as 2h"},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print no summary"},
		)...),
		Action: cmdline.WithArgument("a queue", peek),
	}
}

// peeker prints the messages of a listing.
type peeker struct {
	format  messageFormat
	out     handover.Output
	limit   int64 // 0 means no limit
	printed atomic.Int64
	unacked int64 // the printed messages that consumers hold
}

func peek(c *cli.Context, queue string) error {
	p := &peeker{out: handover.Unchecked(c.App.Writer), limit: int64(c.Int("count"))}
	if c.IsSet("count") && p.limit < 1 {
		return exit.Usagef("--count %d: must be at least 1", p.limit)
	}
	if err := cmp.Or(cmdline.Excludes(c, "delayed", "offset"), cmdline.NotEmpty(c, "match", "offset")); err != nil {
		return err
	}
	var err error
	if p.format, err = newMessageFormat(c); err != nil {
		return err
	}
	query, err := startOfPeek(c.String("offset"), time.Now())
	if err != nil {
		return err
	}
	query.Set("match", c.String("match"))
	l := &listing{command: c, queue: queue, isDelayed: c.Bool("delayed"), isExact: p.format.name == "json", query: query}
	bar := ui.StartProgress(c.App.ErrWriter, wantsProgress(c), ui.MessagesLine(p.limit, &p.printed))
	err = p.print(c.Context, l)
	bar.Stop()
	if errors.Is(err, handover.ErrReaderQuit) {
		return nil
	}
	if err != nil {
		return err
	}
	return p.report(c, l)
}

// startOfPeek turns the value of --offset into parameters of the API.
func startOfPeek(where string, now time.Time) (url.Values, error) {
	since := func(t time.Time) url.Values {
		return url.Values{"since": {strconv.FormatInt(max(t.UnixMilli(), 1), 10)}}
	}
	if where == "" {
		return url.Values{}, nil
	}
	offset, err := strconv.ParseUint(where, 10, 63)
	if err == nil && offset > 0 {
		return url.Values{"offset": {where}}, nil
	}
	if err == nil || where == "first" { // Unlike the offset 0, a time makes the API refuse a queue that is no stream.
		return since(time.Time{}), nil
	}
	if age, is := fieldvalue.ParseAge(where); is {
		return since(now.Add(-age)), nil
	}
	if t, err := time.Parse(time.RFC3339, where); err == nil {
		return since(t), nil
	}
	return nil, exit.Usagef("--offset %q: want first, a number, a time such as 2030-01-31T08:00:00Z, or an age such as 2h (units: Y, M, D, h, m, s)", where)
}

// print prints page after page, so a slow search shows what it has found.
func (p *peeker) print(ctx context.Context, l *listing) error {
	var text []byte
	for !l.hasEnded && !p.isFull() {
		count := int64(maxPage)
		if p.limit > 0 {
			count = min(count, p.limit-p.printed.Load())
		}
		page, err := l.next(int(count))
		if err != nil {
			return err
		}
		text = text[:0]
		for i := range page {
			text = p.format.append(text, &page[i].Message)
			if page[i].isUnacked {
				p.unacked++
			}
		}
		if err := p.out.Put(ctx, text, func() { p.printed.Add(int64(len(page))) }); err != nil {
			return err
		}
	}
	return nil
}

func (p *peeker) isFull() bool { return p.limit > 0 && p.printed.Load() >= p.limit }

// report prints the summary, or returns the error for a listing without messages.
func (p *peeker) report(c *cli.Context, l *listing) error {
	n := p.printed.Load()
	if c.Bool("quiet") && n == 0 {
		return exit.Silently(exit.Empty)
	}
	if c.Bool("quiet") {
		return nil
	}
	hint := ""
	if !p.isFull() && l.leavesOutDelayed() {
		hint = "the queue also has delayed messages: --delayed prints them"
	}
	switch {
	case n == 0 && c.IsSet("match"):
		return exit.Errorf(exit.Empty, hint, "none of %s in queue %q has %q", ui.Plural(l.looked, "message"), l.queue, c.String("match"))
	case n == 0 && hint == "" && !l.isDelayed:
		if cause := diagnose.OfEmptyQueue(diagnose.Queue(c, c.String("vhost"), l.queue)); cause != nil {
			return exit.Errorf(exit.Empty, cause.Hint, "found no message to show in queue %q, which has %s", l.queue, cause.Text)
		}
		fallthrough
	case n == 0:
		return exit.Errorf(exit.Empty, hint, "found no message in queue %q", l.queue)
	}
	text := ui.Plural(n, "message") + " shown"
	if p.unacked > 0 {
		text += ", of which consumers hold " + ui.Thousands(p.unacked)
	}
	if hint != "" {
		text += "; " + hint
	}
	ui.Say(c, "%s", text)
	return nil
}
