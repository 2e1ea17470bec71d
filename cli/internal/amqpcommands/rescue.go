package amqpcommands

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// lastReadTime is how long a failed command waits for a read of its input that has already begun.
const lastReadTime = 100 * time.Millisecond

// textInput is the text from which "publish" takes its messages. A pipe can't be read again, and its writer, such as
// "consume", has given up all that was read. So for a pipe, textInput keeps each byte until its message is confirmed,
// and a command that fails saves the rest.
type textInput struct {
	text         io.Reader // decodes the source
	isPipe       bool
	mayBeEncoded bool // set until the first read has chosen the decoder
	source       rawInput
	turn         chan struct{} // has an element while text is being read

	mu struct {
		sync.Mutex
		kept      []byte
		dropped   int64     // the number of bytes before kept
		published numberSet // the numbers of the bytes whose messages are confirmed, from 1
	}
}

// newBodyInput returns an input that is read as it is.
func newBodyInput(source io.Reader) *textInput {
	in := &textInput{isPipe: handover.IsPipe(source), turn: make(chan struct{}, 1)}
	in.source.from = source
	in.text = &in.source
	return in
}

// newTextInput returns an input that is decoded by its byte-order mark, unless "consume" writes it.
func newTextInput(source io.Reader) *textInput {
	in := newBodyInput(source)
	in.mayBeEncoded = true
	return in
}

// rawInput is a reader that can be made to end early, and that notices if "consume" writes to it.
type rawInput struct {
	from         io.Reader
	stopped      atomic.Bool // nothing more is read
	isHandedOver atomic.Bool // some of the input has left a queue
}

// errStopped ends the input of a command that has failed. Unlike io.EOF, it doesn't pass for the input's true end.
var errStopped = errors.New("the command reads no more input")

// awaitHandover waits for input, and reports whether "consume" has written any so far.
func (r *rawInput) awaitHandover() bool {
	if !r.stopped.Load() && !r.isHandedOver.Load() {
		r.isHandedOver.Store(handover.AwaitHandover(r.from))
	}
	return r.isHandedOver.Load()
}

func (r *rawInput) Read(b []byte) (int, error) {
	r.awaitHandover()
	if r.stopped.Load() { // The wait may have been long.
		return 0, errStopped
	}
	return r.from.Read(b)
}

func (in *textInput) Read(b []byte) (int, error) {
	in.turn <- struct{}{}
	defer func() { <-in.turn }()
	if in.mayBeEncoded && !in.source.awaitHandover() {
		in.text = savedtext.NewReader(in.text)
	}
	in.mayBeEncoded = false
	n, err := in.text.Read(b)
	if in.isPipe {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.mu.kept = append(in.mu.kept, b[:n]...)
	}
	return n, err
}

// forget drops the bytes of a message that is published or skipped. A nil textInput has none.
func (in *textInput) forget(message span) {
	if !in.isOneOff() {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.published.add(message)
	if head := in.mu.published[0]; head.first == 1 {
		in.mu.kept = in.mu.kept[head.last-in.mu.dropped:]
		in.mu.dropped = head.last
	}
}

// isOneOff reports whether the input can't be read again.
func (in *textInput) isOneOff() bool { return in != nil && in.isPipe }

// isHandedOver reports whether "consume" writes the input. A nil textInput has none.
func (in *textInput) isHandedOver() bool { return in != nil && in.source.isHandedOver.Load() }

// unpublished stops the reading, and returns all text that was read and not forgotten.
func (in *textInput) unpublished() (text []byte) {
	in.source.stopped.Store(true)
	drained := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, in) // The decoder may hold text. The error is errStopped, or has ended the command.
		close(drained)
	}()
	select {
	case <-drained:
	case <-time.After(lastReadTime): // A read waits for the pipe, so the decoder holds nothing.
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	next := in.mu.dropped
	for _, gap := range in.mu.published {
		if gap.first > next {
			text = append(text, in.mu.kept[next-in.mu.dropped:gap.first-1-in.mu.dropped]...)
			next = gap.last
		}
	}
	return append(text, in.mu.kept[next-in.mu.dropped:]...)
}

// guard protects what the command has taken from its pipe and not published. The caller must call the result with the
// command's error.
//
// After a signal the command still waits for confirms, and a second signal ends it at once. So the input is saved at
// the first signal, and again at the end. Until it is saved, further signals are ignored: timeout(1) sends two. A closed
// terminal counts as such a signal.
func (in *textInput) guard(c *cli.Context) (end func(failure error)) {
	if !in.isOneOff() {
		return func(error) {}
	}
	stopListening := func() {}
	if !signal.Ignored(syscall.SIGHUP) {
		c.Context, stopListening = signal.NotifyContext(c.Context, syscall.SIGHUP)
	}
	stopIgnoring := ignoreSignals()
	early := make(chan string, 1)
	cancelEarly := context.AfterFunc(c.Context, func() {
		defer stopIgnoring()
		early <- in.rescue(c, "")
	})
	return func(failure error) {
		defer stopListening()
		defer stopIgnoring()
		defer ignoreSignals()() // A signal during the second save would leave two files.
		if !cancelEarly() {
			in.rescue(c, <-early)
		} else if failure != nil {
			in.rescue(c, "")
		}
	}
}

// ignoreSignals keeps SIGINT and SIGTERM from ending the program, until stop is called.
func ignoreSignals() (stop func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, os.Interrupt, syscall.SIGTERM)
	return func() { signal.Stop(ignored) }
}

// rescue saves the unpublished input, and tells the user where. It replaces the file of an earlier call, unless
// "earlier" is "". It returns the file's path, or "".
func (in *textInput) rescue(c *cli.Context, earlier string) (path string) {
	text := in.unpublished()
	if len(bytes.TrimSpace(text)) == 0 {
		if earlier != "" && os.Remove(earlier) == nil {
			ui.Say(c, "all of that input is confirmed now, so the file is deleted")
		}
		return ""
	}
	path, err := saveTemporary(text)
	switch {
	case err != nil:
		ui.Say(c, "the unpublished input can't be saved, so it follows here: %v\n%s", err, text)
		return ""
	case earlier != "" && os.Rename(path, earlier) == nil:
		return earlier
	case bytes.HasSuffix(text, []byte("\n")):
		ui.Say(c, "the input that was read from the pipe but not confirmed is saved in %s", path)
	default:
		ui.Say(c, "the input that was read from the pipe but not confirmed is saved in %s; its last message may be cut off, "+
			"and a filter in the pipe may have held more", path)
	}
	return path
}

// saveTemporary writes a new file that only its owner can read, and syncs it.
func saveTemporary(text []byte) (path string, _ error) {
	f, err := os.CreateTemp("", "mirrormq-unpublished-")
	if err != nil {
		return "", err
	}
	_, err = f.Write(text)
	return f.Name(), errors.Join(err, f.Sync(), f.Close())
}
