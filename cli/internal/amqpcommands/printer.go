package amqpcommands

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf8"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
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

// printer writes messages to standard output.
type printer struct {
	format string
	escape bool // escape control characters
	out    *bufio.Writer
	offset *int64 // of the next message; nil unless it comes from a stream
}

func newPrinter(c *cli.Context) (*printer, error) {
	p := &printer{format: cmdline.Keyword(c, "output"), escape: ui.ForTerminal(c.App.Writer), out: bufio.NewWriterSize(c.App.Writer, 64<<10)}
	if c.Bool("json") {
		if c.IsSet("output") && p.format != "json" {
			return nil, exit.Usagef("--json and --output %s: choose one", p.format)
		}
		p.format = "json"
	}
	if p.format == "offsets" && !readsStream(c) {
		return nil, exit.Usagef("--output offsets needs consume --offset")
	}
	return p, cmdline.OneOf("output", p.format, "body", "raw", "json", "offsets")
}

// messageView is a message as JSON, with the field names of RabbitMQ's
// management API.
type messageView struct {
	Exchange    string         `json:"exchange"`
	RoutingKey  string         `json:"routing_key"`
	Redelivered bool           `json:"redelivered"`
	Remaining   *uint32        `json:"message_count,omitempty"` // only for the command "get"
	Offset      *int64         `json:"offset,omitempty"`        // only for a stream
	Properties  map[string]any `json:"properties"`
	Bytes       int            `json:"payload_bytes"`
	Payload     string         `json:"payload"`
	Encoding    string         `json:"payload_encoding"` // string or base64
}

// print writes one message to the buffer. Call flush to write the buffer out.
func (p *printer) print(d *amqp091.Delivery, remaining *uint32) error {
	switch p.format {
	case "raw":
		_, err := p.out.Write(d.Body)
		return err
	case "offsets":
		_, _ = fmt.Fprintf(p.out, "%d\t", *p.offset) // The next write returns the same error.
		fallthrough
	case "body":
		if err := p.write(d.Body); err != nil {
			return err
		}
		return p.out.WriteByte('\n')
	}
	v := messageView{
		Exchange: d.Exchange, RoutingKey: d.RoutingKey, Redelivered: d.Redelivered, Remaining: remaining, Offset: p.offset,
		Properties: properties(d), Bytes: len(d.Body), Payload: string(d.Body), Encoding: "string",
	}
	if !utf8.Valid(d.Body) {
		v.Payload, v.Encoding = base64.StdEncoding.EncodeToString(d.Body), "base64"
	}
	b, err := json.Marshal(v)
	if err != nil { // JSON can't represent a NaN in a header.
		v.Properties = map[string]any{"unprintable": fmt.Sprint(d.Headers)}
		if b, err = json.Marshal(v); err != nil {
			return err
		}
	}
	return p.write(append(b, '\n'))
}

func (p *printer) write(text []byte) error {
	if p.escape {
		text = []byte(ui.Visible(string(text)))
	}
	_, err := p.out.Write(text)
	return err
}

// delivery prints a client.Delivery, the SDK's type for a received message, to the buffer.
func (p *printer) delivery(d *client.Delivery) error {
	view := amqp091.Delivery{
		Exchange: d.Exchange, RoutingKey: d.RoutingKey, Redelivered: d.Redelivered, Body: d.Body, Headers: d.Headers,
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, CorrelationId: d.CorrelationID, ReplyTo: d.ReplyTo,
		MessageId: d.MessageID, Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserID, AppId: d.AppID,
		DeliveryMode: amqp091.Persistent, Priority: d.Priority,
	}
	if d.Transient {
		view.DeliveryMode = amqp091.Transient
	}
	if d.TTL > 0 {
		view.Expiration = strconv.FormatInt(d.TTL.Milliseconds(), 10)
	}
	return p.print(&view, nil)
}

func (p *printer) flush() error { return p.out.Flush() }

// properties returns the message's non-empty properties.
func properties(d *amqp091.Delivery) map[string]any {
	m := map[string]any{}
	for name, value := range map[string]string{
		"content_type": d.ContentType, "content_encoding": d.ContentEncoding, "correlation_id": d.CorrelationId,
		"reply_to": d.ReplyTo, "expiration": d.Expiration, "message_id": d.MessageId, "type": d.Type,
		"user_id": d.UserId, "app_id": d.AppId,
	} {
		if value != "" {
			m[name] = value
		}
	}
	if d.DeliveryMode != 0 {
		m["delivery_mode"] = d.DeliveryMode
	}
	if d.Priority != 0 {
		m["priority"] = d.Priority
	}
	if !d.Timestamp.IsZero() {
		m["timestamp"] = d.Timestamp.Unix()
	}
	if len(d.Headers) > 0 {
		m["headers"] = d.Headers
	}
	return m
}
