package client

import (
	"slices"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// AMQP carries only a code and a text, and MirrorMQ's texts are RabbitMQ's. So this file derives the kinds
// from the texts. No other file of the SDK reads a broker's text.

// replyTexts lists the fixed words with which a broker's texts begin and end. The first row that fits wins.
//
// Names stand only between these words, so a name can't choose the kind. Words from the middle of a text
// would break that, and so would an ending that a name can also give to another text with the same beginning.
var replyTexts = []struct {
	code         int
	begins, ends string
	kind         Kind
}{
	{amqp091.NotFound, "no queue '", "", KindNoQueue},
	{amqp091.NotFound, "no exchange '", "", KindNoExchange},

	{amqp091.AccessRefused, "configure access to ", "", KindNoPermission},
	{amqp091.AccessRefused, "write access to ", "", KindNoPermission},
	{amqp091.AccessRefused, "read access to ", "", KindNoPermission},
	{amqp091.AccessRefused, "access to ", "'", KindNoPermission}, // a topic, and all objects in older RabbitMQ
	{amqp091.AccessRefused, "queue '", "' in exclusive use", KindExclusiveUse},
	{amqp091.AccessRefused, "cannot publish to internal exchange '", "", KindInternalExchange},

	{amqp091.PreconditionFailed, "user_id property set to '", "", KindWrongUserID},
	{amqp091.PreconditionFailed, "inequivalent arg '", "", KindInequivalent},
	{amqp091.PreconditionFailed, "invalid arg '", "_queue", KindWrongQueueType}, // … of queue type rabbit_classic_queue
	{amqp091.PreconditionFailed, "invalid arg '", "", KindInvalidArgument},
	{amqp091.PreconditionFailed, "unknown exchange type '", "", KindUnknownExchangeType},
	{amqp091.CommandInvalid, "unknown exchange type '", "", KindUnknownExchangeType}, // older RabbitMQ
	{amqp091.PreconditionFailed, "queue '", "' in use", KindInUse},
	{amqp091.PreconditionFailed, "exchange '", "' in use", KindInUse},
	{amqp091.PreconditionFailed, "queue '", "' not empty", KindNotEmpty},
	{amqp091.PreconditionFailed, "cannot declare queue '", ") is reached", KindLimitReached},

	{amqp091.NotAllowed, "vhost ", " not found", KindNoVhost},
	{amqp091.NotAllowed, "access to vhost '", "'", KindNoPermission},
	{amqp091.NotAllowed, "access to vhost '", ") is reached", KindLimitReached},
	{amqp091.NotAllowed, "connection refused", ") is reached", KindLimitReached},
	{amqp091.NotAllowed, "Connection refused", ") is reached", KindLimitReached}, // older RabbitMQ
	{amqp091.NotAllowed, "number of channels opened for user '", "", KindLimitReached},
	{amqp091.NotAllowed, "reached maximum (", "", KindLimitReached},

	{amqp091.NotImplemented, "basic.get not supported by stream", "", KindIsStream},
	{amqp091.NotImplemented, "queue.purge not supported by stream", "", KindIsStream},
	{amqp091.InternalError, "stream '", "", KindStreamDamaged},
}

func kindOfReply(reply *BrokerError) Kind {
	_, text, _ := strings.Cut(reply.Reason, " - ") // The code's name comes first.
	shortened := strings.HasSuffix(text, "...")    // A broker shortens a text to 255 bytes.
	for _, row := range replyTexts {
		if reply.Code != row.code || !strings.HasPrefix(text, row.begins) {
			continue
		}
		if strings.HasSuffix(text, row.ends) {
			return row.kind
		}
		if shortened { // The ending that would decide is lost, so a later row could be wrong.
			return ""
		}
	}
	return ""
}

// isDamage reports whether a broker has closed a connection because it can't read this stream. Each new
// subscription would end at the same place, and take the connection's other consumers with it.
func isDamage(err error, stream string) bool {
	return KindOf(err) == KindStreamDamaged && strings.HasPrefix(replyOf(err).Reason, "INTERNAL_ERROR - stream '"+stream+"' in vhost")
}

// alarmsOf reads the reason of connection.blocked: "low on memory", "low on disk", or both, joined by " & ".
func alarmsOf(blocked error) (memory, disk bool) {
	resources := strings.Split(strings.TrimPrefix(blocked.Error(), "low on "), " & ")
	return slices.Contains(resources, "memory"), slices.Contains(resources, "disk")
}
