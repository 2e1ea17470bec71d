package client

// Delivery is a message that was delivered from a queue. It is settled once: by the handler's
// result, or by Ack, Reject, Requeue or Fail. The settlement is sent asynchronously. If the connection
// breaks before the settlement is sent, the message is delivered again.
type Delivery struct {
	Message
	// Queue is the queue that delivered the message.
	Queue string
	// Redelivered means that the message may have been handled before.
	Redelivered bool
	// Identity is the same in each delivery of one message from one queue, and differs for all other messages,
	// even for copies of the same publish. It needs ConsumerConfig.Identities, and is empty if the broker can't
	// promise that: RabbitMQ never can, nor can MirrorMQ with a weakened --fsync.
	Identity string
	// Attempt counts the handler's calls for this delivery, starting at 1. With
	// ConsumerConfig.RetryPauses or RetryIn, it includes the calls before the pauses.
	Attempt int

	subscription *subscription
	tag          uint64
	routingKey   string // as it was received
	settled      bool
	original     *Message // the message before the handler saw it; set only with RetryPauses
	// pausedAttempts counts the attempts before the message paused in its queue: see pausedHeader.
	pausedAttempts int
}

// Ack removes the message from its queue. It returns ErrSettled if the delivery is already settled,
// or ErrStale if the connection is gone and the message will be delivered again. It doesn't wait for the
// broker: see AckAndWait.
func (d *Delivery) Ack() error { return d.settle(ack) }

// Reject removes the message from its queue and dead-letters it. Without a dead-letter exchange the
// message is dropped. To tell the dead letter why, let the handler return the function [Reject]'s error instead.
func (d *Delivery) Reject() error { return d.settle(reject) }

// Requeue puts the message back at its original position in the queue, for any consumer. That counts
// against the queue's DeliveryLimit, unless the queue has DelayedRetry.
func (d *Delivery) Requeue() error { return d.settle(requeue) }

// Fail is like Requeue, and reports a failed attempt. In a queue with DelayedRetry, only failures
// count against the DeliveryLimit.
func (d *Delivery) Fail() error { return d.settle(failure) }

func (d *Delivery) settle(how settlement) error { return d.settleWith(how, nil) }

// settleWith is like settle. The reason, if any, holds the headers for the dead letter of a rejection.
func (d *Delivery) settleWith(how settlement, reason Headers) error {
	if err := d.checkUnsettled(); err != nil {
		return err
	}
	d.settled = true
	s := d.subscription
	if s.noAck {
		return nil
	}
	if !s.settle(d.tag, how, reason) {
		s.counts.stale.Add(1)
		return ErrStale
	}
	switch how {
	case ack, ackedByReceipt:
		s.counts.acked.Add(1)
	case reject:
		s.counts.rejected.Add(1)
	case requeue, failure, release:
		s.counts.requeued.Add(1)
	}
	return nil
}

func (d *Delivery) checkUnsettled() error {
	switch {
	case d == nil || d.subscription == nil:
		return invalid("a Delivery that no consumer has received can't be settled")
	case d.settled:
		return ErrSettled
	}
	return nil
}

// receivedHeaders returns the headers without the handler's changes, as far as the consumer has kept them.
func (d *Delivery) receivedHeaders() Headers {
	if d.original != nil {
		return d.original.Headers
	}
	return d.Headers
}

// discardIfStale reports whether the delivery's connection is gone, and counts the delivery if so. The
// broker will redeliver such a message, so the consumer must not handle it twice.
func (d *Delivery) discardIfStale() bool {
	s := d.subscription
	if s.noAck || !s.channel.IsClosed() {
		return false
	}
	s.counts.stale.Add(1)
	return true
}
