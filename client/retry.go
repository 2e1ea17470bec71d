package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// ConsumerConfig.RetryPauses works as follows:
//
//  1. The consumer publishes a delayed copy of the failed message, and acks the original once the copy
//     is confirmed. So a crash may double the message, but can't lose it. A queue's own DelayedRetry
//     would need no copy, but it can neither take a list of pauses nor store an error.
//  2. The copy goes through the retry exchange, a fanout exchange to which only the consumer's queue is
//     bound. The default exchange would replace the routing key, which the dead letter needs.
//  3. After the last attempt the message is rejected with its error: see failure.go. RabbitMQ can't add
//     an error to a rejection. There the consumer publishes a last copy, without a delay and marked as
//     exhausted, and the consumer that gets the copy rejects it at once. Publishing to the dead-letter
//     exchange is no option, because a policy may name that exchange.
//  4. The copy asks a full queue to refuse it, instead of dropping another message. The consumer then
//     holds the original for the pause. A requeue would forget the attempt, so a message at the head of
//     a full queue would fail forever.

// Headers of a dead letter whose handler has failed, and of a retry with RetryPauses. With RabbitMQ, a
// dead letter has them only if its consumer has RetryPauses.
const (
	// ErrorHeader holds the text of the handler's latest error, cut to 1,024 bytes.
	ErrorHeader = "x-error"
	// AttemptsHeader holds the number of failed attempts, as an int64.
	AttemptsHeader = "x-failed-attempts"

	exchangeHeader  = "x-original-exchange"
	exhaustedHeader = "x-retries-exhausted"
)

const (
	// retryPrefix is the prefix of the names of retry exchanges.
	retryPrefix = "mirrormq.retry."
	// delaysCapability is announced by MirrorMQ from format level 3, at which x-delay takes effect too.
	delaysCapability = "mirrormq_link_producers"
	// A queue nacks a message with withinLimitsHeader if it has no room, whatever its overflow mode.
	withinLimitsHeader     = "x-mirrormq-within-limits"
	withinLimitsCapability = "mirrormq_within_limits"
)

// retrier schedules the retries of one consumer. It is safe for concurrent use.
type retrier struct {
	*consumer
	exchange string
	producer *Producer
	// copying is locked for reading from the publish of a copy until its original is settled.
	copying sync.RWMutex
}

// newRetrier waits for the publishing connection, as a consumer waits for its own.
func newRetrier(ctx context.Context, k *consumer) (*retrier, error) {
	// The producer has no observer, so that a copy stays in the trace of its original.
	p, err := k.client.awaitProducer(ctx, "retry", nil)
	if err != nil {
		return nil, err
	}
	k.held = make(chan *Delivery)
	return &retrier{consumer: k, exchange: retryExchange(k.queue), producer: p}, nil
}

// awaitProducer creates a producer for the SDK's own use. It tries until ctx ends, or a broker refuses the client.
func (c *Client) awaitProducer(ctx context.Context, name string, observer Observer) (*Producer, error) {
	pauses := backoff{least: c.config.MinBackoff, most: c.config.MaxBackoff}
	for {
		p, err := c.newProducer(ctx, ProducerConfig{Name: name}, observer)
		if err == nil {
			return p, nil
		}
		if isRefusal(err) || errors.Is(err, ErrClosed) || sleep(ctx, pauses.pause()) != nil {
			return nil, err
		}
	}
}

// closeSoon closes a producer from awaitProducer.
func (p *Producer) closeSoon() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = p.Close(ctx) // Each caller of the producer has got its own error.
}

// retryExchange returns the name of a queue's retry exchange. The name leaves room for the prefix of
// a waiting room.
func retryExchange(queue string) string {
	const longest = 200
	if len(queue) > longest {
		return fmt.Sprintf("%s%x", retryPrefix, sha256.Sum256([]byte(queue)))
	}
	return retryPrefix + queue
}

// declare creates the retry exchange. The broker deletes it together with the queue.
func (r *retrier) declare(ch *amqp091.Channel) error {
	// An exchange that never had a binding would stay, so check first that the queue exists.
	if err := (Queue{Name: r.queue}).check(ch); err != nil {
		return err
	}
	if err := (Exchange{Name: r.exchange, Kind: amqp091.ExchangeFanout, AutoDelete: true}).declare(ch); err != nil {
		return err
	}
	return Binding{Exchange: r.exchange, Queue: r.queue}.declare(ch)
}

// prepare declares all that the retries need on a connection's broker. A producer would declare a
// waiting room on its first use. But then a missing permission would show late, and RabbitMQ 3.10 loses
// a quorum queue with its confirmed messages if it is killed just after the queue's creation.
func (r *retrier) prepare(s *session, ch *amqp091.Channel) error {
	if err := r.declare(ch); err != nil || s.has(delaysCapability) {
		return r.explain(s, err)
	}
	for _, pause := range r.config.RetryPauses {
		if err := roomOf(r.exchange, pause).declare(ch); err != nil {
			return r.explain(s, err)
		}
	}
	return nil
}

// explain adds to a refusal of access all the permissions that the retries need on a connection's
// broker. It returns other errors unchanged.
func (r *retrier) explain(s *session, err error) error {
	if replyCode(err) != amqp091.AccessRefused {
		return err
	}
	names := r.exchange
	if !s.has(delaysCapability) {
		names += " and " + roomPrefix + "*." + r.exchange
	}
	return fmt.Errorf("client: for RetryPauses, grant the user configure, write and read on %s, and write and read on the queue %s: %w", names, r.queue, err)
}

