package links

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// maxWindow limits how many messages may await their confirms. maxBatch limits the messages per write.
	maxWindow = 2048
	maxBatch  = 256
	// After a refusal the pump pauses. The pause doubles from minPause to maxPause while refusals repeat.
	minPause = 10 * time.Millisecond
	maxPause = 2 * time.Second
	// For singleFileTime after a refusal, the pump has only one message in flight. Otherwise a later
	// message could overtake a refused one whenever a full queue gains a little room.
	singleFileTime = 5 * time.Second
	// cancelDelay is how long a source may take to deliver the messages that an ack has made room for.
	cancelDelay = 500 * time.Millisecond
)

// transfer is the state of one run of a pump. One goroutine owns it. A message passes through
// t.incoming, t.flight and t.acks. A message that must wait goes to t.refused, and then to t.flight.
type transfer struct {
	*Pump
	attempt *Attempt
	from    source
	to      destination

	incoming   <-chan *message // nil once the consumer has ended
	credit     int             // the consumer's prefetch count
	kept       int             // messages of earlier consumers that stay unacked
	cancelling bool
	onTrial    bool       // see pump_trial.go
	stalled    bool       // see showStall
	tried      *message   // the message that fills the trial's consumer, or nil
	flight     []*message // in the order of publishing
	refused    []*message // Invariant: older than all of t.incoming and newer than all of t.flight, unless they were set aside.
	alone      *message   // the last published message, if no other was in flight
	probing    bool       // the last published message must stay alone: see destination.mayRefuse
	aside      aside
	acks       []ack // not yet sent
	settled    int   // the number of messages that t.acks covers

	// These fields serve the method prepareCancel.
	unacked  int // messages that were read from t.incoming, and whose acks are not sent
	lastAck  time.Time
	cancelAt <-chan time.Time // not nil while the acks are withheld

	// window limits the length of t.flight. It starts at 1, and grows with each confirm. The slow start
	// helps if one message makes the destination close the channel: the next attempts then don't pass
	// the preceding messages again and again.
	window      int
	lastRefusal time.Time
	pause       time.Duration // 0 unless the last answer was a refusal
}

// transfer passes messages from one end to the other, and closes the source.
func (p *Pump) transfer(ctx context.Context, a *Attempt, from source, to destination) error {
	t := &transfer{Pump: p, attempt: a, from: from, to: to, window: 1}
	t.aside.unrouted, p.Acked = map[route][]*message{}, 0
	var err error
	for err == nil && (p.Limit == 0 || p.Acked < p.Limit) && !base.IsClosed(p.Until) {
		err = t.consume(ctx)
		if err == nil && p.resume != nil && t.aside.count > 0 {
			err = p.resume()
		}
	}
	if err != nil {
		t.abandon()
	}
	for _, waiting := range t.aside.unrouted {
		for _, m := range waiting {
			from.release(m)
		}
	}
	closeErr := from.close(err == nil)
	return cmp.Or(err, atSource(closeErr))
}

// consume runs one consumer, until the consumer has ended and all its messages are acked or set aside.
func (t *transfer) consume(ctx context.Context) (err error) {
	t.credit, t.kept, t.cancelling = t.attempt.fit(t.prefetch()), t.aside.count, false
	if t.Limit > 0 {
		t.credit = min(t.credit, t.Limit-t.Acked-t.kept)
	}
	if t.credit == 0 { // Only the messages that were set aside are missing from the limit.
		return t.sleep(ctx, nil)
	}
	t.onTrial, t.tried, t.stalled = t.cautious && !t.proven && t.credit > 1, nil, false
	if t.incoming, err = t.from.consume(t.credit, t.onTrial); err != nil {
		return atSource(err)
	}
	t.lastAck, t.cancelAt = time.Now(), nil // A new consumer causes deliveries, as an ack does.
	t.showState()
	if t.onConsume != nil {
		t.onConsume()
	}
	for t.incoming != nil || len(t.flight)+len(t.refused) > 0 || t.awaitsRoutes() {
		if err = t.step(ctx); err == nil {
			err = t.collectConfirms(ctx)
		}
		if err != nil {
			err = t.survive(ctx, err)
		}
		if err != nil {
			return err
		}
		if err := t.sendAcks(); err != nil {
			return err
		}
		t.showStall()
	}
	if !t.cancelling {
		return atSource(cmp.Or(t.from.failure(), t.from.cancelled()))
	}
	return nil
}

