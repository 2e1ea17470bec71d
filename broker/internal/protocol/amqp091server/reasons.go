package amqp091server

import (
	"context"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// AMQP 0-9-1 can't say why a message is rejected, and can't give a message back without blame. Three requests add that.
// Client libraries can't send new methods, so each request is a passive queue.declare of a reserved name. A publish
// could carry the reason too, but an alarm would block it, and all acks behind it.
//
// Each request settles the delivery in its argument delivery-tag. docs/reference/queue-rules.md describes them.
const (
	// reasonsCapability announces the requests.
	reasonsCapability = "mirrormq_rejection_reasons"
	// rejectRequest rejects the delivery. Its dead letter gains the table in the argument headers.
	rejectRequest = "amq.mirrormq.reject"
	// giveUpRequest does the same if the dead letter would reach a queue, and otherwise sets the message aside.
	giveUpRequest = "amq.mirrormq.give-up"
	// releaseRequest requeues the message, which counts for nothing.
	releaseRequest = "amq.mirrormq.release"
)

func isReasonsRequest(m *amqp.QueueDeclare) bool {
	return m.Passive && (m.Queue == rejectRequest || m.Queue == giveUpRequest || m.Queue == releaseRequest)
}

// reasonsRequest answers any of the requests.
func (ch *channel) reasonsRequest(ctx context.Context, m *amqp.QueueDeclare) error {
	tag, _ := amqp.Integer(m.Arguments["delivery-tag"])
	if tag <= 0 {
		return amqp.PreconditionFailed("%s needs a positive integer in the argument 'delivery-tag'", m.Queue)
	}
	answer := &amqp.QueueDeclareOk{Queue: m.Queue}
	if m.Queue == releaseRequest {
		return ch.replyOrFail(ch.Settle(uint64(tag), false, messaging.Released), m.NoWait, answer)
	}
	headers, hasHeaders := m.Arguments["headers"].(amqp.Table)
	if !hasHeaders {
		return amqp.PreconditionFailed("%s needs a table in the argument 'headers'", m.Queue)
	}
	reason, err := annotationsOf(headers)
	if err != nil {
		return err
	}
	if m.Queue == rejectRequest {
		return ch.replyOrFail(ch.RejectAnnotated(uint64(tag), reason), m.NoWait, answer)
	}
	request := messaging.GiveUp{Tag: uint64(tag), Reason: reason}
	request.RoutingKey, _ = m.Arguments["routing-key"].(string)
	request.Headers, _ = m.Arguments["message-headers"].(amqp.Table)
	return ch.GiveUp(ctx, request, func(g messaging.GivenUp) {
		ch.replyUnless(m.NoWait, &amqp.QueueDeclareOk{Queue: g.GroupHeader, MessageCount: uint32(g.Fate), ConsumerCount: g.Followers})
	})
}

// annotationsOf converts the headers of a rejection.
func annotationsOf(headers amqp.Table) (entry.Annotations, error) {
	var annotations []byte
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		encoded := encodeAnnotation(headers[name])
		value, _, valid := amqp10.Cut(encoded)
		if !valid || !convert.MayAnnotate([]byte(name), value) {
			return "", amqp.PreconditionFailed(
				"a rejection can't add the header '%s': it must be a text, an integer or a boolean, begin with x-, and not be one of the broker's own", name)
		}
		var fits bool
		annotations, fits = entry.AppendAnnotation(annotations, []byte(name), encoded)
		if !fits {
			return "", amqp.PreconditionFailed("the headers of a rejection may have at most %d bytes", entry.MaxAnnotations)
		}
	}
	return entry.Annotations(annotations), nil
}

// encodeAnnotation encodes a text, an integer or a boolean as AMQP 1.0 does. It returns nil for any other value.
func encodeAnnotation(value any) []byte {
	switch value := value.(type) {
	case string:
		return amqp10.AppendString(nil, value)
	case bool:
		return amqp10.AppendBool(nil, value)
	}
	if n, is := amqp.Integer(value); is {
		return amqp10.AppendLong(nil, n)
	}
	return nil
}
