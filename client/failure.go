package client

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// This file decides what becomes of a message whose last attempt has failed, and logs failures.

// MirrorMQ takes these requests in the form of a passive queue.declare. docs/reference/queue-rules.md describes them.
const (
	reasonsCapability = "mirrormq_rejection_reasons"
	rejectRequest     = "amq.mirrormq.reject"
	giveUpRequest     = "amq.mirrormq.give-up"
	retryRequest      = "amq.mirrormq.retry"
	releaseRequest    = "amq.mirrormq.release"
)

const (
	// maxErrorText is the most bytes of an error's text, in ErrorHeader and in the log.
	maxErrorText = 1024
	// logEvery is the least time between two equal log messages about messages that no retry can help.
	logEvery = 10 * time.Second
)

// The log messages for a handler's error, by what follows it.
const (
	failsAndReturns = "handler failed: the message returns to its queue"
	failsAndRejects = "handler failed: the message is dead-lettered, or dropped if the queue has no dead-letter exchange"
	failsAndDies    = "handler failed: the message goes to the queue's dead-letter exchange"
	failsAndPauses  = "handler failed, and no queue would get the dead letter: the message stays in its queue, " +
		"and comes again after a pause"
	failsAndStays = "handler failed, and the queue has no known dead-letter exchange: the message stays in the queue, " +
		"unacknowledged, until this consumer stops"
	failsAndLoses = "handler failed, and with NoAck the message is lost"
)

// isFinal reports whether a handler's error rules out a retry.
func isFinal(err error) bool { return isRejection(err) || isUnusable(err) }

// hasAttemptLeft reports whether a consumer without RetryPauses may call the handler again before it gives up.
func (k *consumer) hasAttemptLeft(d *Delivery) bool {
	if k.requeues() { // Each delivery has its own attempts.
		return d.Attempt-d.pausedAttempts < k.config.Retry.Attempts
	}
	return d.Attempt < k.config.Retry.Attempts
}

// giveUpExhausted gives up on those of the deliveries that have no attempt left, and returns the others. It overwrites
// the slice.
func (k *consumer) giveUpExhausted(run phases, failed []*Delivery, cause error) (again []*Delivery) {
	var exhausted []*Delivery
	again = failed[:0]
	for _, d := range failed {
		if k.hasAttemptLeft(d) && !isFinal(cause) {
			again = append(again, d)
		} else {
			exhausted = append(exhausted, d)
		}
	}
	if len(exhausted) > 0 {
		k.giveUp(run, exhausted, cause)
	}
	return again
}

// awaitRetry lets the pause after an error pass, for a consumer without RetryPauses. It returns the deliveries that the
// calling goroutine must handle again. It overwrites the slice.
func (k *consumer) awaitRetry(run phases, failed []*Delivery, cause error, usual time.Duration) (again []*Delivery) {
	chosen := chosenPause(cause)
	// A message that comes again in any case gets the chosen pause even after its last attempt.
	alwaysPauses := chosen > 0 && k.requeues() && !isFinal(cause)
	if !alwaysPauses {
		failed = k.giveUpExhausted(run, failed, cause)
	}
	if len(failed) == 0 {
		return nil
	}
	k.logRetry(failed, cause)
	if chosen > 0 {
		failed = slices.DeleteFunc(failed, func(d *Delivery) bool { return d.pauseInQueue(run.handling, chosen) })
	}
	if len(failed) == 0 || sleep(run.taking, cmp.Or(chosen, usual)) != nil {
		return nil
	}
	if alwaysPauses {
		return k.giveUpExhausted(run, failed, cause)
	}
	return failed
}

// giveUp ends deliveries that have no attempt left. Only the user may choose to drop a message: with Reject, or with
// ThenDeadLetter for the errors of the user's own code.
func (k *consumer) giveUp(run phases, failed []*Delivery, cause error) {
	chosen := isRejection(cause) || (k.config.OnFailure == ThenDeadLetter && !isUnusable(cause))
	switch {
	case k.config.NoAck:
		k.logLast(failsAndLoses, failed, cause)
	case !isFinal(cause) && k.requeues():
		k.requeue(run, failed, cause)
	case chosen:
		k.reject(run, failed, cause)
	default:
		k.deadLetterOrKeep(run, failed, cause)
	}
}

// requeue returns failed deliveries to their queue, except those that have exhausted the consumer's patience.
func (k *consumer) requeue(run phases, failed []*Delivery, cause error) {
	hasWayOut := failed[0].subscription.session.has(reasonsCapability) || k.mayDeadLetter()
	mayGiveUp := k.config.OnFailure != ThenRequeue && hasWayOut && !k.client.declared.limitsDeliveries(k.queue)
	var again, exhausted []*Delivery
	for _, d := range failed {
		if mayGiveUp && k.patience.isExhausted(d, time.Now()) {
			exhausted = append(exhausted, d)
		} else {
			again = append(again, d)
		}
	}
	if len(exhausted) > 0 {
		k.deadLetterOrKeep(run, exhausted, cause)
	}
	if len(again) > 0 {
		k.logLast(failsAndReturns, again, cause)
		settleAll(again, failure)
	}
}