// step publishes one batch, or waits until something else happens.
func (t *transfer) step(ctx context.Context) error {
	if err := cmp.Or(ctx.Err(), atSource(t.from.failure()), atDestination(t.to.failure())); err != nil {
		return err
	}
	room := min(t.window-len(t.flight), maxBatch)
	if len(t.flight) > 0 && (t.probing || len(t.refused) > 0 && t.to.mayRefuse(t.refused[0])) {
		room = 0
	}
	if n := min(room, len(t.refused)); n > 0 {
		batch := t.refused[:n:n]
		t.refused = t.refused[n:]
		defer clear(batch)
		return t.publish(batch)
	}
	incoming, until := t.incoming, t.Until
	if room <= 0 {
		incoming = nil
	}
	if t.cancelAt != nil && t.unacked >= t.kept+t.credit {
		t.cancel()
	}
	if t.cancelling || t.cancelAt != nil {
		until = nil
	}
	var answered <-chan struct{}
	if len(t.flight) > 0 {
		answered = t.flight[0].confirm.Done()
	}
	select {
	case m, ok := <-incoming:
		if !ok {
			t.incoming = nil
			return nil
		}
		batch := make([]*message, min(room, 1+len(incoming)))
		batch[0] = m
		for i := 1; i < len(batch); i++ {
			batch[i] = <-incoming
		}
		t.unacked += len(batch)
		if t.onTrial {
			t.tried = m
		}
		return t.publish(batch)
	case <-until:
		t.prepareCancel()
	case <-t.cancelAt:
		t.cancel()
	case <-t.aside.retry:
		t.retryRoutes()
	case <-answered:
	case <-t.from.failed():
	case <-t.to.failed():
	case <-ctx.Done():
	}
	return nil
}

// prepareCancel ends the consumer once no delivery is on its way. A quorum queue of RabbitMQ answers a
// cancel before the deliveries that recent acks have caused, and then counts those as failed. So the pump
// withholds its acks, and cancels when its prefetch is full, or cancelDelay after its last ack.
func (t *transfer) prepareCancel() {
	delay := cancelDelay - time.Since(t.lastAck)
	// A MirrorMQ sends its last delivery before it answers a cancel. From is nil for AMQP 1.0.
	if delay <= 0 || t.From == nil || hasCapability(t.From.Connection.Properties, entry.IdentityCapability) {
		t.cancel()
	} else {
		t.cancelAt = time.After(delay)
	}
}

func (t *transfer) cancel() {
	if !t.cancelling && t.incoming != nil {
		t.cancelling = true
		t.from.cancel()
	}
}

func (t *transfer) publish(batch []*message) error {
	batch = slices.DeleteFunc(batch, t.divert)
	n := slices.IndexFunc(batch, t.to.mayRefuse)
	if t.probing = n == 0 && len(t.flight) == 0; t.probing {
		n = 1
	}
	if n >= 0 {
		batch, t.refused = batch[:n], slices.Concat(batch[n:], t.refused)
	}
	if len(batch) == 0 {
		return nil
	}
	for _, m := range batch {
		if m.confirm != nil && !m.returned && !m.dropped && t.Repeat != nil {
			t.Repeat(&m.out)
		}
		m.confirm, m.returned = nil, false
		if m.dropped {
			m.confirm = confirmed
		}
	}
	t.flight, t.alone = append(t.flight, batch...), nil
	if len(t.flight) == 1 {
		t.alone = batch[0]
	}
	if err := t.from.check(); err != nil {
		return atSource(err)
	}
	if t.Check != nil {
		if err := t.Check(); err != nil {
			return err
		}
	}
	if err := t.to.publish(batch); err != nil {
		return atDestination(cmp.Or(t.to.failure(), err))
	}
	return nil
}

// collectConfirms settles the oldest messages in flight, as far as they are confirmed.
func (t *transfer) collectConfirms(ctx context.Context) error {
	n := 0
	for ; n < len(t.flight) && base.IsClosed(t.flight[n].confirm.Done()); n++ {
		if !t.flight[n].confirm.Acked() {
			return t.backOff(ctx)
		}
	}
	// Look for returns only after the confirms, since a return arrives before its confirm.
	if t.to.hasReturns() {
		return t.backOff(ctx)
	}
	if n == 0 {
		return nil
	}
	for _, m := range t.flight[:n] {
		t.settle(m, true)
	}
	clear(t.flight[:n])
	t.flight = t.flight[n:]
	if t.pause > 0 {
		t.pause = 0
		t.attempt.waiting(t.aside.reason)
	}
	if t.window > 1 || time.Since(t.lastRefusal) > singleFileTime {
		t.window = min(t.window+n, t.prefetch(), maxWindow)
	}
	return nil
}

