package amqp

import "errors"

// Kind tells errors with the same reply code apart. Code that must know an error's cause reads its kind,
// never its text, which quotes names that users choose. Most errors need no kind, and have none.
type Kind string

// The kinds of errors.
const (
	// KindNoQueue means that a queue does not exist.
	KindNoQueue Kind = "no_queue"
	// KindExclusiveUse means that a consumer conflicts with an exclusive consumer.
	KindExclusiveUse Kind = "exclusive_use"
	// KindLimitReached means that a limit allows no further connection, channel, consumer or queue.
	KindLimitReached Kind = "limit_reached"
	// KindWrongUserID means that a message names another user than its publisher.
	KindWrongUserID Kind = "wrong_user_id"
	// KindInternalExchange means that a client has published to an internal exchange.
	KindInternalExchange Kind = "internal_exchange"
	// KindShutdown means that the broker stops, or that an operator drains it.
	KindShutdown Kind = "shutdown"
)

// OfKind returns a copy of e with the given kind.
func (e *Error) OfKind(kind Kind) *Error {
	c := *e
	c.Kind = kind
	return &c
}

// KindOf returns the kind of the Error that err is or wraps. It returns "" for any other error.
func KindOf(err error) Kind {
	if e, is := errors.AsType[*Error](err); is {
		return e.Kind
	}
	return ""
}
