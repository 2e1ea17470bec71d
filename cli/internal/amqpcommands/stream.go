package amqpcommands

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
)

// streamFlags returns the flags that make "consume" read a stream.
func streamFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name:  "offset",
			Usage: "read a stream from `WHERE`: first, last, next, an offset, a time such as 2030-01-31T08:00:00Z, or an age such as 2h",
		},
		&cli.StringFlag{Name: "reader", Usage: "store the offset in the stream under `NAME`, and continue there; a new name begins at --offset, or at first"},
		&cli.StringSliceFlag{Name: "filter", Usage: "for a stream: only messages whose header x-stream-filter-value is `VALUE`, repeatable"},
		&cli.BoolFlag{Name: "match-unfiltered", Usage: "with --filter: also messages without that header"},
	}
}

func readsStream(c *cli.Context) bool { return c.IsSet("offset") || c.IsSet("reader") }

// readerConfig returns what the flags say about reading a stream, or nil for a queue.
func readerConfig(c *cli.Context) (*client.ReaderConfig, error) {
	config := &client.ReaderConfig{Name: "mirrormq-consume", Filters: c.StringSlice("filter"), MatchUnfiltered: c.Bool("match-unfiltered")}
	config.StoreAs = c.String("reader")
	switch {
	case c.IsSet("reader") && (config.StoreAs == "" || len(config.StoreAs) > math.MaxUint8):
		return nil, exit.Usagef("--reader: want a name of 1 to %d bytes", math.MaxUint8)
	case config.MatchUnfiltered && len(config.Filters) == 0:
		return nil, exit.Usagef("--match-unfiltered needs --filter")
	case !readsStream(c) && len(config.Filters) > 0:
		return nil, exit.Usagef("--filter needs --offset")
	case !readsStream(c):
		return nil, nil
	}
	for _, flag := range []string{"ack", "requeue", "no-ack", "exclusive", "arg"} {
		if c.IsSet(flag) {
			return nil, exit.Usagef("--%s is for queues, and --offset and --reader are for streams, which keep their messages", flag)
		}
	}
	if !c.IsSet("offset") {
		config.From = client.First()
		return config, nil
	}
	var err error
	config.From, err = parsePosition(c.String("offset"), time.Now())
	return config, err
}

func parsePosition(text string, now time.Time) (client.Position, error) {
	if p, is := map[string]client.Position{"first": client.First(), "last": client.Last(), "next": client.Next()}[text]; is {
		return p, nil
	}
	if n, err := strconv.ParseUint(text, 10, 63); err == nil {
		return client.AtOffset(int64(n)), nil
	}
	if age, is := fieldvalue.ParseAge(text); is {
		return client.AtTime(now.Add(-age)), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return client.AtTime(t), nil
	}
	return client.Position{}, exit.Usagef("--offset %q: want first, last, next, a number, a time such as 2030-01-31T08:00:00Z, "+
		"or an age such as 2h (units: Y, M, D, h, m, s)", text)
}

// isNoStream reports whether a queue has refused a reader's arguments because it is not a stream.
func isNoStream(err error) bool {
	queueType := exit.ReplyOf(err).QueueType
	return queueType == "classic" || queueType == "quorum"
}

// read passes on the messages of a stream. A named reader's stored offset follows those that are safe.
func (k *consumer) read(ctx, patient context.Context) error {
	config := *k.stream
	config.Prefetch, config.UntilEnd, config.Flush = cmp.Or(k.prefetch, math.MaxUint16), k.endsWhenEmpty(), k.to.Flush
	config.Arguments = client.Headers{entry.VisitorKey: true}
	config.OnMissed = func(messages, next int64) {
		k.warn("warning: the stream lacks %s before offset %d: removed, or lost to damage", ui.Plural(messages, "unread message"), next)
	}
	for r, err := range k.client.Read(ctx, k.queue, config) {
		if err != nil && isNoStream(err) {
			return exit.Errorf(exit.Usage, "read a queue without --offset and --reader", "%q is not a stream", k.queue)
		} else if err != nil {
			return err
		}
		m := messageOf(&r.Message, false)
		m.Offset = &r.Offset
		err := k.pass(ctx, patient, &m, r.Done)
		for isFailure(err) && k.follow { // A stream can't take a message back.
			err = k.pass(ctx, patient, &m, r.Done)
		}
		if err != nil {
			return err
		}
		k.lastOffset = r.Offset
		if k.hasAll() {
			return k.to.Flush()
		}
	}
	return nil
}
