package topology

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ResourceKind distinguishes queues from exchanges.
type ResourceKind string

const (
	QueueKind    ResourceKind = "queue"
	ExchangeKind ResourceKind = "exchange"
)

// describe names a resource in the same way as RabbitMQ's error texts.
func describe(kind ResourceKind, vhost, name string) string {
	return string(kind) + " '" + name + "' in vhost '" + vhost + "'"
}

// NoSuchQueue returns error 404 (docs/contributing/behaviours.md, behaviour 1).
func NoSuchQueue(vhost, name string) *amqp.Error {
	return amqp.NotFound("no %s", describe(QueueKind, vhost, name)).OfKind(amqp.KindNoQueue)
}

// NoSuchExchange returns error 404 (docs/contributing/behaviours.md, behaviour 1).
func NoSuchExchange(vhost, name string) *amqp.Error {
	return amqp.NotFound("no %s", describe(ExchangeKind, vhost, name)).OfKind(amqp.KindNoExchange)
}

// NoPreviousQueue returns error 404 for an empty queue name on a channel that has not declared a
// queue (docs/contributing/behaviours.md, behaviour 8).
func NoPreviousQueue() *amqp.Error { return amqp.NotFound("no previously declared queue") }

// NoSuchVhost returns error 530 for connection.open (docs/contributing/behaviours.md, behaviour 19).
func NoSuchVhost(name string) *amqp.Error {
	return amqp.NotAllowed("vhost %s not found", name).OfKind(amqp.KindNoVhost)
}

// VhostRefused returns error 530 for a user without permissions in the vhost.
func VhostRefused(vhost, user string) *amqp.Error {
	return amqp.NotAllowed("access to vhost '%s' refused for user '%s'", vhost, user).OfKind(amqp.KindNoPermission)
}

// AccessRefused returns error 403 (docs/contributing/behaviours.md, behaviour 7).
func AccessRefused(action users.Action, kind ResourceKind, name, vhost, user string) *amqp.Error {
	return amqp.AccessRefused("%s access to %s refused for user '%s'", action, describe(kind, vhost, name), user).
		OfKind(amqp.KindNoPermission)
}

// TopicRefused returns error 403 for a routing key of a topic exchange.
func TopicRefused(key, exchange, vhost, user string) *amqp.Error {
	return amqp.AccessRefused("access to topic '%s' in exchange '%s' in vhost '%s' refused for user '%s'", key, exchange, vhost, user).
		OfKind(amqp.KindNoPermission)
}

// QueueLocked returns error 405 for another connection's exclusive queue, and for an exclusive
// declare of a non-exclusive queue (docs/contributing/behaviours.md, behaviour 4).
func QueueLocked(vhost, name string) *amqp.Error {
	return amqp.ResourceLocked("cannot obtain exclusive access to locked %s. It could be originally declared on another connection "+
		"or the exclusive property value does not match that of the original declaration.", describe(QueueKind, vhost, name))
}

// QueueInExclusiveUse returns error 403 for a conflict with an exclusive consumer
// (docs/contributing/behaviours.md, behaviour 5).
func QueueInExclusiveUse(vhost, name string) *amqp.Error {
	return amqp.AccessRefused("%s in exclusive use", describe(QueueKind, vhost, name)).OfKind(amqp.KindExclusiveUse)
}

// QueueInUse returns error 406 for a delete with the if-unused flag, if the queue has consumers.
func QueueInUse(vhost, name string) *amqp.Error {
	return amqp.PreconditionFailed("%s in use", describe(QueueKind, vhost, name)).OfKind(amqp.KindInUse)
}

// VhostLimitReached returns error 530 for exceeding a vhost's connection limit.
func VhostLimitReached(vhost, user string, limit int) *amqp.Error {
	return amqp.NotAllowed("access to vhost '%s' refused for user '%s': connection limit (%d) is reached", vhost, user, limit).
		OfKind(amqp.KindLimitReached)
}

// UserLimitReached returns error 530 for exceeding a user's connection limit.
func UserLimitReached(user string, limit int) *amqp.Error {
	return amqp.NotAllowed("connection refused for user '%s': user connection limit (%d) is reached", user, limit).
		OfKind(amqp.KindLimitReached)
}

// ChannelLimitReached returns error 530 for exceeding a user's channel limit.
func ChannelLimitReached(user string, limit int) *amqp.Error {
	return amqp.NotAllowed("number of channels opened for user '%s' has reached the maximum allowed user limit of (%d)", user, limit).
		OfKind(amqp.KindLimitReached)
}

