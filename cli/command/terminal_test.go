package command

import (
	"bytes"
	"context"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"
)

func TestATerminalObeysNoMessage(t *testing.T) {
	for text, want := range map[string]string{
		"plain, ünïcode 👩‍🚀\ttabs\r\nlines\n": "plain, ünïcode 👩‍🚀\ttabs\r\nlines\n",
		"\x1b]0;title\a":          `\u001b]0;title\u0007`,
		"over\rwritten":           `over\u000dwritten`,
		"\u009b2J and \x9b2J":     `\u009b2J and \x9b2J`,
		"del\x7f, \u202eturned":   `del\u007f, \u202eturned`,
		"a replacement \ufffd is": "a replacement \ufffd is",
	} {
		if got := visible(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	if got, want := visibleCell("two\nlines\tand a tab"), `two\nlines\tand a tab`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestMessagesAreEscapedOnTerminalsOnly(t *testing.T) {
	const body = "\x1b[2J\u009b"
	for _, test := range []struct{ format, terminal, pipe string }{
		{"raw", body, body},
		{"body", `\u001b[2J\u009b` + "\n", body + "\n"},
	} {
		terminal, pipe := &frame{}, &bytes.Buffer{}
		for _, w := range []interface {
			Write([]byte) (int, error)
			String() string
		}{terminal, pipe} {
			app := &cli.App{
				Writer: w, Flags: messagesFlags(),
				Action: func(c *cli.Context) error {
					p, err := newPrinter(c)
					if err != nil {
						return err
					}
					if err := p.print(&amqp.Delivery{Body: []byte(body)}, nil); err != nil {
						return err
					}
					return p.flush()
				},
			}
			if err := app.RunContext(context.Background(), []string{"test", "--output", test.format}); err != nil {
				t.Fatal(err)
			}
		}
		if terminal.String() != test.terminal || pipe.String() != test.pipe {
			t.Errorf("%s: %q on a terminal, %q into a pipe; want %q and %q", test.format, terminal.String(), pipe.String(), test.terminal, test.pipe)
		}
	}
}
