package client

import (
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// maxSpan bounds the distance between the oldest and the newest sequence number in flight, even if
// the messages between them already have their results. Any message in flight may be republished, so
// all of them must stay within the range in which a broker detects duplicates.
const maxSpan = 4000

// send sends the waiting messages in order, and opens a new channel whenever one closes.
func (p *Producer) send() {
	encoder := newEncoder(p.name, !p.config.NotIdempotent)
	for {
		ch := p.open()
		if ch == nil {
			break
		}
		p.mu.Lock()
		p.mu.channel = ch
		p.mu.Unlock()
		signal(p.sent)
		if !p.feed(ch, encoder) {
			withCloseTimeout(func() { _ = ch.Close() }) // Ignore the error: the producer has stopped, so no further result can arrive.
			break
		}
		p.recover(ch)
	}
	p.giveUp()
	p.cancel()
}

// feed sends messages on a channel. It returns true when the channel closes, and false when the
// producer stops.
func (p *Producer) feed(ch *channel, encoder *encoder) bool {
	pipe, held := ch.session.pipe, false // The pipe holds back its writes while there is more to send.
	defer func() {
		if held {
			pipe.release()
		}
	}()
	for {
		var r *pending
		free := ch.session.free()
		select {
		case <-free:
			r, free = p.take(), nil
		default: // The broker is blocking publishers.
			signal(p.sent) // Wake Producer.settle, because waiting messages may time out.
		}
		if r == nil {
			if held {
				held = false
				pipe.release()
			}
			select {
			case <-p.wake:
			case <-free:
			case ch.why = <-ch.closed:
				return true
			case <-p.running.Done():
				return false
			}
			continue
		}
		if err := r.message.fits(ch.session.conn.Config.FrameSize); err != nil {
			p.refuse(r, err)
			continue
		}
		if !held {
			held = true
			pipe.hold()
		}
		if r.call != nil {
			p.listen(ch)
		}
		confirmation, err := encoder.publish(ch, &r.message, r.sequence)
		p.posted(ch, r, confirmation)
		if err != nil {
			return true
		}
	}
}

// take removes and returns the next message to send, or nil.
func (p *Producer) take() *pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	waiting := &p.mu.waiting
	p.dropEmpty()
	if waiting.len == 0 || (p.mu.flight.len > 0 && p.mu.probing > 0) || p.isFarAhead(waiting.at(0).sequence) {
		return nil
	}
	r := waiting.pop()
	p.mu.probing = max(p.mu.probing-1, 0)
	if r.sent {
		p.client.counts.republished.Add(1)
	}
	r.sent = true
	return r
}

// isFarAhead reports whether a sequence number is maxSpan or more ahead of a message that may need a
// retry. REQUIRES: mu held.
func (p *Producer) isFarAhead(sequence int64) bool {
	for _, sent := range []*deque{&p.mu.flight, &p.mu.backingOff} {
		// A message that has its result is not retried, so it doesn't count. Finding the oldest message
		// without a result takes a scan, so do that only if the span looks too large.
		if sent.len > 0 && sequence-sent.at(0).sequence >= maxSpan {
			if oldest := sent.oldest(); oldest > 0 && sequence-oldest >= maxSpan {
				return true
			}
		}
	}
	return false
}

// refuse finishes a message that can't be sent, with the given error as its result.
func (p *Producer) refuse(r *pending, err error) {
	p.mu.Lock()
	defer p.unlock()
	p.finish(r, err)
}

// posted adds a sent message to the list of messages in flight. If the send failed, the message goes
// back to the waiting list.
func (p *Producer) posted(ch *channel, r *pending, confirmation *amqp091.DeferredConfirmation) {
	p.mu.Lock()
	defer p.unlock()
	switch {
	case confirmation != nil:
		p.client.counts.published.Add(1)
		r.confirmation = confirmation
		if r.call != nil {
			r.call.on = ch
		}
		p.mu.flight.insert(r)
		if p.mu.flight.len == 1 {
			signal(p.sent)
		}
		p.claim(r)
	case r.ended:
		p.finish(r, nil)
	default:
		p.mu.waiting.insert(r)
	}
}

// recover handles a closed channel. It moves the messages in flight back to the front of the
// waiting list, in order.
//
// A broker that closes a channel because of a message does not say which message it was. So all
// unconfirmed messages in flight are suspects, and they are resent one at a time. A message fails
// only if the channel closes while no other message is in flight. A message whose caller has stopped
// waiting counts as a suspect, but is not resent. If the whole connection was closed, another
// producer may be the cause, so no message fails.
func (p *Producer) recover(ch *channel) {
	why := awaitClosed(ch)
	p.detachChannel()
	p.mu.Lock()
	defer p.unlock()
	p.noteReturns(ch)
	p.mu.earlyReturns = nil
	var again []*pending
	suspects := 0
	for p.mu.flight.len > 0 {
		r := p.mu.flight.pop()
		switch {
		case r == nil:
		case r.settled() && r.confirmation.Acked():
			p.confirmed(r)
		case r.ended:
			suspects++
			p.finish(r, nil)
		default:
			suspects++
			again = append(again, r)
		}
	}
	switch {
	case isRefusal(why) && len(again) == 1 && suspects == 1 && !ch.session.conn.IsClosed():
		p.finish(again[0], why)
		again = nil
	case isRefusal(why) || p.mu.probing > 0:
		p.mu.probing += len(again)
	}
	p.failCalls(ch, why)
	for i := len(again) - 1; i >= 0; i-- {
		if again[i].call != nil {
			// The broker may have the request with the old reply address, and would drop the new one as a duplicate.
			p.finish(again[i], notConfirmed(again[i], errLost))
			continue
		}
		again[i].confirmation, again[i].returned = nil, nil
		p.mu.waiting.insert(again[i])
	}
	signal(p.sent)
}

// detachChannel takes the channel out of use. It waits until Producer.settle has stopped reading
// from the channel and has processed all the events that it already read.
func (p *Producer) detachChannel() {
	p.mu.Lock()
	p.mu.channel = nil
	p.mu.Unlock()
	select {
	case p.detached <- struct{}{}:
	case <-p.running.Done():
	}
}

// awaitClosed waits until an unusable channel is closed, and returns the reason.
func awaitClosed(ch *channel) error {
	if ch.why != nil {
		return ch.why
	}
	patience := time.NewTimer(closeTimeout)
	defer patience.Stop()
	select {
	case why := <-ch.closed: // nil after a clean close
		if why != nil {
			return why
		}
	case <-patience.C:
		_ = ch.Close() // The channel seems to be still open, so close it.
	}
	return errLost
}
