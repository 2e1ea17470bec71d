package amqpcommands

import (
	"maps"
	"strconv"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// messagesFlags returns the flags that choose the output format.
func messagesFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, Value: "body",
			Usage: "`FORMAT`: body (one per line; control characters are escaped on a terminal), raw (bodies and nothing else), json (one object per line), offsets (as body, behind a stream's offset and a tab)",
		},
		&cli.BoolFlag{Name: "json", Usage: "same as --output json"},
	}
}

// messageFormat turns messages into the bytes of the output.
type messageFormat struct {
	name   string // the value of --output
	escape bool   // escape control characters
}

func newMessageFormat(c *cli.Context) (messageFormat, error) {
	f := messageFormat{name: cmdline.Keyword(c, "output"), escape: ui.ForTerminal(c.App.Writer)}
	if c.Bool("json") {
		if c.IsSet("output") && f.name != "json" {
			return f, exit.Usagef("--json and --output %s: choose one", f.name)
		}
		f.name = "json"
	}
	if f.name == "offsets" && !readsStream(c) {
		return f, exit.Usagef("--output offsets needs consume --offset")
	}
	return f, cmdline.OneOf("output", f.name, "body", "raw", "json", "offsets")
}

// append appends a message, with its line ending if the format has one.
// REQUIRES: for the format "offsets", the message has an offset.
func (f messageFormat) append(dst []byte, m *amqpjson.Message) []byte {
	if f.name == "raw" {
		return append(dst, m.Body...)
	}
	if f.name == "offsets" {
		dst = append(strconv.AppendInt(dst, *m.Offset, 10), '\t')
	}
	start := len(dst)
	if f.name == "json" {
		dst = m.AppendJSON(dst)
	} else {
		dst = append(dst, m.Body...)
	}
	if f.escape {
		dst = append(dst[:start], ui.Visible(string(dst[start:]))...)
	}
	return append(dst, '\n')
}

// messageOf returns a message that the SDK has received, for printing.
func messageOf(m *client.Message, redelivered bool) amqpjson.Message {
	d := m.AsReceived()
	d.Redelivered = redelivered
	return delivered(&d)
}

// delivered returns the message of a delivery, with the properties that the broker has put into entry.HiddenHeader.
func delivered(d *amqp091.Delivery) amqpjson.Message {
	m := amqpjson.FromDelivery(d)
	if hidden, has := d.Headers[entry.HiddenHeader].([]byte); has && m.AddHidden(hidden) {
		m.Properties.Headers = maps.Clone(m.Properties.Headers)
		delete(m.Properties.Headers, entry.HiddenHeader)
	}
	return m
}
