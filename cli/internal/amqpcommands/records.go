package amqpcommands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// recordFlags are the flags that --input json refuses, because each record has its own body and properties.
var recordFlags = []string{
	"size", "content-type", "content-encoding", "correlation-id", "reply-to", "message-id", "type", "app-id",
	"expiration", "delay", "deliver-at", "deduplication-key", "priority", "persistent", "confirm",
}

// records yields the messages of --input json, which are in the format of consume --json.
type records struct {
	to             destination
	headers        amqp091.Table // are set in each message
	dropUnroutable bool
	skip           numberSet
	limit          int64 // the value of --count; 0 means no limit
	input          io.Reader
	text           *textInput // reads input
	file           io.Closer  // nil for standard input

	// The broker's capabilities. Without the first, a queue can't be given a message with another routing key.
	reloads, keepsLimits bool

	read    <-chan record
	stop    context.CancelFunc
	count   int64
	expired int64 // the number of messages that can't wait in a queue
}

// record is a message of the input, or the error that ends the input.
type record struct {
	message amqpjson.Message
	at      place
	err     error
}

// newRecords reads the flags and opens the input. The arguments are those after the queue.
func newRecords(c *cli.Context, to destination, args []string) (r *records, err error) {
	if len(args) > 0 {
		return nil, exit.Usagef("--input json takes no body %q: give the messages with --file, or on standard input", args[0])
	}
	if err := cmdline.Excludes(c, "input", recordFlags...); err != nil {
		return nil, exit.Errorf(exit.Usage, "each message has its own body and properties: change them with jq", "%w", err)
	}
	r = &records{to: to, dropUnroutable: !c.Bool("mandatory"), limit: int64(c.Int("count")), input: c.App.Reader, stop: func() {}}
	if r.headers, err = headerFlags(c); err != nil {
		return nil, err
	}
	if c.IsSet("skip") {
		if r.skip, err = parseSkip(c.String("skip")); err != nil {
			return nil, err
		}
	}
	if path := c.String("file"); c.IsSet("file") && path != "-" {
		file, err := files.OpenNamed("--file", path)
		if err != nil {
			return nil, err
		}
		r.input, r.file = file, file
	} else if ui.IsTerminal(r.input) {
		ui.Say(c, "type each message as JSON; Ctrl-D ends the input")
	}
	return r, nil
}

// start asks the broker for its capabilities, and begins to read. As in bodies.readLines, the goroutine may outlive
// records.close, until more input arrives.
func (r *records) start(c *cli.Context) error {
	capabilities, err := capabilitiesOf(c)
	if err != nil {
		return err
	}
	r.reloads = capabilities[entry.ReloadCapability] == true
	r.keepsLimits = capabilities[entry.WithinLimitsCapability] == true && !mayPushOut(c)

	ctx, stop := context.WithCancel(c.Context)
	read := make(chan record)
	r.read, r.stop, r.text = read, stop, newTextInput(r.input)
	go r.readAll(ctx, read)
	return nil
}

// readAll reads no further than --count asks for, because that would take a message from a pipe.
func (r *records) readAll(ctx context.Context, read chan<- record) {
	reader := amqpjson.NewReader(r.text)
	for number, passed := int64(1), int64(0); r.limit == 0 || passed < r.limit; number++ {
		var next record
		start, isSkipped := reader.Offset(), r.skip.has(number)
		if isSkipped {
			next.err = reader.Skip()
		} else {
			next.message, next.err = reader.Next()
		}
		next.at = place{number, reader.Line(), span{start + 1, reader.Offset()}}
		if isSkipped && next.err == nil {
			r.text.forget(next.at.bytes)
			continue
		}
		if isSkipped && errors.Is(next.err, io.EOF) {
			next.err = fmt.Errorf("--skip names message %d, but the input has only %d", number, number-1)
		}
		select {
		case read <- next:
			passed++
		case <-ctx.Done():
			return
		}
		if next.err != nil {
			return
		}
	}
}

func (r *records) close() {
	r.stop()
	if r.file != nil {
		_ = r.file.Close() // The file was only read.
	}
}

// next implements source.
func (r *records) next(ctx context.Context) (outgoing, error) {
	if r.limit > 0 && r.count == r.limit {
		return outgoing{}, io.EOF
	}
	select {
	case <-ctx.Done():
		return outgoing{}, context.Cause(ctx)
	case next := <-r.read:
		if errors.Is(next.err, io.EOF) {
			return outgoing{}, io.EOF
		}
		if next.err != nil {
			return outgoing{}, exit.Errorf(exit.Usage, "correct the input", "%w", next.err)
		}
		r.count++
		m, err := r.address(&next.message)
		return outgoing{m, next.at}, next.at.explain(err)
	}
}

// address returns the publish that puts a record where the user wants it.
func (r *records) address(m *amqpjson.Message) (client.Message, error) {
	exchange, key := r.to.route(m.Exchange, m.RoutingKey)
	reload := amqp091.Table{}
	if r.to.isQueue && (exchange != m.Exchange || key != m.RoutingKey) {
		if !r.reloads {
			return client.Message{}, exit.Errorf(exit.Refused, r.to.withoutOrigin(),
				"only MirrorMQ from 0.8.0 on can put a message into queue %q and keep its exchange %q and routing key %q", key, m.Exchange, m.RoutingKey)
		}
		reload["exchange"], reload["key"] = m.Exchange, m.RoutingKey
	}
	if hidden := m.Hidden(); hidden != nil {
		reload["hidden"] = []byte(hidden)
	}
	p := m.Publishing()
	if r.reloads {
		p.Headers[entry.ReloadHeader] = reload
	}
	if r.keepsLimits {
		p.Headers[entry.WithinLimitsHeader] = true
	}
	maps.Copy(p.Headers, r.headers)
	if p.Expiration == "0" {
		r.expired++
	}
	message := client.Verbatim(exchange, key, p)
	message.DropUnroutable = r.dropUnroutable
	return message, nil
}

// warning implements source.
func (r *records) warning() string {
	if r.expired == 0 {
		return ""
	}
	return ui.Plural(r.expired, "message") + ` had the expiration "0": a queue keeps such a message only if a consumer takes it at once`
}
