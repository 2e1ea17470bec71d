package amqpcommands

import "github.com/mirrormq/mirrormq/client"

// maxPrinted is how many printed messages are remembered. A printed message can be redelivered until
// its ack is on the broker's disk, so this limit exceeds the number of acks that may have been sent
// but not yet written to that disk.
const maxPrinted = 1 << 17

// publication identifies a message as MirrorMQ does, by producer name and sequence number. The
// message-id property is not suitable, because publishers need not keep it unique.
type publication struct {
	producer string
	sequence int64
}

// printedMessages remembers the newest messages that were printed and acknowledged, so that none is
// printed twice. Such a message is redelivered if its broker fails before the ack is on disk.
type printedMessages struct {
	known map[publication]struct{}
	ring  []publication
	next  int
}

// add remembers a message, and forgets the oldest if there are too many.
func (p *printedMessages) add(d *client.Delivery) {
	id, ok := publicationOf(d)
	if !ok {
		return
	}
	if p.known == nil {
		p.known = map[publication]struct{}{}
	}
	if len(p.ring) < maxPrinted {
		p.ring = append(p.ring, id)
	} else {
		delete(p.known, p.ring[p.next])
		p.ring[p.next] = id
		p.next = (p.next + 1) % maxPrinted
	}
	p.known[id] = struct{}{}
}

// has reports whether d is a redelivery of a printed message.
func (p *printedMessages) has(d *client.Delivery) bool {
	id, ok := publicationOf(d)
	_, known := p.known[id]
	return d.Redelivered && ok && known
}

// publicationOf reads a message's identity from its headers. It returns false if the producer
// doesn't number its messages.
func publicationOf(d *client.Delivery) (id publication, ok bool) {
	producer, named := d.Headers["x-producer"].(string)
	sequence, numbered := d.Headers["x-producer-sequence"].(int64)
	return publication{producer, sequence}, named && numbered
}
