package command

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

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/client"
)

// Exit codes. They are documented in `mirrormq --help` and kept stable:
// scripts depend on them.
const (
	exitOK          = 0
	exitFailure     = 1   // anything that has no code of its own
	exitUsage       = 2   // wrong flags, arguments or configuration
	exitConnect     = 3   // no broker can be reached, or the connection broke
	exitNotFound    = 4   // no such queue, exchange, vhost or file
	exitUndelivered = 5   // messages were returned as unroutable, or nacked
	exitTimeout     = 6   // the time given by --timeout is over
	exitEmpty       = 7   // get: the queue holds no message
	exitRefused     = 8   // the broker refused: login, permission, lock, other properties
	exitDamaged     = 9   // serve, log verify: a log is damaged; restore: a backup
	exitInterrupted = 130 // ended by a signal before it was done
)

const exitCodesHelp = `Exit codes:
   0 done                       5 messages unroutable or nacked
   1 failed                     6 timed out
   2 wrong usage                7 the queue is empty (get)
   3 cannot connect             8 refused by the broker
   4 not found                  9 log or backup damaged
   130 interrupted`

// failure is an error with an exit code and an optional hint on what to do.
type failure struct {
	code int
	err  error
	hint string
}

// errSilent makes a command fail with only an exit code, without printing an error.
var errSilent = errors.New("")

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// fail makes a failure with a hint; hint may be empty.
func fail(code int, hint, format string, args ...any) error {
	return &failure{code, fmt.Errorf(format, args...), hint}
}

// silently returns a failure that prints nothing.
func silently(code int) error { return &failure{code, errSilent, ""} }

// usage returns the error for a wrong command line.
func usage(format string, args ...any) error {
	return &failure{exitUsage, fmt.Errorf(format, args...), ""}
}

// together joins errors, one per line. The first error determines the exit code and the hint.
func together(errs ...error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) < 2 {
		return errors.Join(errs...)
	}
	first := classify(errs[0])
	return &failure{first.code, errors.Join(errs...), first.hint}
}

// classify finds the exit code and hint for any error.
func classify(err error) *failure {
	var f *failure
	if errors.As(err, &f) {
		return f
	}
	var refused *amqp.Error
	if errors.As(err, &refused) {
		return classifyReply(refused, err)
	}
	var network net.Error
	var file *fs.PathError
	var unreachable *client.ConnectError
	switch {
	case errors.Is(err, client.ErrInvalid):
		return &failure{exitUsage, err, ""}
	case errors.As(err, &unreachable):
		return &failure{exitConnect, err, isItRunning}
	case errors.Is(err, context.Canceled):
		return &failure{exitInterrupted, errors.New("interrupted"), ""}
	case errors.Is(err, context.DeadlineExceeded):
		return &failure{exitTimeout, err, ""}
	case errors.As(err, &file): // A file error would also match net.Error below.
		return &failure{exitFailure, err, ""}
	case errors.As(err, &network), errors.Is(err, io.EOF):
		return &failure{exitConnect, fmt.Errorf("the connection broke: %w", err), ""}
	}
	return &failure{exitFailure, err, ""}
}

// notThere matches a broker's reply about a missing queue or exchange.
var notThere = regexp.MustCompile(`(?s)no (queue|exchange) '(.*)' in vhost`)

// whatIsThere returns the hint for a broker's not-found reply.
func whatIsThere(reason string) string {
	switch of := notThere.FindStringSubmatch(reason); {
	case of == nil:
		return ""
	case blanksAround(of[2]) != "":
		return blanksAround(of[2])
	case of[1] == "exchange":
		return "see mirrormq exchange list, or make it with the type that you need: mirrormq exchange declare " + shellWord(of[2]) + " --type topic"
	default:
		return "see mirrormq queue list, or make it: mirrormq queue declare " + shellWord(of[2])
	}
}

// refusals maps a broker's reasons for refusing a declaration to hints.
var refusals = []struct{ says, hint string }{
	{"inequivalent arg", "it exists with other properties: declare it with the same, or delete it first"},
	{"got longstr", "NAME=5 is a text; write NAME:=5 for a number"},
	{"unknown exchange type", "--type is direct, fanout, topic or headers"},
	{"unsupported queue type", "--type is classic or quorum"},
}

// classifyReply reads the reply code of an AMQP exception.
func classifyReply(reply *amqp.Error, err error) *failure {
	f := &failure{code: exitFailure, err: err}
	if reply.Server || reply.Code != 0 {
		f.err = errors.New(strings.TrimSpace(reply.Reason))
	}
	for _, known := range refusals {
		if strings.Contains(reply.Reason, known.says) {
			f.hint = known.hint
		}
	}
	switch reply.Code {
	case amqp.NotFound:
		f.code = exitNotFound
		f.hint = whatIsThere(reply.Reason)
	case amqp.AccessRefused, amqp.PreconditionFailed, amqp.NotAllowed:
		f.code = exitRefused
	case amqp.ResourceLocked:
		f.code = exitRefused
		f.hint = "the queue is exclusive to another connection; it goes away with that connection"
	case amqp.ConnectionForced:
		f.code = exitConnect
		f.hint = "the broker is shutting down, or an operator closed this connection; try again"
	case amqp.ChannelError, amqp.FrameError, amqp.InternalError:
		if errors.Is(err, amqp.ErrClosed) {
			f.code, f.err = exitConnect, errors.New("the connection is closed")
		}
	}
	return f
}

// isMissing reports whether err is a not-found error.
func isMissing(err error) bool {
	var f *failure
	return errors.As(err, &f) && f.code == exitNotFound
}

// ifMissing replaces a not-found error with one that has the given hint and text. It returns other
// errors unchanged.
func ifMissing(err error, hint, format string, args ...any) error {
	if isMissing(err) {
		return fail(exitNotFound, hint, format, args...)
	}
	return err
}
