package amqp091server

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// AMQP 0-9-1 can't say why a message is rejected, can't give a message back without blame or with a pause, and can't ack
// it on another connection. The requests in this file add that. Client libraries can't send new methods, so each request
// is a passive queue.declare of a reserved name. A publish could carry the arguments too, but an alarm would block it,
// and all acks behind it.
//
// Each request but ackRequest concerns the delivery in its argument delivery-tag. docs/reference/queue-rules.md
// describes them.
const (
	// reasonsCapability announces the next four requests.
	reasonsCapability = "mirrormq_rejection_reasons"
	// rejectRequest rejects the delivery. Its dead letter gains the table in the argument headers.
	rejectRequest = "amq.mirrormq.reject"
	// giveUpRequest does the same if the dead letter would reach a queue, and otherwise sets the message aside.
	giveUpRequest = "amq.mirrormq.give-up"
	// retryRequest requeues the message as failed. It gains the headers, and pauses for the milliseconds in the argument pause.
	retryRequest = "amq.mirrormq.retry"
	// releaseRequest requeues the message, which counts for nothing.
	releaseRequest = "amq.mirrormq.release"

	// receiptsCapability announces the next three requests: see messaging.Receipt.
	receiptsCapability = "mirrormq_receipts"
	// receiptRequest answers with the delivery's receipt.
	receiptRequest = "amq.mirrormq.receipt"
	// ackRequest adds an ack to the open transaction. Its arguments are queue and receipt.
	ackRequest = "amq.mirrormq.ack"
	// ackedRequest ends a delivery whose receipt has been acked.
	ackedRequest = "amq.mirrormq.acked"
)

// maxPause is ten years in milliseconds.
const maxPause = 315_360_000_000

func isExtension(m *amqp.QueueDeclare) bool {
	switch m.Queue {
	case rejectRequest, giveUpRequest, retryRequest, releaseRequest, receiptRequest, ackRequest, ackedRequest:
		return m.Passive
	}
	return false
}

// extension answers any of the requests.
func (ch *channel) extension(ctx context.Context, m *amqp.QueueDeclare) error {
	answer := &amqp.QueueDeclareOk{Queue: m.Queue}
	if m.Queue == ackRequest {
		queue, _ := m.Arguments["queue"].(string)
		receipt, _ := m.Arguments["receipt"].(string)
		return ch.replyOrFail(ch.AckReceipt(queue, messaging.Receipt(receipt)), m.NoWait, answer)
	}
	tag, _ := amqp.Integer(m.Arguments["delivery-tag"])
	if tag <= 0 {
		return amqp.PreconditionFailed("%s needs a positive integer in the argument 'delivery-tag'", m.Queue)
	}
	switch m.Queue {
	case releaseRequest:
		return ch.replyOrFail(ch.Settle(uint64(tag), false, messaging.Released), m.NoWait, answer)
	case ackedRequest:
		return ch.replyOrFail(ch.Settle(uint64(tag), false, messaging.AckedByReceipt), m.NoWait, answer)
	case receiptRequest:
		receipt, isUnacked := ch.ReceiptOf(uint64(tag))
		answer.Queue = string(receipt)
		if isUnacked {
			answer.MessageCount = 1
		}
		return ch.replyOrFail(nil, m.NoWait, answer)
	}
	return ch.settleWithHeaders(ctx, uint64(tag), m)
}

// settleWithHeaders answers the requests that add headers to a message.
func (ch *channel) settleWithHeaders(ctx context.Context, tag uint64, m *amqp.QueueDeclare) error {
	headers, hasHeaders := m.Arguments["headers"].(amqp.Table)
	if !hasHeaders {
		return amqp.PreconditionFailed("%s needs a table in the argument 'headers'", m.Queue)
	}
	reason, err := annotationsOf(headers)
	if err != nil {
		return err
	}
	request := messaging.GiveUp{Tag: tag, Reason: reason}
	switch m.Queue {
	case rejectRequest:
		return ch.replyOrFail(ch.RejectAnnotated(tag, reason), m.NoWait, &amqp.QueueDeclareOk{Queue: m.Queue})
	case retryRequest:
		pause, _ := amqp.Integer(m.Arguments["pause"])
		if pause < 1 || pause > maxPause {
			return amqp.PreconditionFailed("%s needs 1 to %d milliseconds in the argument 'pause'", m.Queue, int64(maxPause))
		}
		request.Pause = time.Duration(pause) * time.Millisecond
	default:
		request.RoutingKey, _ = m.Arguments["routing-key"].(string)
		request.Headers, _ = m.Arguments["message-headers"].(amqp.Table)
	}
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