// settle prepares the ack of a message. isOldest says that no older message is in flight or refused.
func (t *transfer) settle(m *message, isOldest bool) {
	isOldest = isOldest && t.aside.count == 0
	if m.isAside {
		t.settleAside(m)
	}
	if last := len(t.acks) - 1; isOldest && last >= 0 && t.acks[last].multiple {
		t.acks[last].tag = m.tag
	} else {
		t.acks = append(t.acks, ack{m.tag, isOldest})
	}
	m.settled = true
	t.settled++
	t.from.release(m)
	if !m.dropped {
		t.proven = true
		t.attempt.Passed(1)
	}
}

// sendAcks sends the prepared acks. Each ack lets the source deliver one more message. If that would
// exceed the limit, the acks wait until the consumer is cancelled; a new consumer takes the rest.
func (t *transfer) sendAcks() error {
	if err := t.endTrial(); err != nil {
		return err
	}
	if t.settled == 0 || t.cancelAt != nil && t.incoming != nil {
		return nil
	}
	if t.Limit > 0 && t.incoming != nil && t.Acked+t.kept+t.settled+t.credit > t.Limit {
		t.prepareCancel()
		return nil
	}
	if err := t.from.ack(t.acks); err != nil {
		return atSource(err)
	}
	t.Acked += t.settled
	t.unacked, t.lastAck = t.unacked-t.settled, time.Now()
	t.acks, t.settled = t.acks[:0], 0
	return nil
}

// sortFlight waits for the answers to all messages in flight. It settles the stored messages, and puts
// the others in front of those that were refused earlier.
func (t *transfer) sortFlight() (reason string, err error) {
	for _, m := range t.flight {
		if m.confirm != nil {
			select {
			case <-m.confirm.Done():
			case <-t.to.failed():
			}
		}
	}
	var refused []*message
	stored := make([]bool, len(t.flight))
	for i, m := range t.flight {
		stored[i] = m.confirm != nil && m.confirm.Acked()
	}
	reason, err = t.to.takeReturns(t.flight)
	for i, m := range t.flight {
		if stored[i] && !m.returned {
			t.settle(m, false)
		} else {
			refused = append(refused, m)
		}
	}
	t.flight, t.refused = nil, append(refused, t.refused...)
	return reason, err
}

// backOff handles a nack or a return. It sets aside the messages that an exchange has returned, and pauses
// before the other refused messages are published again.
func (t *transfer) backOff(ctx context.Context) error {
	reason, err := t.sortFlight()
	if err != nil && t.Redeclare != nil {
		reason, err = "the destination's queue was deleted", t.Redeclare()
	}
	if err = cmp.Or(t.to.failure(), err); err != nil {
		return atDestination(err)
	}
	if err := t.sendAcks(); err != nil {
		return err
	}
	t.setReturnedAside(reason)
	if !slices.ContainsFunc(t.refused, func(m *message) bool { return m.confirm != nil }) {
		return nil
	}
	full := "the destination refuses messages: its queue is full or unavailable" +
		t.advice("the link passes nothing until that queue takes messages: consume from it, or raise its limit")
	t.attempt.waiting(cmp.Or(reason, full) + t.refused[0].risk())
	t.window, t.lastRefusal, t.pause = 1, time.Now(), min(max(2*t.pause, minPause), maxPause)
	select {
	case <-time.After(t.pause):
	case <-t.from.failed():
	case <-t.to.failed():
	case <-ctx.Done():
	}
	return nil
}

// lastAnswers waits briefly for the last confirms of a destination, so that the pump does not pass those
// messages again.
func (t *transfer) lastAnswers() {
	defer time.AfterFunc(closeTimeout, t.to.abort).Stop()
	_, _ = t.sortFlight() // The caller already has its error.
}

// abandon ends a transfer that was stopped, or whose source has failed.
func (t *transfer) abandon() {
	t.noteFit()
	t.lastAnswers()
	t.incoming = nil
	_ = t.sendAcks() // The source requeues whatever stays unacked.
	for _, m := range t.refused {
		t.from.release(m)
	}
}
