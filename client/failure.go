package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// This file decides what becomes of a message whose last attempt has failed, and logs failures.

// MirrorMQ takes two requests in the form of a passive queue.declare. docs/reference/queue-rules.md describes them.
const (
	reasonsCapability  = "mirrormq_rejection_reasons"
	rejectRequest      = "amq.mirrormq.reject"
	deadLettersRequest = "amq.mirrormq.has-dead-letter-exchange"
)

// maxErrorText is the most bytes of ErrorHeader.
const maxErrorText = 1024

// The log messages for a handler's error, by what follows it.
const (
	failsForever = "handler failed, and by default it is called forever while it fails, even if the queue has a " +
		"dead-letter exchange; to end that, set RetryPauses or OnFailure: ThenDeadLetter, or give the queue a delivery limit"
	failsAndRejects = "handler failed: the message is dead-lettered, or dropped if the queue has no dead-letter exchange"
	failsAndStays   = "handler failed, and the queue has no known dead-letter exchange: the message stays in the queue, " +
		"unacknowledged, until this consumer stops"
	failsAndLoses = "handler failed, and with NoAck the message is lost"
)

// isFinal reports whether a handler's error rules out a retry.
func isFinal(err error) bool { return isRejection(err) || isUnusable(err) }

// giveUp ends deliveries that have no attempt left. Only the user may choose to drop a message: with Reject, or with
// ThenDeadLetter for the errors of the user's own code.
func (k *consumer) giveUp(run phases, failed []*Delivery, cause error) {
	chosen := isRejection(cause) || (k.config.OnFailure == ThenDeadLetter && !isUnusable(cause))
	switch {
	case k.config.NoAck:
		k.logLast(failsAndLoses, failed, cause)
	case !isFinal(cause) && k.requeuesForever():
		k.logLast(failsForever, failed, cause)
		settleAll(failed, failure)
	case chosen || k.mayDeadLetter(run.handling, failed[0].subscription.session, cause):
		k.logLast(failsAndRejects, failed, cause)
		k.reject(run, failed, cause)
	default:
		k.logLast(failsAndStays, failed, cause)
		for _, d := range failed {
			k.setAside(d)
		}
	}
}

// requeuesForever reports whether nothing in the consumer ends the attempts of a message.
func (k *consumer) requeuesForever() bool {
	return k.retrier == nil && k.config.OnFailure == ThenRequeue && !k.config.NoAck
}

// mayDeadLetter reports whether the consumer's queue has a dead-letter exchange. If the broker can't tell, it goes by
// what the program has said.
func (k *consumer) mayDeadLetter(ctx context.Context, s *session, cause error) bool {
	if !s.has(reasonsCapability) {
		// At the end of RetryPauses, a policy may name the exchange.
		return !isUnusable(cause) || k.config.OnFailure == ThenDeadLetter || k.client.declared.deadLetters(k.queue)
	}
	var answer amqp091.Queue
	err := onChannel(ctx, s, func(ch *amqp091.Channel) (err error) {
		answer, err = ch.QueueDeclarePassive(deadLettersRequest, false, false, false, false, Headers{"queue": k.queue})
		return err
	})
	return err == nil && answer.Messages > 0
}

// reject rejects deliveries, and tells their dead letters why if the broker allows that.
func (k *consumer) reject(run phases, failed []*Delivery, cause error) {
	switch {
	case failed[0].subscription.session.has(reasonsCapability):
		for _, d := range failed {
			reason := reasonOf(d, cause)
			if k.retrier != nil {
				reason[exhaustedHeader] = true // If the dead letter is sent back, its attempts begin again.
			}
			_ = d.settleWith(reject, reason) // If this fails, the delivery is stale and the broker redelivers the message.
		}
	case k.retrier != nil:
		k.retrier.schedule(run, failed, cause)
	default:
		settleAll(failed, reject)
	}
}

// reasonOf returns the headers that say why a delivery has failed.
func reasonOf(d *Delivery, cause error) Headers {
	text := fmt.Sprint(cause) // Unlike cause.Error, this survives a nil pointer in the interface.
	text = strings.ToValidUTF8(text[:min(len(text), maxErrorText)], "")
	return Headers{ErrorHeader: text, AttemptsHeader: int64(d.Attempt)}
}

// rejectWithReason rejects a delivery, and adds headers to its dead letter. Like a nack, it gets no answer.
func rejectWithReason(ch *amqp091.Channel, tag uint64, reason Headers) error {
	_, err := ch.QueueDeclarePassive(rejectRequest, false, false, false, true, Headers{"delivery-tag": int64(tag), "headers": reason})
	return err
}

// setAside leaves a delivery unsettled until its subscription ends. A requeue would bring the message back at once, and
// would count against the queue's delivery limit.
func (k *consumer) setAside(d *Delivery) {
	s := d.subscription
	if s.aside.Add(1) == int64(k.config.Prefetch) {
		signal(s.clogged)
	}
}

// renew lets further messages pass when those that are set aside fill the prefetch. A consumer's prefetch can't change,
// so a new AMQP consumer replaces the old one, and the channel keeps the old one's deliveries. The old one has no
// credit left, so the order holds. It is cancelled second, because an auto-delete queue would otherwise end.
func (k *consumer) renew(ctx context.Context, s *subscription) {
	if k.config.Exclusive { // The broker would refuse a second consumer.
		k.loudLogger().Warn("the messages that are set aside fill the prefetch, so this exclusive consumer gets no more")
		return
	}
	old, tag := s.tag, k.config.Name+"-"+rand.Text()
	deliveries, err := within(ctx, func() (<-chan amqp091.Delivery, error) {
		deliveries, err := s.channel.Consume(k.queue, tag, false, false, false, false, k.arguments())
		if err != nil {
			return nil, err
		}
		return deliveries, s.channel.Cancel(old, false)
	}, func(<-chan amqp091.Delivery) {})
	if err == nil { // After an error the subscription ends, because its channel is closed or ctx has ended.
		s.tag, s.deliveries = tag, deliveries
		s.aside.Store(0)
	}
}

// loudLogger returns the logger for events that must not go unnoticed, even if the client has no logger.
func (k *consumer) loudLogger() *slog.Logger {
	if k.client.config.Logger == noLogger {
		return slog.Default().With("queue", k.queue)
	}
	return k.logger
}

// about adds a delivery to a logger's attributes. Of a batch, it names the size and the first message.
func about(logger *slog.Logger, deliveries []*Delivery) *slog.Logger {
	if len(deliveries) > 1 {
		logger = logger.With("batch", len(deliveries))
	}
	return logger.With("attempt", deliveries[0].Attempt, "message", deliveries[0].MessageID)
}

// logPanic logs the stack if a handler's error is a panic.
func (k *consumer) logPanic(deliveries []*Delivery, err error) {
	if caught, is := err.(*PanicError); is {
		about(k.loudLogger(), deliveries).Error("handler panicked", "reason", caught.Value, "stack", string(caught.Stack))
	}
}

// logRetry logs an error that another attempt follows.
func (k *consumer) logRetry(failed []*Delivery, cause error) {
	text, logger := "handler failed", k.logger
	if k.requeuesForever() {
		text, logger = failsForever, k.loudLogger()
	}
	about(logger, failed).Warn(text, "last", false, "reason", cause)
}

// logLast logs the error of a last attempt.
func (k *consumer) logLast(text string, failed []*Delivery, cause error) {
	about(k.loudLogger(), failed).Warn(text, "last", true, "reason", cause)
}
