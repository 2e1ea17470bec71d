package pumps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// A source counts each message that returns unacked against its queue's delivery limit, and drops the
// message at that limit. So a pump outlasts the failures of its destination. It keeps its consumer and
// its messages, and connects only the destination again.

// errDestination marks the errors of a destination.
var errDestination = errors.New("destination")

// AtSource says that an error, unless it is nil, has occurred at the source.
func AtSource(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("source %w", err)
}

// AtDestination is like AtSource, for the destination.
func AtDestination(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w %w", errDestination, err)
}

// survive returns nil if the transfer can go on after an error. It may wait for the destination.
func (d *driver) survive(ctx context.Context, err error) error {
	if ctx.Err() != nil || !errors.Is(err, errDestination) {
		return err
	}
	canRedial := d.pump.Redial != nil
	if refusal := d.to.refusal(); refusal != nil && (refusal.Code == amqp091.PreconditionFailed || canRedial) {
		err = d.reopen(refusal, err)
	}
	if err == nil || !canRedial {
		return err
	}
	return d.reconnect(ctx, err)
}

// reopen continues after the destination has closed the channel because of one message. The destination
// does not say which message, so the pump publishes one at a time until the refusal repeats.
func (d *driver) reopen(refusal *amqp091.Error, cause error) error {
	_, _ = d.awaitFlight() // The results are not needed: a returned message is republished, and then returned again.
	t := d.transfer
	culprit := t.blame()
	adapted, err := d.to.reopen()
	switch {
	case adapted || err != nil:
	case culprit == nil:
		t.window.beginSingleFile(time.Now())
	case refusal.Code == amqp091.PreconditionFailed:
		t.giveUp(culprit, "the destination refuses a message: "+refusal.Reason)
	case textTopicForbidden.IsIn(refusal.Reason):
		t.deny(culprit, culprit.keyRoute(), cause)
	default:
		t.deny(culprit, culprit.exchangeRoute(), cause)
	}
	d.applyEffects()
	return AtDestination(err)
}

// reconnect replaces the destination. It fails only if ctx ends or the source fails.
func (d *driver) reconnect(ctx context.Context, cause error) error {
	d.awaitLastAnswers()
	d.to.Disconnect()
	if err := d.sendAcks(); err != nil {
		return err
	}
	for cause != nil && ctx.Err() == nil {
		d.attempt.Down(cause)
		if err := d.sleep(ctx, time.After(d.pump.ReconnectDelay)); err != nil {
			return err
		}
		to, err := d.pump.Redial(ctx)
		cause = AtDestination(err)
		if err == nil {
			d.to = to
			d.transfer.changeDestination()
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if o := d.from.exactlyOnce(); o != nil && !o.suits(d.pump.To.Connection.Properties) {
		return errors.New("the destination has changed to a broker that recognizes repeated messages differently, or not at all")
	}
	d.transfer.showState()
	d.applyEffects()
	return nil
}

// awaitLastAnswers waits briefly for the last confirms of a destination, so that the pump does not pass
// those messages again.
func (d *driver) awaitLastAnswers() {
	defer time.AfterFunc(closeTimeout, d.to.abort).Stop()
	_, _ = d.awaitFlight() // The caller already has its error.
}

// sleep waits for a timer, or for good if the timer is nil. It fails if ctx ends or the source fails.
func (d *driver) sleep(ctx context.Context, timer <-chan time.Time) error {
	select {
	case <-timer:
	case <-d.from.failed():
	case <-ctx.Done():
	}
	return cmp.Or(ctx.Err(), AtSource(d.from.Failure()))
}

// noteFit lowers the next attempt's prefetch if this one's messages did not fit into memory. A pump
// stops reading then, and a source closes such a connection after a while. With the same prefetch, each
// attempt would end in this way for as long as the destination takes nothing.
func (d *driver) noteFit() {
	if fitting := d.attempt.Fitting; fitting != nil {
		*fitting = 0
		if d.from.isFull() {
			*fitting = max((d.transfer.intake.unacked+len(d.incoming))/2, 1)
		}
	}
}
