package client

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// lateConfirm is how long Producer.settle waits for the confirm of the oldest message in flight
// before it also checks the other messages.
const lateConfirm = 10 * time.Millisecond

// With the client property duplicatesProperty, MirrorMQ sends a basic.return with duplicateCode before the confirm of a
// duplicate. Its routing key is the confirm's tag.
const (
	duplicatesProperty = "mirrormq_hears_duplicates"
	duplicateCode      = 200
)

// settle gives messages their results ("ends" them) as their confirms arrive, until the producer
// stops.
//
// With amqp091-go, a goroutine can wait for only one confirm at a time. Confirms mostly arrive in
// order, so this goroutine waits for the oldest message's confirm and then collects all confirms that
// have arrived. If the oldest message's confirm is late, the goroutine checks the other messages
// periodically, so that a stuck queue does not delay publishes to other queues.
func (p *Producer) settle() {
	tick := time.NewTimer(time.Hour)
	defer tick.Stop()
	tick.Stop()
	ticking := false
	var late int64         // sequence number of the oldest message in flight at the last tick
	var exhausted *channel // an AMQP channel whose Go channel for basic.return is closed
	for {
		at := p.front()
		if at.busy && !ticking {
			tick.Reset(lateConfirm)
			ticking = true
		}
		var returns <-chan amqp091.Return
		if at.channel != nil && at.channel != exhausted {
			returns = at.channel.returns
		}
		select {
		case <-at.confirmed:
			p.sweep(false)
		case r, ok := <-returns:
			if ok {
				p.note(r)
			} else {
				exhausted = at.channel
			}
		case <-p.sent:
		case <-p.detached:
		case <-tick.C:
			ticking = false
			p.sweep(at.sequence == late)
			p.expire()
			late = at.sequence
		case <-p.running.Done():
			return
		}
	}
}

// front describes the events that Producer.settle waits for.
type front struct {
	channel   *channel        // the producer's AMQP channel; nil while there is none
	confirmed <-chan struct{} // closed when the oldest message in flight is settled; nil if there is no such message
	sequence  int64           // the sequence number of the oldest message in flight
	busy      bool            // true if some messages have no result yet
}

func (p *Producer) front() front {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := front{channel: p.mu.channel, busy: p.mu.live > 0}
	p.dropEmpty()
	// Skip a confirmation that is done only because the channel closed. p.recover handles that message.
	if p.mu.flight.len > 0 {
		if r := p.mu.flight.at(0); !r.settled() || !p.lost(r) {
			f.confirmed, f.sequence = r.confirmation.Done(), r.sequence
		}
	}
	return f
}

// dropEmpty removes the nil slots at the front of the flight list, which holds the messages in
// flight. REQUIRES: mu held.
func (p *Producer) dropEmpty() {
	for flight := &p.mu.flight; flight.len > 0 && flight.at(0) == nil; {
		flight.pop()
	}
}

// lost reports whether a message's channel is gone and the message has no ack from the broker.
// REQUIRES: r.settled() is true, and mu is held.
func (p *Producer) lost(r *pending) bool {
	return !r.confirmation.Acked() && (p.mu.channel == nil || p.mu.channel.IsClosed())
}

// sweep gives results to the messages at the front of the flight list whose confirms have arrived.
// If the parameter "all" is true, sweep checks the whole list.
func (p *Producer) sweep(all bool) {
	p.mu.Lock()
	defer p.unlock()
	if p.mu.channel == nil {
		return // p.recover handles the messages in flight.
	}
	flight := &p.mu.flight
	settled := p.mu.settled[:0]
	for i := range flight.len {
		r := flight.at(i)
		switch {
		case r == nil:
			continue
		case r.settled():
			settled = append(settled, i)
			continue
		case all:
			continue
		}
		break
	}
	p.mu.settled = settled
	// Read the returns only after checking the confirms. A message's basic.return arrives before its
	// confirm. So if a message was found to be confirmed, any return for it has already arrived.
	p.noteReturns(p.mu.channel)
	for _, i := range settled {
		r := flight.at(i)
		switch {
		case r.confirmation.Acked():
			p.confirmed(r)
		case p.lost(r):
			continue
		default:
			p.nacked(r, time.Now())
		}
		flight.set(i, nil)
	}
	p.dropEmpty()
	if flight.len > 2*maxSpan { // The list is longer than any window, so most slots are nil.
		flight.compact()
	}
	if p.mu.waiting.len > 0 {
		signal(p.wake) // Producer.send may be waiting because of maxSpan.
	}
}

