package pumps

import "time"

// A transfer has one consumer at a time. It cancels the consumer when Pump.Until is closed, or when one
// more delivery would exceed Pump.Limit.
//
//	from                    event                               to
//	noConsumer              the source accepts a consumer       consuming
//	consuming               stop, soon after an ack             withholding
//	consuming               stop, otherwise                     cancelling
//	withholding             prefetch full, or cancelDelay over  cancellingWithoutAcks
//	both cancelling states  the deliveries end                  cancelled
//
// If the deliveries end in the state consuming or withholding, the consumer is lost.
//
// Why withhold acks? A quorum queue of RabbitMQ answers a cancel before the deliveries that recent acks
// have caused, and then counts those as failed. So no delivery may be on its way at the cancel.

// cancelDelay is how long a source may take to deliver the messages that an ack has made room for.
const cancelDelay = 500 * time.Millisecond

type intakeState uint8

const (
	noConsumer intakeState = iota // before the first consumer, and after one was lost or abandoned
	consuming
	withholding
	cancellingWithoutAcks
	cancelling
	cancelled
)

// intake is the state of a transfer's consumer.
type intake struct {
	state   intakeState
	credit  int // the consumer's prefetch count
	kept    int // messages of earlier consumers that stay unacked
	unacked int // messages of all consumers that were received, and whose acks are not sent
	// invitedAt is when the source last got room for more deliveries: by an ack, or by a new consumer.
	invitedAt time.Time
	cancelAt  time.Time // when the state withholding ends at the latest
}

// isOpen reports whether deliveries may still come.
func (in *intake) isOpen() bool { return in.state != noConsumer && in.state != cancelled }

// planConsumer returns the next consumer's prefetch count, which is at most the given one, and whether
// that consumer begins with a trial. The count is 0 if the messages that are set aside would fill the
// rest of the limit.
func (t *transfer) planConsumer(prefetch int) (credit int, onTrial bool) {
	t.intake.state = noConsumer
	t.intake.kept = t.aside.count
	t.intake.credit = prefetch
	if t.rules.limit > 0 {
		t.intake.credit = min(prefetch, t.rules.limit-t.acks.sent-t.intake.kept)
	}
	onTrial = t.rules.cautious && !t.trial.proven && t.intake.credit > 1
	t.trial.reset(onTrial)
	return t.intake.credit, onTrial
}

// consumerStarted follows planConsumer, once the source has accepted the consumer.
func (t *transfer) consumerStarted(now time.Time) {
	t.intake.state = consuming
	t.intake.invitedAt = now
	t.showState()
}

// consumerEnded records that no more deliveries come.
func (t *transfer) consumerEnded() {
	switch t.intake.state {
	case cancelling, cancellingWithoutAcks, cancelled:
		t.intake.state = cancelled
	default:
		t.intake.state = noConsumer
	}
}

// stop begins to end the consumer. It does nothing if that has begun already.
func (t *transfer) stop(now time.Time) {
	if t.intake.state != consuming {
		return
	}
	t.intake.cancelAt = t.intake.invitedAt.Add(cancelDelay)
	if !t.rules.cancelsInOrder && now.Before(t.intake.cancelAt) {
		t.intake.state = withholding
		return
	}
	t.intake.state = cancelling
	t.effects.cancel = true
}

// cancelIfQuiet ends the state withholding once no delivery can be on its way.
func (t *transfer) cancelIfQuiet(now time.Time) {
	in := &t.intake
	isFull := in.unacked >= in.kept+in.credit
	if in.state == withholding && (isFull || !now.Before(in.cancelAt)) {
		in.state = cancellingWithoutAcks
		t.effects.cancel = true
	}
}

// dueAcks returns the acks to send now. Each ack lets the source deliver one more message. If that would
// exceed the limit, dueAcks stops the consumer, and the acks wait for its end. A new consumer takes the rest.
func (t *transfer) dueAcks(now time.Time) []ack {
	in := &t.intake
	if t.acks.covered == 0 || in.state == withholding || in.state == cancellingWithoutAcks {
		return nil
	}
	// This is the most that the source can have delivered in all, once these acks are sent.
	mayBeDelivered := t.acks.sent + t.acks.covered + in.kept + in.credit
	if t.rules.limit > 0 && in.isOpen() && mayBeDelivered > t.rules.limit {
		t.stop(now)
		return nil
	}
	return t.acks.prepared
}

// acksSent records that the result of dueAcks has gone to the source.
func (t *transfer) acksSent(now time.Time) {
	t.intake.unacked -= t.acks.covered
	t.intake.invitedAt = now
	t.acks = acks{prepared: t.acks.prepared[:0], sent: t.acks.sent + t.acks.covered}
}
