package outbox

import "github.com/mirrormq/mirrormq/broker/internal/messaging/confirmed"

// Confirms holds the confirms and nacks of one channel that the writer has not taken. The outbox's lock guards it.
type Confirms struct {
	Encoder confirmed.Encoder

	tags   confirmed.Tags
	listed bool // whether it is in Outbox.confirms
	closed bool
}

// Close drops the confirms, and all later ones. REQUIRES: the lock is held.
func (c *Confirms) Close() {
	c.closed = true
	c.tags = confirmed.Tags{}
}

// PutConfirms notes that the publishes with tags in [first, last] are confirmed, or nacked. The confirms
// are encoded only when the writer takes them, so that one can cover as many publishes as possible.
// REQUIRES: the lock is held.
func (o *Outbox[D, B]) PutConfirms(c *Confirms, first, last uint64, nack bool) {
	if c.closed {
		return
	}
	c.tags.Add(first, last, nack)
	if !c.listed {
		c.listed = true
		o.confirms = append(o.confirms, c)
	}
	o.signal()
}

// HasConfirms reports whether some confirms wait for the writer. REQUIRES: the lock is held.
func (o *Outbox[D, B]) HasConfirms() bool { return len(o.confirms) > 0 }

// appendConfirms encodes the confirms behind all other output, so that a returned message precedes the confirm of its
// publish. REQUIRES: the lock is held.
func (o *Outbox[D, B]) appendConfirms() {
	for _, c := range o.confirms {
		c.listed = false
		before := len(o.next.Control)
		o.next.Control = c.tags.Append(o.next.Control, c.Encoder)
		if n := len(o.next.Control) - before; n > 0 {
			o.next.Segments = append(o.next.Segments, Segment[B]{Control: n})
		}
	}
	clear(o.confirms)
	o.confirms = o.confirms[:0]
}