// confirmed gives a confirmed message its result. REQUIRES: mu held.
func (p *Producer) confirmed(r *pending) {
	back := r.returned
	r.returned = nil // Free its body.
	if back != nil && back.ReplyCode != duplicateCode {
		p.client.counts.returned.Add(1)
		p.finish(r, newUnroutableError(back))
		return
	}
	if back != nil && !r.ended { // The caller may be reading the record of a message that has ended.
		r.duplicate = true
	}
	p.client.counts.confirmed.Add(1)
	p.finish(r, nil)
}

// noteReturns processes the returns that have arrived on a channel. REQUIRES: mu held.
func (p *Producer) noteReturns(ch *channel) {
	for {
		select {
		case r, ok := <-ch.returns:
			if !ok {
				return
			}
			p.noteReturn(&r)
		default:
			return
		}
	}
}

func (p *Producer) note(r amqp091.Return) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteReturn(&r)
}

// noteReturn marks a message as returned by the broker. If several messages have the same id, the
// oldest is marked. If the message is not in the flight list yet, the return is saved in
// earlyReturns. REQUIRES: mu held.
func (p *Producer) noteReturn(back *amqp091.Return) {
	for i := range p.mu.flight.len {
		if r := p.mu.flight.at(i); r != nil && r.returned == nil && p.isReturned(r, back) {
			r.returned = back
			return
		}
	}
	p.mu.earlyReturns = append(p.mu.earlyReturns, *back)
}

// claim checks whether earlyReturns holds a basic.return for a message that was just added to the
// flight list. REQUIRES: mu held.
func (p *Producer) claim(r *pending) {
	for i := range p.mu.earlyReturns {
		if p.isReturned(r, &p.mu.earlyReturns[i]) {
			r.returned = new(p.mu.earlyReturns[i])
			p.mu.earlyReturns = slices.Delete(p.mu.earlyReturns, i, i+1)
			return
		}
	}
}

// isReturned reports whether the given basic.return belongs to the message r.
func (p *Producer) isReturned(r *pending, back *amqp091.Return) bool {
	if back.ReplyCode == duplicateCode {
		tag, _ := strconv.ParseUint(back.RoutingKey, 10, 64)
		return tag == r.confirmation.DeliveryTag
	}
	if !p.config.NotIdempotent {
		return cmp.Or(back.Headers[sequenceHeader], back.Headers[numberHeader]) == r.sequence
	}
	m := &r.message
	id := m.MessageID
	if id == "" && !m.original.verbatim {
		id = messageID(p.name, r.sequence)
	}
	// An id alone identifies no publish: a received message keeps its id when it is published again.
	sameRoute := back.Exchange == m.Exchange && back.RoutingKey == m.RoutingKey
	return back.MessageId == id && sameRoute && !m.DropUnroutable && bytes.Equal(back.Body, m.Body)
}

func newUnroutableError(back *amqp091.Return) *UnroutableError {
	return &UnroutableError{int(back.ReplyCode), back.ReplyText, back.Exchange, back.RoutingKey}
}

// expire fails the messages that are older than the producer's Timeout, and retries nacked messages
// whose backoff has expired. A message that times out in flight stays in the flight list until the
// broker confirms or nacks it, or the channel closes. Such a message is not resent. The method takes
// O(pending messages) time.
func (p *Producer) expire() {
	now := time.Now()
	p.mu.Lock()
	defer p.unlock()
	p.retryDue(now)
	if p.config.Timeout < 0 {
		return
	}
	due := now.Add(-p.config.Timeout)
	for _, unsent := range []*deque{&p.mu.waiting, &p.mu.backingOff} {
		for range unsent.len {
			if r := unsent.pop(); r.since.Before(due) {
				p.finish(r, notConfirmed(r, p.link.explain(ErrTimeout)))
			} else {
				unsent.push(r)
			}
		}
	}
	for i := range p.mu.flight.len {
		if r := p.mu.flight.at(i); r != nil && !r.ended && r.since.Before(due) {
			p.end(r, notConfirmed(r, p.link.explain(ErrTimeout)))
		}
	}
}
