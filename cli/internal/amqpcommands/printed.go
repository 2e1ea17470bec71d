package amqpcommands

import (
	"sync"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/base"
)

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

// acknowledgements acks deliveries, and counts each message once. Its methods may be called from any goroutine.
type acknowledgements struct {
	mu struct {
		sync.Mutex
		sent   int64
		unsent map[string]struct{} // the identities of messages whose connection was gone
	}
}

// send acks a message that has just become safe.
func (a *acknowledgements) send(d *client.Delivery) {
	err := d.Ack()
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.mu.sent++
	} else {
		base.Put(&a.mu.unsent, d.Identity, struct{}{})
	}
}

// repeat acks the redelivery of a message that was passed to send.
func (a *acknowledgements) repeat(d *client.Delivery) {
	err := d.Ack()
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, wasUnsent := a.mu.unsent[d.Identity]; wasUnsent && err == nil {
		delete(a.mu.unsent, d.Identity)
		a.mu.sent++
	}
}

func (a *acknowledgements) count() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.sent
}
