package amqp

import "errors"

// Kind tells errors with the same reply code apart. Code that must know an error's cause reads its kind,
// never its text, which quotes names that users choose. Most errors need no kind, and have none.
//
// The HTTP API shows these values, so they must not change. The SDK has the same kinds in client/kind.go.
type Kind string

// The kinds of errors.
const (
	// KindNoQueue means that a queue does not exist.
	KindNoQueue Kind = "no_queue"
	// KindNoExchange means that an exchange does not exist.
	KindNoExchange Kind = "no_exchange"
	// KindNoVhost means that a vhost does not exist.
	KindNoVhost Kind = "no_vhost"
	// KindNoPermission means that the user lacks a permission for a vhost, a queue, an exchange or a topic.
	KindNoPermission Kind = "no_permission"
	// KindInequivalent means that a queue or an exchange exists with other properties.
	KindInequivalent Kind = "inequivalent"
	// KindInvalidArgument means that an argument has a wrong value.
	KindInvalidArgument Kind = "invalid_argument"
	// KindWrongQueueType means that only queues of another type take an argument.
	KindWrongQueueType Kind = "wrong_queue_type"
	// KindUnknownExchangeType means that the broker has no exchanges of a type.
	KindUnknownExchangeType Kind = "unknown_exchange_type"
	// KindInUse means that a conditional delete has met consumers of a queue, or bindings of an exchange.
	KindInUse Kind = "in_use"
	// KindNotEmpty means that a conditional delete has met messages.
	KindNotEmpty Kind = "not_empty"
	// KindIsStream means that a request would take messages out of a stream.
	KindIsStream Kind = "is_stream"
	// KindStreamDamaged means that the broker can't read a part of a stream.
	KindStreamDamaged Kind = "stream_damaged"
	// KindAlarm means that a broker is low on memory or disk.
	KindAlarm Kind = "alarm"
	// KindExclusiveUse means that a consumer conflicts with an exclusive consumer.
	KindExclusiveUse Kind = "exclusive_use"
	// KindLimitReached means that a limit allows no further connection, channel, consumer or queue.
	KindLimitReached Kind = "limit_reached"
	// KindWrongUserID means that a message names another user than its publisher.
	KindWrongUserID Kind = "wrong_user_id"
	// KindInternalExchange means that a client has published to an internal exchange.
	KindInternalExchange Kind = "internal_exchange"
	// KindLagging means that this broker can't get a queue's messages in time, although another one may.
	KindLagging Kind = "lagging"
	// KindShutdown means that the broker stops, or that an operator stops its clients.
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
