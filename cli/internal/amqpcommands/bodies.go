package amqpcommands

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// maxBody is the maximum size of a line or file that is published as one message. It equals the
// highest limit that a broker can be configured with.
const maxBody = 512 << 20

// bodies yields messages that differ only in their bodies: one repeated body, generated bodies, or input lines.
type bodies struct {
	template client.Message
	// capabilities asks the broker. It is nil once bodies.keepLimits has run, and with --keep-limits=false.
	capabilities func() (amqp091.Table, error)
	isMove       bool // --keep-limits

	left  int64 // maximum number of remaining bodies
	body  []byte
	size  int // size of generated bodies; 0 if none are generated
	count int64
	lines <-chan line // nil unless the bodies are lines of input
	input *textInput  // nil unless they come from standard input
	at    place       // of the last line
	typed bool        // true if the input is a terminal
	stop  context.CancelFunc
	// suspicion describes a suspicious body that was published anyway.
	suspicion string
}

type line struct {
	text []byte
	end  int64 // the number of bytes up to the next line
	err  error
}

// newBodies reads the flags and arguments that say what to publish. total is the number of
// messages, or 0 if that number depends on the input.
func newBodies(c *cli.Context, args []string) (b *bodies, total int64, err error) {
	count := int64(c.Int("count"))
	sources := len(args)
	for _, flag := range []string{"file", "size"} {
		if c.IsSet(flag) {
			sources++
		}
	}
	if sources > 1 {
		return nil, 0, exit.Usagef("give one body: an argument, --file or --size (put a text of several words in quotes)")
	}
	b = &bodies{left: max(count, 1), stop: func() {}, isMove: c.Bool("keep-limits")}
	if !mayPushOut(c) {
		b.capabilities = func() (amqp091.Table, error) { return capabilitiesOf(c) }
	}
	switch {
	case len(args) == 1:
		b.body = []byte(args[0])
	case c.IsSet("size"):
		size, err := bytesize.Parse(c.String("size"))
		if err != nil || size > maxBody {
			return nil, 0, exit.Usagef("--size: %q is not a size of at most 512MiB", c.String("size"))
		}
		b.size = int(size)
		b.body = fillerText(b.size)
	case c.IsSet("file"):
		if c.String("file") == "-" {
			b.input = newBodyInput(c.App.Reader)
		}
		if b.body, err = readFile(c, b.input); err != nil {
			return nil, 0, err
		}
		b.at.bytes = span{1, int64(len(b.body))}
		switch {
		case len(b.body) == 0:
			b.suspicion = "--file " + c.String("file") + " is empty, and so is the message that was published"
		case savedtext.Marked(b.body):
			b.suspicion = "--file: the body begins with a byte-order mark, which was published too: save the file as UTF-8 without one"
		}
	default:
		b.typed = ui.IsTerminal(c.App.Reader)
		if b.typed {
			_, _ = fmt.Fprintln(c.App.ErrWriter, "each line is a message; Ctrl-D ends the input")
		}
		b.left = math.MaxInt64
		if count > 0 {
			b.left = count
		}
		b.readLines(c.App.Reader)
		return b, 0, nil
	}
	return b, b.left, nil
}

// next implements source.
func (b *bodies) next(ctx context.Context) (m outgoing, err error) {
	body, err := b.nextBody(ctx)
	if err == nil && b.capabilities != nil && (b.isMove || b.input.isHandedOver()) {
		err = b.keepLimits()
	}
	m.message = b.template
	m.message.Body, m.message.Timestamp, m.at = body, time.Now(), b.at
	return m, err
}

// keepLimits makes a full queue refuse the further messages. They are only moved, so they must push no others out.
func (b *bodies) keepLimits() error {
	capabilities, err := b.capabilities()
	b.capabilities = nil
	if capabilities[entry.WithinLimitsCapability] == true {
		headers := client.Headers{entry.WithinLimitsHeader: true}
		maps.Copy(headers, b.template.Headers)
		b.template.Headers = headers
	}
	return err
}

// warning implements source.
func (b *bodies) warning() string { return b.suspicion }