// NoRoomForOffset returns error 406 for a new name in a stream that has the given limit of stored offsets.
func NoRoomForOffset(stream, name string, limit int) *amqp.Error {
	const text = "stream '%s' has %d stored offsets, which is the limit, and can't store one for '%s': delete unused ones with mirrormq stream delete-offset"
	return amqp.PreconditionFailed(text, stream, limit, name)
}

// QueueNotEmpty returns error 406 for a delete with the if-empty flag, if the queue has messages.
func QueueNotEmpty(vhost, name string) *amqp.Error {
	return amqp.PreconditionFailed("%s not empty", describe(QueueKind, vhost, name)).OfKind(amqp.KindNotEmpty)
}

// ExchangeInUse returns error 406 for a delete with the if-unused flag, if the exchange has bindings.
func ExchangeInUse(vhost, name string) *amqp.Error {
	return amqp.PreconditionFailed("%s in use", describe(ExchangeKind, vhost, name)).OfKind(amqp.KindInUse)
}

// DefaultExchangeRefused returns error 403 for binding, declaring or deleting the default exchange
// (docs/contributing/behaviours.md, behaviour 6).
func DefaultExchangeRefused() *amqp.Error {
	return amqp.AccessRefused("operation not permitted on the default exchange")
}

// SystemExchangeRefused returns error 403 for deleting a predeclared exchange
// (docs/contributing/behaviours.md, behaviour 6).
func SystemExchangeRefused(vhost, name string) *amqp.Error {
	return amqp.AccessRefused("deletion of system %s not allowed", describe(ExchangeKind, vhost, name))
}

// UnknownExchangeKind returns error 406, as RabbitMQ 4 does. Federation links recognize its text.
func UnknownExchangeKind(kind string) *amqp.Error {
	return amqp.PreconditionFailed("unknown exchange type '%s'", kind).OfKind(amqp.KindUnknownExchangeType)
}

// StripName removes CR and LF from the name of a queue or an exchange
// (docs/contributing/behaviours.md, behaviour 8).
func StripName(name string) string {
	if !strings.ContainsAny(name, "\r\n") {
		return name
	}
	return strings.NewReplacer("\r", "", "\n", "").Replace(name)
}

// CheckNewQueueName refuses reserved queue names (docs/contributing/behaviours.md, behaviour 6). RabbitMQ
// checks the name on every non-passive declare, before it looks up the queue.
func CheckNewQueueName(name string) *amqp.Error { return checkReserved(QueueKind, name) }

// CheckNewExchangeName refuses reserved exchange names (docs/contributing/behaviours.md, behaviour 6).
// RabbitMQ checks the name only if the exchange does not exist.
func CheckNewExchangeName(name string) *amqp.Error { return checkReserved(ExchangeKind, name) }

const reservedPrefix = "amq."

func checkReserved(kind ResourceKind, name string) *amqp.Error {
	if strings.HasPrefix(name, reservedPrefix) {
		return amqp.AccessRefused("%s name '%s' contains reserved prefix 'amq.*'", kind, name)
	}
	return nil
}

// CheckNotDefaultExchange refuses the default exchange's name (docs/contributing/behaviours.md, behaviour 6).
// The check applies to exchange.declare (even a passive one), to exchange.delete, and to both ends
// of a bind or unbind.
func CheckNotDefaultExchange(name string) *amqp.Error {
	if name == "" {
		return DefaultExchangeRefused()
	}
	return nil
}

// CheckExchangeDeletion refuses to delete an exchange with a reserved name, even if the exchange
// does not exist (docs/contributing/behaviours.md, behaviour 6).
func CheckExchangeDeletion(vhost, name string) *amqp.Error {
	if name == "" {
		return DefaultExchangeRefused()
	}
	if strings.HasPrefix(name, "amq.") {
		return SystemExchangeRefused(vhost, name)
	}
	return nil
}

// CheckPublish refuses to let clients publish to an internal exchange
// (docs/contributing/behaviours.md, behaviour 6).
func CheckPublish(x *Exchange) *amqp.Error {
	if x.Internal {
		return amqp.AccessRefused("cannot publish to internal %s", describe(ExchangeKind, x.Vhost, x.Name)).OfKind(amqp.KindInternalExchange)
	}
	return nil
}

// CheckQueueOwner refuses a queue that is exclusive to another connection (docs/contributing/behaviours.md,
// behaviour 4). The check applies to every queue operation except publish. A non-passive declare
// uses CheckQueueEquivalent instead.
func CheckQueueOwner(q *Queue, connection string) *amqp.Error {
	if q.Exclusive && q.Owner != connection {
		return QueueLocked(q.Vhost, q.Name)
	}
	return nil
}
