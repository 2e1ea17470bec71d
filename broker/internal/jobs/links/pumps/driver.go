package pumps

import (
	"cmp"
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// driver does the I/O of a transfer, and reads the clock for it. One goroutine owns it. outage.go has
// its methods for a destination that fails.
type driver struct {
	pump     *Pump
	attempt  *link.Attempt
	transfer *transfer
	from     Source
	to       Destination
	incoming <-chan *message // the deliveries of the latest consumer
}

// Transfer passes messages from one end to the other, and closes the source.
func (p *Pump) Transfer(ctx context.Context, a *link.Attempt, from Source, to Destination) error {
	t := newTransfer(p.rules(), p.proven)
	d := &driver{pump: p, attempt: a, transfer: t, from: from, to: to}
	err := d.runConsumers(ctx)
	if err != nil {
		d.abandon()
	}
	t.releaseWaiting()
	d.applyEffects()
	p.Acked = t.acks.sent
	p.proven = t.trial.proven
	closeErr := from.close(err == nil)
	return cmp.Or(err, AtSource(closeErr))
}

func (p *Pump) rules() transferRules {
	isAMQP10 := p.From == nil
	return transferRules{
		prefetch:       p.prefetch(),
		limit:          p.Limit,
		cautious:       p.Cautious,
		oneExchange:    p.OneExchange,
		cancelsInOrder: isAMQP10 || hasCapability(p.From.Connection.Properties, entry.IdentityCapability),
		outwaitsRoutes: p.Until == nil || p.Resume != nil,
	}
}

// runConsumers runs one consumer after another, until Pump.Limit or Pump.Until ends the transfer.
func (d *driver) runConsumers(ctx context.Context) error {
	for !d.transfer.hasReachedLimit() && !base.IsClosed(d.pump.Until) {
		if err := d.runConsumer(ctx); err != nil {
			return err
		}
		if d.pump.Resume != nil && d.transfer.aside.count > 0 {
			if err := d.pump.Resume(); err != nil {
				return err
			}
		}
	}
	return nil
}

// runConsumer runs until the consumer has ended, and all its messages are acked or set aside.
func (d *driver) runConsumer(ctx context.Context) error {
	t := d.transfer
	credit, onTrial := t.planConsumer(d.attempt.Fit(d.pump.prefetch()))
	if credit == 0 {
		return d.sleep(ctx, nil) // Only the end of ctx, or a failure of the source, ends this wait.
	}
	incoming, err := d.from.consume(credit, onTrial)
	if err != nil {
		return AtSource(err)
	}
	d.incoming = incoming
	t.consumerStarted(time.Now())
	d.applyEffects()
	if d.pump.OnConsume != nil {
		d.pump.OnConsume()
	}
	for t.isBusy() {
		if err := d.round(ctx); err != nil {
			return err
		}
	}
	if t.intake.state != cancelled {
		return AtSource(cmp.Or(d.from.Failure(), d.from.cancelled()))
	}
	return nil
}

// round publishes or waits, takes the destination's answers, and acks what is confirmed.
func (d *driver) round(ctx context.Context) error {
	err := d.publishOrWait(ctx)
	if err == nil {
		err = d.collectConfirms(ctx)
	}
	if err != nil {
		err = d.survive(ctx, err)
	}
	if err == nil {
		err = d.sendAcks()
	}
	if err != nil {
		return err
	}
	d.transfer.showStall()
	d.applyEffects()
	return nil
}

// publishOrWait publishes one batch, or waits until something else happens. Refused messages go first.
func (d *driver) publishOrWait(ctx context.Context) error {
	if err := cmp.Or(ctx.Err(), AtSource(d.from.Failure()), AtDestination(d.to.Failure())); err != nil {
		return err
	}
	t := d.transfer
	t.tick(time.Now())
	d.applyEffects()
	room := t.room(d.to)
	batch := t.takeRefused(room)
	if len(batch) == 0 {
		batch = d.await(ctx, room)
	}
	defer clear(batch) // A batch may share its array with t.refused, which must not keep the bodies in memory.
	return d.publish(t.launch(batch, d.to))
}

// await waits for the next event. If that is a delivery, it returns up to room messages.
func (d *driver) await(ctx context.Context, room int) []*message {
	t := d.transfer
	// A channel stays nil if its event is of no interest now.
	var incoming <-chan *message
	var until, answered <-chan struct{}
	var due <-chan time.Time
	if room > 0 && t.intake.isOpen() {
		incoming = d.incoming
	}
	if t.intake.state == consuming {
		until = d.pump.Until
	}
	if len(t.flight.messages) > 0 {
		answered = t.flight.messages[0].confirm.Done()
	}
	if at := t.wakeAt(); !at.IsZero() {
		due = time.After(time.Until(at))
	}
	select {
	case first, isOpen := <-incoming:
		if isOpen {
			return d.receive(first, room)
		}
		t.consumerEnded()
	case <-until:
		t.stop(time.Now())
	case <-due:
	case <-answered:
	case <-d.from.failed():
	case <-d.to.failed():
	case <-ctx.Done():
	}
	return nil
}

// receive returns a batch of the given delivery and of those that have arrived behind it.
func (d *driver) receive(first *message, room int) []*message {
	batch := make([]*message, min(room, 1+len(d.incoming)))
	batch[0] = first
	for i := 1; i < len(batch); i++ {
		batch[i] = <-d.incoming
	}
	d.transfer.receive(batch)
	return batch
}

// publish writes the result of transfer.launch to the destination.
func (d *driver) publish(batch []*message) error {
	d.applyEffects()
	if len(batch) == 0 {
		return nil
	}
	for _, m := range batch {
		mayBeStored := m.wasPublished() && !m.returned && !m.dropped
		if mayBeStored && d.pump.Repeat != nil {
			d.pump.Repeat(&m.out)
		}
		m.forgetAnswer()
		if m.dropped {
			m.confirm = confirmed
		}
	}
	if err := d.from.check(); err != nil {
		return AtSource(err)
	}
	if d.pump.Check != nil {
		if err := d.pump.Check(); err != nil {
			return err
		}
	}
	if err := d.to.publish(batch); err != nil {
		return AtDestination(cmp.Or(d.to.Failure(), err))
	}
	return nil
}

// collectConfirms settles the oldest messages in flight, as far as they are confirmed. It does not wait.
func (d *driver) collectConfirms(ctx context.Context) error {
	n := 0
	for _, m := range d.transfer.flight.messages {
		if !base.IsClosed(m.confirm.Done()) {
			break
		}
		if !m.confirm.Acked() {
			return d.backOff(ctx)
		}
		n++
	}
	// Look for returns only after the confirms. A broker returns a message and then confirms it, so the
	// other order could ack a message that no queue has.
	if d.to.hasReturns() {
		return d.backOff(ctx)
	}
	if n > 0 {
		d.transfer.confirm(n, time.Now())
	}
	return nil
}

// sendAcks ends a trial if it can, and then sends the acks that are due.
func (d *driver) sendAcks() error {
	t := d.transfer
	d.applyEffects() // The released messages may end d.from.isFull.
	if widen := t.endTrial(d.from.isFull(), time.Now()); widen != widenNot {
		if err := d.from.widen(widen == widenByOne); err != nil {
			return AtSource(err)
		}
	}
	acks := t.dueAcks(time.Now())
	d.applyEffects()
	if len(acks) == 0 {
		return nil
	}
	if err := d.from.ack(acks); err != nil {
		return AtSource(err)
	}
	t.acksSent(time.Now())
	return nil
}

// awaitFlight waits for the answers to all messages in flight, and lets the transfer sort them. It returns
// the results of destination.takeReturns.
func (d *driver) awaitFlight() (reason string, err error) {
	flight := d.transfer.flight.messages
	for _, m := range flight {
		if m.wasPublished() {
			select {
			case <-m.confirm.Done():
			case <-d.to.failed():
			}
		}
	}
	isConfirmed := make([]bool, len(flight))
	for i, m := range flight {
		isConfirmed[i] = m.wasPublished() && m.confirm.Acked()
	}
	reason, err = d.to.takeReturns(flight) // As in collectConfirms, the returns come second.
	d.transfer.sortFlight(isConfirmed)
	d.applyEffects()
	return reason, err
}

// backOff handles a nack or a return, and pauses before the refused messages are published again.
func (d *driver) backOff(ctx context.Context) error {
	reason, err := d.awaitFlight()
	if err != nil && d.pump.Redeclare != nil { // The only error is a return from the default exchange.
		reason = "the destination's queue was deleted"
		err = d.pump.Redeclare()
	}
	if err := cmp.Or(d.to.Failure(), err); err != nil {
		return AtDestination(err)
	}
	if err := d.sendAcks(); err != nil {
		return err
	}
	pause := d.transfer.backOff(reason, time.Now())
	d.applyEffects()
	if pause == 0 {
		return nil
	}
	select {
	case <-time.After(pause):
	case <-d.from.failed():
	case <-d.to.failed():
	case <-ctx.Done():
	}
	return nil
}

// abandon ends a transfer that was stopped or has failed. It acks what the destination still confirms.
func (d *driver) abandon() {
	d.noteFit()
	d.awaitLastAnswers()
	d.transfer.consumerEnded()
	_ = d.sendAcks() // The source requeues whatever stays unacked.
}

// applyEffects carries out the transfer's effects, and clears them. It must run before the driver waits.
func (d *driver) applyEffects() {
	fx := &d.transfer.effects
	for _, m := range fx.released {
		d.from.release(m)
	}
	for _, n := range fx.notices {
		switch n.kind {
		case noticeRunning:
			d.attempt.Running(d.from.exactlyOnce() != nil && !d.pump.Inexact)
		case noticeWaiting:
			d.attempt.Waiting(n.reason)
		case noticeDown:
			d.attempt.Down(n.err)
		}
	}
	if fx.passed > 0 {
		d.attempt.Passed(fx.passed)
	}
	if fx.cancel {
		d.from.cancel()
	}
	clear(fx.released)
	*fx = effects{released: fx.released[:0]}
}
