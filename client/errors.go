package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

var (
	// ErrClosed is returned by calls on a client or a producer that was closed.
	ErrClosed = errors.New("client: closed")
	// ErrNacked is returned when the broker has nacked a message three times, each time within a
	// second after the message was sent. This means that the queue is full (x-overflow
	// reject-publish). On MirrorMQ, the message is then not in the queue.
	//
	// Any other nack may mean that the broker could not reach the queue's copies in time, so the
	// message may be in its queue. The producer keeps retrying the message with the same sequence
	// number. If the producer has to give up, the error wraps both ErrUnconfirmed and ErrNacked.
	//
	// A producer with the option NotIdempotent never retries after a nack. If such a producer returns
	// ErrNacked, the message may or may not be in the queue.
	ErrNacked = errors.New("client: nacked by the broker")
	// ErrInvalid is wrapped by errors for input that can't be sent: a name or a property is too long,
	// or a header has a type that AMQP does not support.
	ErrInvalid = errors.New("client: this can't be sent")
	// ErrTimeout is returned for a message that was not confirmed within [ProducerConfig].Timeout.
	// That time includes the wait for room in the producer's window of unconfirmed messages. The
	// returned error wraps ErrTimeout together with ErrNotSent or ErrUnconfirmed.
	ErrTimeout = errors.New("client: not confirmed in time")
	// ErrNotSent means that the context ended or the timeout expired before the message was sent. The
	// message is in no queue.
	ErrNotSent = errors.New("client: not sent")
	// ErrUnconfirmed means that the message was sent, but the context ended or the timeout expired
	// before the confirm. The message may or may not be in its queue.
	ErrUnconfirmed = errors.New("client: sent, but not confirmed")
	// ErrNoReply is returned by Call when the request was sent, but time ran out or the reply can't
	// arrive any more. The request may have been handled, or may still be handled.
	ErrNoReply = errors.New("client: no reply")
	// ErrStale is returned when a delivery is settled after its connection is gone. The broker
	// delivers the message again. AckAndWait and PublishAndAck also return it after a consumer timeout.
	ErrStale = errors.New("client: the delivery's connection is gone")
	// ErrSettled is returned when a delivery is settled a second time.
	ErrSettled = errors.New("client: the delivery is already settled")
	// ErrAbandoned is returned by Consume when a handler did not return within [ConsumerConfig].Drain
	// after the consumer stopped. The handler's message is requeued.
	ErrAbandoned = errors.New("client: handler outlived its consumer")
)

// BrokerError is a broker's error reply, with its AMQP code and text, such as 404 NOT_FOUND. Use
// errors.As to find a *BrokerError in this package's errors, and [KindOf] to learn its cause.
type BrokerError = amqp091.Error

// UnroutableError is returned for a message that was routed to no queue.
type UnroutableError struct {
	Code                 int    // AMQP's reply code, 312
	Text                 string // AMQP's reply text, NO_ROUTE
	Exchange, RoutingKey string
}

func (e *UnroutableError) Error() string {
	return fmt.Sprintf("client: unroutable (%d %s): exchange %q, routing key %q", e.Code, e.Text, e.Exchange, e.RoutingKey)
}

// BatchError is returned by PublishBatch when some messages were not confirmed.
type BatchError struct {
	// Errors has an entry for each message, nil for a confirmed one.
	Errors []error
}

func (e *BatchError) Error() string {
	failed := e.Unwrap()
	return fmt.Sprintf("client: %d of %d messages not confirmed; first error: %v", len(failed), len(e.Errors), cmp.Or(failed...))
}

// Unwrap returns the errors of the messages that were not confirmed.
func (e *BatchError) Unwrap() []error {
	var failed []error
	for _, err := range e.Errors {
		if err != nil {
			failed = append(failed, err)
		}
	}
	return failed
}

// PanicError is the error for a handler that panicked.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprintf("client: handler panicked: %v", e.Value) }

// rejection wraps a handler's error to say that the delivery must not be retried.
type rejection struct{ err error }

func (r *rejection) Error() string { return r.err.Error() }
func (r *rejection) Unwrap() error { return r.err }