// nextBody returns the next body, or io.EOF after the last. The caller may keep the slice.
func (b *bodies) nextBody(ctx context.Context) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	if b.left == 0 {
		return nil, io.EOF
	}
	b.left--
	b.count++
	if b.lines != nil {
		select {
		case l := <-b.lines:
			if b.suspicion == "" && l.err == nil {
				b.suspicion = warningFor(l.text, b.count)
			}
			b.at.bytes = span{b.at.bytes.last + 1, l.end}
			return l.text, l.err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if b.size >= numberWidth {
		// Each generated body begins with its number, which makes it unique.
		numbered := append([]byte(nil), b.body...)
		copy(numbered, fmt.Sprintf("%0*d", numberWidth-1, b.count))
		return numbered, nil
	}
	return b.body, nil
}

func (b *bodies) close() { b.stop() }

// warningFor returns a warning about a suspicious line, or "".
func warningFor(text []byte, number int64) string {
	switch {
	case savedtext.Check(text) != nil:
		return fmt.Sprintf("message %d is not UTF-8 text, and was published as it is: if it is meant to be text, save the file as UTF-8", number)
	case bytes.HasPrefix(text, []byte(`{"exchange":`)) && bytes.Contains(text, []byte(`"payload_encoding":`)):
		return fmt.Sprintf("message %d looks like the output of consume --json, and became a body as it is: to publish the message in it, add --input json", number)
	case bytes.IndexByte(text, '\r') >= 0:
		return fmt.Sprintf("message %d has carriage returns in it: if they are line endings, save the file with Unix or Windows line endings", number)
	}
	return ""
}

// maxHeldBlanks is the maximum number of blank lines that readLines holds back while it waits to
// see whether a non-blank line follows.
const maxHeldBlanks = 100

// readLines reads lines in a goroutine of its own, so that an interrupted
// command need not wait for the next line. A read of standard input can't be
// interrupted, so the goroutine may keep running after bodies.close, until the next line arrives.
//
// Trailing blank lines, which editors often leave, are not published unless the input is a
// terminal. The lines of "consume" are bodies, so they stay exactly as they are.
func (b *bodies) readLines(r io.Reader) {
	ctx, stop := context.WithCancel(context.Background())
	lines := make(chan line)
	b.lines, b.stop, b.input = lines, stop, newTextInput(r)
	left := b.left // A read beyond the last line that is wanted would take a message from a pipe.
	hand := func(l line) bool {
		select {
		case lines <- l:
			left--
			return left > 0
		case <-ctx.Done():
			return false
		}
	}
	go func() {
		var consumed int64
		s := bufio.NewScanner(b.input)
		s.Split(func(data []byte, atEOF bool) (int, []byte, error) {
			advance, text, err := bufio.ScanLines(data, atEOF)
			if b.input.isHandedOver() && advance > 0 { // A carriage return is a part of the body.
				text = bytes.TrimSuffix(data[:advance], []byte("\n"))
			}
			consumed += int64(advance)
			return advance, text, err
		})
		s.Buffer(make([]byte, 64<<10), maxBody)
		var blanks []line
		for first := true; s.Scan(); first = false {
			l := line{text: bytes.Clone(s.Bytes()), end: consumed}
			isExact := b.input.isHandedOver()
			if !isExact {
				l.text = bytes.TrimPrefix(l.text, savedtext.Mark)
			}
			if !b.typed && !isExact && !first && len(blanks) < maxHeldBlanks && len(bytes.TrimSpace(l.text)) == 0 {
				blanks = append(blanks, l)
				continue
			}
			for _, l := range append(blanks, l) {
				if !hand(l) {
					return
				}
			}
			blanks = blanks[:0]
		}
		err := s.Err()
		if err == nil {
			err = io.EOF
		}
		hand(line{err: err})
	}()
}

// readFile returns the contents of the file that --file names. The name - stands for input.
func readFile(c *cli.Context, input io.Reader) ([]byte, error) {
	path := c.String("file")
	return files.Await(c.Context, func() ([]byte, error) {
		r := input
		if path != "-" {
			if files.IsDirectory(path) {
				return nil, exit.Errorf(exit.Usage, `each file is a message of its own: for f in `+ui.ShellWord(strings.TrimSuffix(path, "/"))+`/*; do mirrormq publish QUEUE --file "$f"; done`,
					"--file %s is a directory", path)
			}
			f, err := files.OpenNamed("--file", path)
			if err != nil {
				return nil, err
			}
			defer func() { _ = f.Close() }()
			r = f
		} else if ui.IsTerminal(c.App.Reader) {
			ui.Say(c, "type the message; Ctrl-D on a line of its own ends it")
		}
		body, err := io.ReadAll(io.LimitReader(r, maxBody+1))
		if err != nil {
			return nil, exit.Errorf(exit.Failure, "", "--file %s: %w", path, err)
		}
		if len(body) > maxBody {
			return nil, exit.Usagef("--file %s: longer than 512MiB", path)
		}
		return body, nil
	})
}

// numberWidth is the width of the number that starts a generated body, including the space after
// it.
const numberWidth = 11

func fillerText(size int) []byte {
	const text = " the quick brown fox jumps over the lazy dog"
	return []byte(strings.Repeat(text, size/len(text)+1)[:size])
}
