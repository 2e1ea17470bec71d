// Package exit defines the program's exit codes, and errors that carry a code and a hint.
package exit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"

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
	// Guesses is set if Hint only guesses at the cause. Such a hint is dropped once the cause is known.
	Guesses bool
}

// ErrSilent makes a command fail with only an exit code, without printing an error.
var ErrSilent = errors.New("")

// ErrNacked is wrapped by the error of a command whose messages the broker has nacked.
var ErrNacked = errors.New("nacked")

func (f *Error) Error() string { return f.Err.Error() }
func (f *Error) Unwrap() error { return f.Err }

// Errorf returns an Error with the given exit code and hint. The hint may be empty.
func Errorf(code int, hint, format string, args ...any) error {
	return &Error{Code: code, Err: fmt.Errorf(format, args...), Hint: hint}
}

// Guessf is like Errorf, for a hint that only guesses at the cause.
func Guessf(code int, hint, format string, args ...any) error {
	return &Error{Code: code, Err: fmt.Errorf(format, args...), Hint: hint, Guesses: true}
}

// Silently returns an Error that prints nothing.
func Silently(code int) error { return &Error{Code: code, Err: ErrSilent} }

// Usagef returns the error for a wrong command line.
func Usagef(format string, args ...any) error {
	return &Error{Code: Usage, Err: fmt.Errorf(format, args...)}
}

// Join joins errors, one per line. The first error determines the exit code and the hint.
func Join(errs ...error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) < 2 {
		return errors.Join(errs...)
	}
	first := Classify(errs[0])
	return &Error{Code: first.Code, Err: errors.Join(errs...), Hint: first.Hint, Guesses: first.Guesses}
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
		return &Error{Code: Usage, Err: err}
	case errors.As(err, &unreachable):
		return &Error{Code: Connect, Err: err, Hint: ConnectHint}
	case errors.Is(err, context.Canceled):
		return &Error{Code: Interrupted, Err: errors.New("interrupted")}
	case errors.Is(err, context.DeadlineExceeded):
		return &Error{Code: Timeout, Err: err}
	case errors.As(err, &file): // A file error would also match net.Error below.
		return &Error{Code: Failure, Err: err}
	case errors.As(err, &network), errors.Is(err, io.EOF):
		return &Error{Code: Connect, Err: fmt.Errorf("the connection broke: %w", err)}
	}
	return &Error{Code: Failure, Err: err}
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
