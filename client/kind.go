package client

// Kind names the cause of a broker's error, where its reply code does not. Read the kind, never the error's
// text, which quotes names that users choose. The HTTP API's field "kind" has the same values.
type Kind string

// The kinds of errors, with their reply codes. Later releases may add kinds.
const (
	// KindNoQueue (404) means that a queue does not exist.
	KindNoQueue Kind = "no_queue"
	// KindNoExchange (404) means that an exchange does not exist.
	KindNoExchange Kind = "no_exchange"
	// KindNoVhost (530) means that a vhost does not exist.
	KindNoVhost Kind = "no_vhost"
	// KindNoPermission means that the user lacks a permission: for the vhost (530), or for a queue, an
	// exchange or a topic (403).
	KindNoPermission Kind = "no_permission"
	// KindLimitReached means that a limit allows no further connection, channel or consumer (530), or
	// queue (406).
	KindLimitReached Kind = "limit_reached"
	// KindExclusiveUse (403) means that a consumer conflicts with an exclusive consumer.
	KindExclusiveUse Kind = "exclusive_use"
	// KindInternalExchange (403) means that a message was published to an internal exchange.
	KindInternalExchange Kind = "internal_exchange"
	// KindWrongUserID (406) means that a message names another user than its publisher.
	KindWrongUserID Kind = "wrong_user_id"
	// KindInequivalent (406) means that a queue or an exchange exists with other properties.
	KindInequivalent Kind = "inequivalent"
	// KindInvalidArgument (406) means that an argument has a wrong value.
	KindInvalidArgument Kind = "invalid_argument"
	// KindWrongQueueType (406) means that only queues of another type take an argument.
	KindWrongQueueType Kind = "wrong_queue_type"
	// KindUnknownExchangeType (406) means that the broker has no exchanges of a type.
	KindUnknownExchangeType Kind = "unknown_exchange_type"
	// KindInUse (406) means that a conditional delete has met consumers of a queue, or bindings of an exchange.
	KindInUse Kind = "in_use"
	// KindNotEmpty (406) means that a conditional delete has met messages.
	KindNotEmpty Kind = "not_empty"
	// KindIsStream (540) means that a get or a purge would take messages out of a stream.
	KindIsStream Kind = "is_stream"
	// KindStreamDamaged (541) means that the broker can't read a part of a stream.
	KindStreamDamaged Kind = "stream_damaged"
	// KindAlarm is the kind of a Status with the state Blocked: a broker is low on memory or disk.
	KindAlarm Kind = "alarm"
)

// KindOf returns the kind of the [BrokerError] that err is or wraps. It works with MirrorMQ and with
// RabbitMQ. It returns "" for any other error, and for a cause that has no kind. It may also return "" if
// very long names have made the broker shorten its text.
func KindOf(err error) Kind {
	if reply := replyOf(readable(err)); reply != nil {
		return kindOfReply(reply)
	}
	return ""
}
