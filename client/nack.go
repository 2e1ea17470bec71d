package client

import "time"

const (
	// A nack that arrives within promptNack after the message was sent is called "prompt". Such a nack
	// suggests that the queue is full, not that the broker timed out waiting for other copies.
	promptNack = time.Second
	// maxNacks is the number of prompt nacks after which a message fails. One nack is not enough,
	// because a broker that is stopping, or whose log has failed, nacks all unconfirmed messages. A
	// retry may then succeed at another broker.
	maxNacks = 3
)

// nacked handles a nack for a message in flight. The message may be in its queue despite the nack,
// for example if the broker could not reach the other copies in time. So an idempotent producer
// retries with the same sequence number, and the broker stores the message only once. The message
// fails only after repeated prompt nacks. REQUIRES: mu held, and the producer has a channel.
func (p *Producer) nacked(r *pending, now time.Time) {
	sent := r.since
	if !r.again.IsZero() {
		sent = r.again
	}
	r.confirmation, r.returned = nil, nil
	late := now.Sub(sent) > promptNack
	if !late {
		r.nacks++
	}
	switch {
	case r.ended:
		p.finish(r, nil)
	case p.config.NotIdempotent || r.nacks >= maxNacks:
		p.client.counts.nacked.Add(1)
		p.finish(r, p.mu.channel.session.withMissingQuorum(ErrNacked))
	case late:
		r.again = now
		p.mu.waiting.insert(r)
		signal(p.wake)
	default:
		r.retryAt = now.Add(p.client.config.MinBackoff << (r.nacks - 1))
		p.mu.backingOff.insert(r)
	}
}

// retryDue schedules a retry of the nacked messages whose backoff has expired. REQUIRES: mu held.
func (p *Producer) retryDue(now time.Time) {
	for range p.mu.backingOff.len {
		r := p.mu.backingOff.pop()
		if now.Before(r.retryAt) {
			p.mu.backingOff.push(r)
			continue
		}
		r.again = now
		p.mu.waiting.insert(r)
		signal(p.wake)
	}
}