// Reject wraps a handler's error so that the delivery is rejected at once instead of retried. The
// message is dead-lettered with the error's text in ErrorHeader, or dropped if its queue has no
// dead-letter exchange. Reject(nil) returns nil.
func Reject(err error) error {
	if err == nil {
		return nil
	}
	return &rejection{err}
}

// postponement wraps a handler's error to choose the pause before the next attempt.
type postponement struct {
	error
	pause time.Duration
}

func (p *postponement) Unwrap() error { return p.error }

// RetryIn wraps a handler's error, which may be nil, to choose the pause before the next attempt: from 1 ms to 47 days.
// The attempt counts like any other, so no retry follows the last one.
//
// The message waits in the broker, and the consumer handles other messages meanwhile. Without
// ConsumerConfig.RetryPauses, it counts as failed for the queue's DeliveryLimit, and the pause needs MirrorMQ 0.8.0. With
// other brokers, the handler's goroutine then waits instead.
func RetryIn(pause time.Duration, err error) error {
	if err == nil {
		err = errors.New("client: the handler has asked for a retry")
	}
	return &postponement{err, min(max(pause, time.Millisecond), maxDelay)}
}

// chosenPause returns the pause of RetryIn, or 0 if err has none.
func chosenPause(err error) time.Duration {
	if p, is := errors.AsType[*postponement](err); is {
		return p.pause
	}
	return 0
}

// ServerError is returned by Call if the function given to Serve has failed.
type ServerError struct {
	// Text is the text of that function's error, cut to 1,024 bytes.
	Text string
}

func (e *ServerError) Error() string { return "client: the server has failed: " + e.Text }

// errUnmatched matches no other error, so a search for it visits all that an error wraps.
var errUnmatched = errors.New("client: unmatched")

// readable returns an error from the user's code, unless its methods panic, as those of a nil pointer usually do. It
// then returns a plain error. Each error from the user passes through it, because the SDK reads errors on goroutines
// where a panic would end the program.
func readable(err error) (safe error) {
	if err == nil {
		return nil
	}
	defer func() {
		if value := recover(); value != nil {
			safe = fmt.Errorf("client: an error of type %T can't be read, and may be or wrap a nil pointer: %v", err, value)
		}
	}()
	_ = err.Error()
	_ = errors.Is(err, errUnmatched)
	_ = isUnusable(err) // This calls the methods As.
	_ = replyOf(err)    // This reads a *BrokerError.
	return err
}

// causeOf returns why a context has ended. The user may have chosen that error.
func causeOf(ctx context.Context) error { return readable(context.Cause(ctx)) }

// isRejection reports whether err is wrapped by Reject.
func isRejection(err error) bool {
	var final *rejection
	return errors.As(err, &final)
}

// unusableError is the SDK's own verdict that no retry can help a message. Unlike a rejection, it drops nothing.
type unusableError struct{ error }

func (u *unusableError) Unwrap() error { return u.error }

// isUnusable reports whether err is or wraps an unusableError.
func isUnusable(err error) bool {
	_, is := errors.AsType[*unusableError](err)
	return is
}

// isRefusal reports whether a broker closed a channel or a connection because of a request. It
// returns false for the reply codes 320 and 541, with which a stopping broker closes connections.
func isRefusal(err error) bool {
	var reply *BrokerError
	return errors.As(err, &reply) && reply.Server && reply.Code != amqp091.ConnectionForced && reply.Code != amqp091.InternalError
}

// replyOf returns the error that a broker has sent, or nil.
func replyOf(err error) *BrokerError {
	if reply, is := errors.AsType[*BrokerError](err); is && reply.Server {
		return reply
	}
	return nil
}

// replyCode returns the AMQP reply code of a broker's error, or 0.
func replyCode(err error) int {
	if reply := replyOf(err); reply != nil {
		return reply.Code
	}
	return 0
}

// ConnectError reports a failed attempt to connect to one broker. Dial's error holds a ConnectError
// for each broker that was tried.
type ConnectError struct {
	Broker, User, Vhost string
	Err                 error
	// Kind is why the broker has refused the connection, or "". See [KindOf].
	Kind Kind
}

func (e *ConnectError) Error() string {
	return fmt.Sprintf("client: connect to %s as %q, vhost %q: %v", e.Broker, e.User, e.Vhost, e.Err)
}

func (e *ConnectError) Unwrap() error { return e.Err }
