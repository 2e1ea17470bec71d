package amqp091server

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// AMQP 0-9-1 can't say why a message is rejected, and can't tell a client whether a rejection would drop it. Two
// requests add that. Client libraries can't send new methods, so each request is a passive queue.declare of a reserved
// name. A publish could carry the reason too, but an alarm would block it, and all acks behind it.
const (
	// reasonsCapability announces both requests.
	reasonsCapability = "mirrormq_rejection_reasons"
	// rejectRequest rejects the delivery in the argument delivery-tag. Its dead letter gains the table in the
	// argument headers.
	rejectRequest = "amq.mirrormq.reject"
	// deadLettersRequest is answered with the message count 1 if the queue in the argument queue has a dead-letter
	// exchange, and otherwise with 0.
	deadLettersRequest = "amq.mirrormq.has-dead-letter-exchange"
)

func isReasonsRequest(m *amqp.QueueDeclare) bool {
	return m.Passive && (m.Queue == rejectRequest || m.Queue == deadLettersRequest)
}

// reasonsRequest answers either request.
func (ch *channel) reasonsRequest(m *amqp.QueueDeclare) error {
	answer := &amqp.QueueDeclareOk{Queue: m.Queue}
	if m.Queue == rejectRequest {
		return ch.replyOrFail(ch.rejectWithHeaders(m.Arguments), m.NoWait, answer)
	}
	queue, _ := m.Arguments["queue"].(string)
	if queue == "" {
		return amqp.PreconditionFailed("%s needs a queue's name in the argument 'queue'", m.Queue)
	}
	has, err := ch.HasDeadLetterExchange(queue)
	if has {
		answer.MessageCount = 1
	}
	return ch.replyOrFail(err, m.NoWait, answer)
}

func (ch *channel) rejectWithHeaders(arguments amqp.Table) error {
	tag, _ := amqp.Integer(arguments["delivery-tag"])
	headers, hasHeaders := arguments["headers"].(amqp.Table)
	if tag <= 0 || !hasHeaders {
		return amqp.PreconditionFailed("%s needs a positive integer in the argument 'delivery-tag', and a table in 'headers'", rejectRequest)
	}
	annotations, err := annotationsOf(headers)
	if err != nil {
		return err
	}
	return ch.RejectAnnotated(uint64(tag), annotations)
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
