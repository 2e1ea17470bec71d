package amqpcommands

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// settleMode says when a command removes a message from its queue.
type settleMode int

const (
	whenSafe    settleMode = iota // once it is safe in the output
	whenWritten                   // --no-ack
	never                         // --requeue
)

// settleFlags returns the flags that choose the settleMode.
func settleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "ack", Usage: "remove a message once its file is synced, or the pipe's reader has read it (the default)"},
		&cli.BoolFlag{Name: "requeue", Usage: "hold the messages until the end, and then give them back as redelivered; to only look, use mirrormq peek"},
		&cli.BoolFlag{Name: "no-ack", Usage: "remove a message once it is written; faster, but a reader that quits or a power failure loses messages"},
	}
}

func settleModeOf(c *cli.Context) (settleMode, error) {
	requeue, noAck := c.Bool("requeue"), c.Bool("no-ack")
	switch {
	case (requeue && noAck) || (c.Bool("ack") && (requeue || noAck)):
		return 0, exit.Usagef("choose one of --ack, --requeue and --no-ack")
	case requeue:
		return never, nil
	case noAck:
		return whenWritten, nil
	case cmdline.IsTyped(c, "ack") && !c.Bool("ack"):
		return 0, exit.Usagef("--ack=false: to keep the messages, use --requeue")
	}
	return whenSafe, nil
}

// requeueHelp describes --requeue for both commands.
const requeueHelp = `To only look at messages, use mirrormq peek QUEUE. --requeue takes them: other
consumers miss them until the command ends, and then get them as redelivered.
RabbitMQ, and MirrorMQ before 0.8.0, may also count that towards a delivery limit,
or begin a retry's pause.`

// requeueNote ends the summary of --requeue.
const requeueNote = "they come again as redelivered (to only look, use mirrormq peek)"

// sink is where a command leaves messages: standard output, or the command of --exec.
type sink interface {
	// put passes a message on, and calls safe as handover.Output.Put does.
	put(ctx context.Context, m *amqpjson.Message, safe func()) error
	// Flush waits until all messages are safe.
	Flush() error
	Close()
}

// printer is the sink for standard output.
type printer struct {
	handover.Output
	format messageFormat
	text   []byte // reused
}

// newPrinter calls failed if the output fails between two messages.
func newPrinter(c *cli.Context, format messageFormat, mode settleMode, failed func(error)) *printer {
	if mode != whenSafe {
		return &printer{Output: handover.Unchecked(c.App.Writer), format: format}
	}
	return &printer{Output: handover.Open(c.App.Writer, failed), format: format}
}

func (p *printer) put(ctx context.Context, m *amqpjson.Message, safe func()) error {
	p.text = p.format.append(p.text[:0], m)
	return p.Put(ctx, p.text, safe)
}

// wantsProgress reports whether a command that prints messages may draw a progress line.
func wantsProgress(c *cli.Context) bool {
	return !c.Bool("quiet") && ui.IsTerminal(c.App.ErrWriter) && !handover.MayReachTerminal(c.App.Writer)
}

// readerGrace is how long a pipe's reader may take for its last message after the command is interrupted.
const readerGrace = time.Second

// withGrace returns a context that ends some time after ctx. It lets the message in hand arrive whole.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return later, func() {
		stop()
		cancel()
	}
}

// readerQuit returns the result of a command whose reader has quit. That is an ordinary end, unless it may have lost
// messages.
func readerQuit(mode settleMode) error {
	if mode != whenWritten {
		return nil
	}
	return exit.Errorf(exit.Failure, "leave out --no-ack, and unread messages stay in the queue",
		"%w; the messages that it had not read from the pipe are lost", handover.ErrReaderQuit)
}
