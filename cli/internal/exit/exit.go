// Package exit defines the program's exit codes, and errors that carry a code and a hint.
package exit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"regexp"
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
)

// Exit codes. They are documented in `mirrormq --help` and kept stable:
// scripts depend on them.
const (
	OK          = 0
	Failure     = 1   // anything that has no code of its own
	Usage       = 2   // wrong flags, arguments or configuration
	Connect     = 3   // no broker can be reached, or the connection broke
	NotFound    = 4   // no such queue, exchange, vhost or file
	Undelivered = 5   // messages were returned as unroutable, or nacked
	Timeout     = 6   // --timeout has expired
	Empty       = 7   // get: the queue holds no message
	Refused     = 8   // the broker refused: login, permission, lock, conflicting properties
	Damaged     = 9   // a log (serve, log verify) or a backup (restore) is damaged
	Interrupted = 130 // a signal ended the command before it was done
)

// Help lists the exit codes for --help.
const Help = `Exit codes:
   0 done                       5 messages unroutable or nacked
   1 failed                     6 timed out
   2 wrong usage                7 the queue is empty (get)
   3 cannot connect             8 refused by the broker
   4 not found                  9 log or backup damaged
   130 interrupted`

// Error is an error with an exit code and an optional hint on what to do.
type Error struct {
	Code int
	Err  error
	Hint string
}

// ErrSilent makes a command fail with only an exit code, without printing an error.
var ErrSilent = errors.New("")

func (f *Error) Error() string { return f.Err.Error() }
func (f *Error) Unwrap() error { return f.Err }

// Errorf returns an Error with the given exit code and hint. The hint may be empty.
func Errorf(code int, hint, format string, args ...any) error {
	return &Error{code, fmt.Errorf(format, args...), hint}
}

// Silently returns an Error that prints nothing.
func Silently(code int) error { return &Error{code, ErrSilent, ""} }

// Usagef returns the error for a wrong command line.
func Usagef(format string, args ...any) error {
	return &Error{Usage, fmt.Errorf(format, args...), ""}
}

// Join joins errors, one per line. The first error determines the exit code and the hint.
func Join(errs ...error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) < 2 {
		return errors.Join(errs...)
	}
	first := Classify(errs[0])
	return &Error{first.Code, errors.Join(errs...), first.Hint}
}

// Classify finds the exit code and hint for any error.
func Classify(err error) *Error {
	if f, is := errors.AsType[*Error](err); is {
		return f
	}
	if refused, is := errors.AsType[*amqp091.Error](err); is {
		return classifyReply(refused, err)
	}
	var network net.Error
	var file *fs.PathError
	var unreachable *client.ConnectError
	switch {
	case errors.Is(err, client.ErrInvalid):
		return &Error{Usage, err, ""}
	case errors.As(err, &unreachable):
		return &Error{Connect, err, ConnectHint}
	case errors.Is(err, context.Canceled):
		return &Error{Interrupted, errors.New("interrupted"), ""}
	case errors.Is(err, context.DeadlineExceeded):
		return &Error{Timeout, err, ""}
	case errors.As(err, &file): // A file error would also match net.Error below.
		return &Error{Failure, err, ""}
	case errors.As(err, &network), errors.Is(err, io.EOF):
		return &Error{Connect, fmt.Errorf("the connection broke: %w", err), ""}
	}
	return &Error{Failure, err, ""}
}

// notFoundReply matches a broker's reply about a missing queue or exchange.
var notFoundReply = regexp.MustCompile(`(?s)no (queue|exchange) '(.*)' in vhost`)

// notFoundHint returns the hint for a broker's not-found reply.
func notFoundHint(reason string) string {
	switch of := notFoundReply.FindStringSubmatch(reason); {
	case of == nil:
		return ""
	case ui.BlanksAround(of[2]) != "":
		return ui.BlanksAround(of[2])
	case of[1] == "exchange":
		return "see mirrormq exchange list, or create it with the type that you need: mirrormq exchange declare " + ui.ShellWord(of[2]) + " --type topic"
	default:
		return "see mirrormq queue list, or create it: mirrormq queue declare " + ui.ShellWord(of[2])
	}
}

// deniedReply matches a broker's reply about a missing permission for a queue or an exchange.
var deniedReply = regexp.MustCompile(`(?s)access to (?:queue|exchange) .* in vhost '(.*)' refused for user '(.*)'`)

// PermitHint returns the hint for a user that lacks a permission in a vhost.
func PermitHint(user, vhost string) string {
	return "an administrator can grant it: mirrormq user permit " + ui.ShellWord(user) + " --vhost " + ui.ShellWord(vhost) + " (see its --help for narrower rights)"
}

// refusals gives a hint for each reason why a broker may refuse a request. The last match wins.
var refusals = []struct{ says, hint string }{
	{"inequivalent arg", "it exists with other properties: declare it with the same ones, or delete it first"},
	{"got longstr", "NAME=5 is a string; write NAME:=5 for a number"},
	{"unknown exchange type", "--type is direct, fanout, topic or headers"},
	{"unsupported queue type", "--type is classic, quorum or stream"},
	{"of queue type rabbit_classic_queue", "only quorum queues take this argument: add --type quorum"},
	{"basic.get not supported by stream", "read a stream with mirrormq consume --offset first"},
	{"queue.purge not supported by stream", "limit a stream with mirrormq policy set --max-age, or delete it"},
}

// classifyReply reads the reply code of an AMQP exception.
func classifyReply(reply *amqp091.Error, err error) *Error {
	f := &Error{Code: Failure, Err: err}
	if reply.Server || reply.Code != 0 {
		f.Err = errors.New(strings.TrimSpace(reply.Reason))
	}
	for _, known := range refusals {
		if strings.Contains(reply.Reason, known.says) {
			f.Hint = known.hint
		}
	}
	switch reply.Code {
	case amqp091.NotFound:
		f.Code = NotFound
		f.Hint = notFoundHint(reply.Reason)
	case amqp091.AccessRefused, amqp091.PreconditionFailed, amqp091.NotAllowed:
		f.Code = Refused
		if of := deniedReply.FindStringSubmatch(reply.Reason); of != nil {
			f.Hint = PermitHint(of[2], of[1])
		}
	case amqp091.ResourceLocked:
		f.Code = Refused
		f.Hint = "the queue is exclusive to another connection; it goes away with that connection"
	case amqp091.ConnectionForced:
		f.Code = Connect
		f.Hint = "the broker is shutting down, or an operator closed this connection; try again"
	case amqp091.ChannelError, amqp091.FrameError, amqp091.InternalError:
		if errors.Is(err, amqp091.ErrClosed) {
			f.Code, f.Err = Connect, errors.New("the connection is closed")
		}
	}
	return f
}

// HasCode reports whether err is an Error with one of the given exit codes.
func HasCode(err error, codes ...int) bool {
	f, is := errors.AsType[*Error](err)
	return is && slices.Contains(codes, f.Code)
}

// IsNotFound reports whether err is a not-found error.
func IsNotFound(err error) bool { return HasCode(err, NotFound) }

// IfNotFound replaces a not-found error with one that has the given hint and text. It returns other
// errors unchanged.
func IfNotFound(err error, hint, format string, args ...any) error {
	if IsNotFound(err) {
		return Errorf(NotFound, hint, format, args...)
	}
	return err
}

// ConnectHint is the hint for a broker that can't be reached over AMQP.
const ConnectHint = "is the broker running? start one with: mirrormq serve; or name another with --url"
