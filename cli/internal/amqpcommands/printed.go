package amqpcommands

import "github.com/mirrormq/mirrormq/client"

// maxPrinted is how many printed messages are remembered. A printed message can be redelivered until
// its ack is on the broker's disk, so this limit exceeds the number of acks that may have been sent
// but not yet written to that disk.
const maxPrinted = 1 << 17

// printedMessages remembers the newest printed messages, so that none is printed twice. Such a message is
// redelivered if its broker fails before the ack is on disk.
//
// Only the broker's identity tells that two deliveries are one message. Nothing that a publisher sets does, because
// a queue may hold several copies of one publish. A message without an identity is printed again.
type printedMessages struct {
	known map[string]struct{}
	ring  []string
	next  int
}

// add remembers a message, and forgets the oldest if there are too many.
func (p *printedMessages) add(d *client.Delivery) {
	if d.Identity == "" {
		return
	}
	if p.known == nil {
		p.known = map[string]struct{}{}
	}
	if len(p.ring) < maxPrinted {
		p.ring = append(p.ring, d.Identity)
	} else {
		delete(p.known, p.ring[p.next])
		p.ring[p.next] = d.Identity
		p.next = (p.next + 1) % maxPrinted
	}
	p.known[d.Identity] = struct{}{}
}

// has reports whether d is a redelivery of a printed message.
func (p *printedMessages) has(d *client.Delivery) bool {
	if !d.Redelivered {
		return false
	}
	_, known := p.known[d.Identity]
	return known
}