// admit prepares a delivery for the handler. If the delivery is an exhausted copy, admit rejects it and
// returns false.
func (r *retrier) admit(d *Delivery) bool {
	// A held delivery knows its attempt. With another exchange, the headers are about another queue.
	if d.original == nil && d.Exchange == r.exchange {
		deaths, _ := d.Headers["x-death"].([]any)
		exhausted := d.Headers[exhaustedHeader] == true
		if exhausted && len(deaths) == 0 {
			_ = d.Reject() // If this fails, the delivery is stale and the broker redelivers the message.
			return false
		}
		// An exhausted copy that has died was sent back from the dead letters, and starts again.
		failed, _ := d.Headers[AttemptsHeader].(int64)
		if !exhausted {
			d.Attempt = int(min(max(failed, 0), int64(len(r.config.RetryPauses)))) + 1
		}
		if len(deaths) == 0 {
			delete(d.Headers, "x-death")
		}
		d.Exchange, _ = d.Headers[exchangeHeader].(string)
	}
	original := d.Message
	original.Headers = maps.Clone(d.Headers)
	d.original = &original
	return true
}

// fail gives failed deliveries their next attempt, if they have one left. It overwrites the slice.
func (r *retrier) fail(run phases, failed []*Delivery, cause error) {
	var again, exhausted []*Delivery
	for _, d := range slices.DeleteFunc(failed, (*Delivery).discardIfStale) {
		if r.isLast(d, cause) {
			exhausted = append(exhausted, d)
		} else {
			again = append(again, d)
		}
	}
	if len(exhausted) > 0 {
		r.giveUp(run, exhausted, cause)
	}
	if len(again) > 0 {
		r.logRetry(again, cause)
		r.schedule(run, again, cause)
	}
}

// awaitCopies waits until the originals of all published copies are settled. That takes at most closeTimeout.
// REQUIRES: phases.handling has ended, so that no further copy is published.
func (r *retrier) awaitCopies() {
	r.copying.Lock()
	defer r.copying.Unlock()
}

// schedule replaces failed deliveries by their copies.
func (r *retrier) schedule(run phases, failed []*Delivery, cause error) {
	r.copying.RLock()
	defer r.copying.RUnlock()
	if run.handling.Err() != nil {
		return // The close of the subscription releases the originals.
	}
	// The wait for the confirms outlasts Drain. Otherwise an original would return although its copy is stored.
	confirming, cancel := outlast(run.handling, closeTimeout)
	defer cancel()
	copies := make([]Message, len(failed))
	for i, d := range failed {
		copies[i] = r.copyOf(d, cause)
	}
	var refused *BatchError
	if errors.As(r.producer.PublishBatch(confirming, copies), &refused) {
		_ = r.client.call(run.taking, r.declare) // Somebody may have deleted the exchange. The next failure tries again.
	} else {
		refused = &BatchError{Errors: make([]error, len(failed))}
	}
	for i, d := range failed { // If a settlement fails, the broker redelivers the message.
		last, err := r.isLast(d, cause), r.explain(d.subscription.session, refused.Errors[i])
		if !last {
			r.client.counts.retried.Add(1)
		}
		switch {
		case err == nil:
			_ = d.settle(replaced)
		case last:
			r.logger.Warn("could not publish a failed message again: rejecting it without the error's text", "message", d.MessageID, "reason", err)
			_ = d.Reject()
		default:
			r.logger.Warn("could not publish a failed message again: holding it until its retry", "message", d.MessageID, "reason", err)
			go r.hold(d, r.pauseAfter(d, cause))
		}
	}
}

// hold hands a delivery to the consumer again after its pause. It returns early when the delivery's
// subscription is closed, which releases the message.
func (r *retrier) hold(d *Delivery, pause time.Duration) {
	closed := d.subscription.done
	select {
	case <-time.After(pause):
	case <-closed:
		return
	}
	d.Message = *d.original
	d.Attempt++
	select {
	case r.held <- d:
	case <-closed:
	}
}

// isLast reports whether a delivery has no retry left after an error.
func (r *retrier) isLast(d *Delivery, cause error) bool {
	return isFinal(cause) || d.Attempt < 1 || d.Attempt > len(r.config.RetryPauses)
}

// pauseAfter returns the pause before a delivery's next attempt. REQUIRES: isLast is false.
func (r *retrier) pauseAfter(d *Delivery, cause error) time.Duration {
	return cmp.Or(chosenPause(cause), r.config.RetryPauses[d.Attempt-1])
}

// copyOf returns the message that replaces a failed delivery.
func (r *retrier) copyOf(d *Delivery, cause error) Message {
	m := *d.original
	headers := Headers{}
	maps.Copy(headers, withoutDeaths(m.Headers))
	for _, name := range []string{"x-delay", "x-opt-delivery-time", "x-delivery-count", "x-acquired-count", exhaustedHeader} {
		delete(headers, name)
	}
	maps.Copy(headers, reasonOf(d, cause))
	headers[exchangeHeader] = m.Exchange
	// The broker accepts only the publisher's own UserID, and a delayed message can't have a TTL everywhere.
	m.Exchange, m.Headers, m.UserID, m.TTL = r.exchange, headers, "", 0

	// The broker that delivered the message is known even while the producer reconnects.
	from := d.subscription.session
	if from.isMirrorMQ {
		// A queue with Deduplication would confirm and drop the copy, unless it has this header. The
		// capabilities don't tell, because the cluster may have been upgraded since the connection began.
		headers["x-death"] = []any{}
	}
	if from.has(withinLimitsCapability) {
		headers[withinLimitsHeader] = true
	}
	switch {
	case r.isLast(d, cause):
		headers[exhaustedHeader] = true
	case from.has(delaysCapability):
		m.DeliverAfter = r.pauseAfter(d, cause)
	default:
		m.Delay = r.pauseAfter(d, cause)
	}
	return m
}