// deadLetterOrKeep ends deliveries without dropping their messages.
func (k *consumer) deadLetterOrKeep(run phases, failed []*Delivery, cause error) {
	if !failed[0].subscription.session.has(reasonsCapability) && k.mayDeadLetter() {
		k.reject(run, failed, cause)
		return
	}
	k.keep(run, failed, cause)
}

// keep sets deliveries aside, unless the broker can tell that a queue gets their dead letters.
func (k *consumer) keep(run phases, failed []*Delivery, cause error) {
	if failed[0].subscription.session.has(reasonsCapability) {
		for _, d := range failed {
			k.deadLetterOrSetAside(run.handling, d, cause)
		}
		return
	}
	k.logLast(failsAndStays, failed, cause)
	for _, d := range failed {
		k.leaveUnacked(d)
	}
}

// requeues reports whether a message returns to its queue after its last attempt.
func (k *consumer) requeues() bool {
	return k.retrier == nil && k.config.OnFailure != ThenDeadLetter && !k.config.NoAck
}

// mayDeadLetter guesses whether the consumer's queue has a dead-letter exchange, for a broker that can't tell. It goes by
// what the program has said.
func (k *consumer) mayDeadLetter() bool {
	return k.config.OnFailure == ThenDeadLetter || k.client.declared.deadLetters(k.queue)
}

// reject rejects deliveries, and tells their dead letters why if the broker allows that.
func (k *consumer) reject(run phases, failed []*Delivery, cause error) {
	if k.client.lacksTarget(run.handling, k.queue) { // The program has asked for dead letters, not for a drop.
		k.keep(run, failed, cause)
		return
	}
	text := failsAndRejects
	if k.client.declared.deadLetters(k.queue) {
		text = failsAndDies
	}
	k.logLast(text, failed, cause)
	switch {
	case failed[0].subscription.session.has(reasonsCapability):
		for _, d := range failed {
			_ = d.settleWith(reject, k.lastReason(d, cause)) // If this fails, the delivery is stale and the broker redelivers the message.
		}
	case k.retrier != nil:
		k.retrier.schedule(run, failed, cause)
	default:
		settleAll(failed, reject)
	}
}

// reasonOf returns the headers that say why a delivery has failed.
func reasonOf(d *Delivery, cause error) Headers {
	return Headers{ErrorHeader: shortText(cause), AttemptsHeader: int64(d.Attempt)}
}

// lastReason returns the headers that a delivery's dead letter gains.
func (k *consumer) lastReason(d *Delivery, cause error) Headers {
	reason := reasonOf(d, cause)
	if k.retrier != nil {
		reason[exhaustedHeader] = true // If the dead letter is sent back, its attempts begin again.
	}
	return reason
}

// shortText returns at most maxErrorText bytes of an error's or a panic's text, as valid UTF-8.
func shortText(value any) string {
	text := fmt.Sprint(value)
	return strings.ToValidUTF8(text[:min(len(text), maxErrorText)], "")
}

// tell sends one of MirrorMQ's requests, and asks for no answer.
func tell(ch *amqp091.Channel, request string, arguments Headers) error {
	_, err := ch.QueueDeclarePassive(request, false, false, false, true, arguments)
	return err
}

// loudLogger is like Client.loudLogger, and names the queue.
func (k *consumer) loudLogger() *slog.Logger { return k.client.loudLogger().With("queue", k.queue) }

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
		about(k.loudLogger(), deliveries).Error("handler panicked", "reason", shortText(caught.Value), "stack", string(caught.Stack))
	}
}

// logRetry logs an error that another attempt follows.
func (k *consumer) logRetry(failed []*Delivery, cause error) {
	logger := k.logger
	if k.requeues() {
		logger = k.loudLogger()
	}
	about(logger, failed).Warn("handler failed", "last", false, "reason", shortText(cause))
}

// logLast logs the error of a last attempt. Messages that no retry can help often come by the thousand, so they get
// one line for each logEvery, which has their total.
func (k *consumer) logLast(text string, failed []*Delivery, cause error) {
	attributes := []any{"last", true, "reason", shortText(cause)}
	if isUnusable(cause) {
		total, due := k.unusable.add(text, len(failed), time.Now())
		if !due {
			return
		}
		attributes = append(attributes, "total", total)
	}
	about(k.loudLogger(), failed).Warn(text, attributes...)
}

// repeats counts events by their log message, and says when to log one. It is safe for concurrent use.
type repeats struct {
	mu struct {
		sync.Mutex
		byText map[string]repeat
	}
}

type repeat struct {
	total  int
	logged time.Time
}

// add counts n events. It returns their total so far, and whether the caller should log them.
func (r *repeats) add(text string, n int, now time.Time) (total int, due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.byText == nil {
		r.mu.byText = map[string]repeat{}
	}
	one := r.mu.byText[text]
	one.total += n
	due = now.Sub(one.logged) >= logEvery
	if due {
		one.logged = now
	}
	r.mu.byText[text] = one
	return one.total, due
}
