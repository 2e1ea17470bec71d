package amqpcommands

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// messageView is a printed message, as a script sees it.
type messageView struct {
	Exchange    string         `json:"exchange"`
	RoutingKey  string         `json:"routing_key"`
	Redelivered bool           `json:"redelivered"`
	Remaining   *uint32        `json:"message_count"`
	Offset      *int64         `json:"offset"`
	Properties  map[string]any `json:"properties"`
	Bytes       int            `json:"payload_bytes"`
	Payload     string         `json:"payload"`
	Encoding    string         `json:"payload_encoding"`
}

func printed(t *testing.T, format string, deliveries ...amqp091.Delivery) string {
	t.Helper()
	var out []byte
	for i := range deliveries {
		m := amqpjson.FromDelivery(&deliveries[i])
		out = messageFormat{name: format}.append(out, &m)
	}
	return string(out)
}

func TestOutputFormats(t *testing.T) {
	a, b := amqp091.Delivery{Body: []byte("a")}, amqp091.Delivery{Body: []byte("b\x00")}
	if got := printed(t, "body", a, b); got != "a\nb\x00\n" {
		t.Errorf("format body printed %q, want one body per line", got)
	}
	if got := printed(t, "raw", a, b); got != "ab\x00" {
		t.Errorf("format raw printed %q, want the bodies without separators", got)
	}
	full := amqp091.Delivery{
		Exchange: "e", RoutingKey: "k", Redelivered: true, Body: []byte("é"), DeliveryMode: 2, Priority: 3, ContentType: "text/plain",
		Timestamp: time.Unix(7, 0), Headers: amqp091.Table{"n": int32(1), "t": amqp091.Table{"x": "y"}},
	}
	want := `{"exchange":"e","routing_key":"k","redelivered":true,"properties":{"content_type":"text/plain","delivery_mode":2,` +
		`"priority":3,"timestamp":7,"headers":{"n":1,"t":{"x":"y"}}},"payload_bytes":2,"payload":"é","payload_encoding":"string",` +
		`"property_types":{"headers":{"n":"int32"}}}` + "\n"
	if got := printed(t, "json", full); got != want {
		t.Errorf("json: got  %s\nwant %s", got, want)
	}
	var v messageView
	if err := json.Unmarshal([]byte(printed(t, "json", amqp091.Delivery{Body: []byte{0xff, 0}})), &v); err != nil {
		t.Fatal(err)
	}
	if v.Payload != "/wA=" || v.Encoding != "base64" || v.Bytes != 2 {
		t.Errorf("a binary body is printed as %+v, want 2 bytes in base64", v)
	}
	odd := amqp091.Delivery{Headers: amqp091.Table{"nan": math.NaN()}}
	if err := json.Unmarshal([]byte(printed(t, "json", odd)), &v); err != nil {
		t.Errorf("want valid JSON even for a header that JSON can't represent: %v", err)
	}
}

func TestMessagesAreEscapedOnTerminalsOnly(t *testing.T) {
	const body = "\x1b[2J\u009b"
	for _, test := range []struct{ format, terminal, pipe string }{
		{"raw", body, body},
		{"body", `\u001b[2J\u009b` + "\n", body + "\n"},
	} {
		terminal, pipe := &ui.Frame{}, &bytes.Buffer{}
		for _, w := range []interface {
			Write([]byte) (int, error)
			String() string
		}{terminal, pipe} {
			app := &cli.App{
				Writer: w, Flags: messagesFlags(),
				Action: func(c *cli.Context) error {
					format, err := newMessageFormat(c)
					if err != nil {
						return err
					}
					_, err = w.Write(format.append(nil, &amqpjson.Message{Body: []byte(body)}))
					return err
				},
			}
			if err := app.RunContext(context.Background(), []string{"test", "--output", test.format}); err != nil {
				t.Fatal(err)
			}
		}
		if terminal.String() != test.terminal || pipe.String() != test.pipe {
			t.Errorf("format %s printed %q on a terminal and %q into a pipe; want %q and %q", test.format, terminal.String(), pipe.String(), test.terminal, test.pipe)
		}
	}
}
