package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A source counts each message that returns unacked against its queue's delivery limit, and drops the
// message at that limit. So a pump outlasts the failures of its destination. It keeps its consumer and
// its messages, and connects only the destination again.

// errDestination marks the errors of a destination.
var errDestination = errors.New("destination")

func atSource(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("source %w", err)
}

func atDestination(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w %w", errDestination, err)
}

// survive returns nil if the transfer can go on after an error. It may wait for the destination.
func (t *transfer) survive(ctx context.Context, err error) error {
	if ctx.Err() != nil || !errors.Is(err, errDestination) {
		return err
	}
	if refusal := t.to.refusal(); refusal != nil && (refusal.Code == amqp091.PreconditionFailed || t.redial != nil) {
		err = t.reopen(refusal, err)
	}
	if err == nil || t.redial == nil {
		return err
	}
	return t.reconnect(ctx, err)
}

// reconnect replaces the destination. It fails only if ctx ends or the source fails.
func (t *transfer) reconnect(ctx context.Context, cause error) error {
	t.lastAnswers()
	t.to.disconnect()
	if err := t.sendAcks(); err != nil {
		return err
	}
	for cause != nil && ctx.Err() == nil {
		t.attempt.down(cause)
		if err := t.sleep(ctx, time.After(t.reconnectDelay)); err != nil {
			return err
		}
		to, err := t.redial(ctx)
		cause = atDestination(err)
		if err == nil {
			t.to, t.alone, t.window = to, nil, 1
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if t.from.exactlyOnce() && !hasCapability(t.To.Connection.Properties, entry.LinkProducerCapability) {
		return errors.New("the destination has changed to a broker that can't recognize repeated messages")
	}
	t.showState()
	return nil
}

// sleep waits for a timer, or for good if the timer is nil. It fails if ctx ends or the source fails.
func (t *transfer) sleep(ctx context.Context, timer <-chan time.Time) error {
	select {
	case <-timer:
	case <-t.from.failed():
	case <-ctx.Done():
	}
	return cmp.Or(ctx.Err(), atSource(t.from.failure()))
}

// showState sets the link's state. REQUIRES: both ends are connected.
func (t *transfer) showState() {
	if t.aside.denied > 0 {
		t.attempt.down(t.aside.denial)
		return
	} else if t.stalled {
		t.attempt.down(fmt.Errorf("%s: %s", stallNotice, t.aside.reason))
		return
	}
	t.attempt.Running(t.from.exactlyOnce() && !t.inexact)
	if t.aside.reason != "" {
		t.attempt.waiting(t.aside.reason)
	}
}

// noteFit lowers the next attempt's prefetch if this one's messages did not fit into memory. A pump
// stops reading then, and a source closes such a connection after a while. With the same prefetch, each
// attempt would end in this way for as long as the destination takes nothing.
func (t *transfer) noteFit() {
	if fitting := t.attempt.fitting; fitting != nil {
		*fitting = 0
		if t.from.isFull() {
			*fitting = max((t.unacked+len(t.incoming))/2, 1)
		}
	}
}

// fit lowers a prefetch count as noteFit has decided.
func (a *Attempt) fit(prefetch int) int {
	if a.fitting == nil || *a.fitting == 0 {
		return prefetch
	}
	return min(prefetch, *a.fitting)
}
