package messaging

import (
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A protocol may have to send a message later than its sink gets it. Copies of large bodies would meanwhile fill the
// memory. So the protocol keeps only a Body, which refers to the message, and later passes it to SendBody. The writer
// then reserves memory and loads the bytes, as for any delivery.

// Body is a large body that waits for Connection.SendBody. It is immutable.
type Body struct {
	shared   []byte    // nil unless the body is in memory anyway
	delivery *delivery // nil if shared is set
	size     int
}

// SharedBody returns a Body for bytes that many clients get, and that never change.
func SharedBody(bytes []byte) *Body { return &Body{shared: bytes, size: len(bytes)} }

// KeepBody returns a reference to the delivery's LargeBody. The body can be loaded only until the message is
// settled, because the queue then deletes it. Only Sink.AppendDelivery may call KeepBody. REQUIRES: LargeBody is
// set, and the consumer acks messages of a queue.
func (d *Delivery) KeepBody() *Body { return &Body{delivery: new(*d.of), size: d.Size} }

// Size returns the body's size in bytes.
func (b *Body) Size() int { return b.size }

// bodyOutput holds the arguments of SendBody.
type bodyOutput struct {
	head   []byte
	body   *Body
	loaded func()
}

// SendBody queues the bytes in head, and directly after them the body. For a body from KeepBody, the writer calls
// the optional callback "loaded" once it has copied the whole body; the message may then be settled. If the writer
// can't load the body, the connection closes. Safe from any goroutine.
func (c *Connection) SendBody(head []byte, body *Body, loaded func()) {
	c.outbox.SendBody(len(head), &bodyOutput{head, body, loaded})
}

// appendBody appends the output of SendBody.
func (w *writer) appendBody(out *bodyOutput) error {
	d := out.body.delivery
	if d == nil {
		w.buffer = append(w.buffer, out.head...)
		return w.appendBytes(out.body.shared)
	}
	// The body is not in memory. Reserve room for it, load it, and append it in pieces. isBare says that the pieces
	// get no framing from the protocol.
	u := unfinished{delivery: d, size: out.body.size, isBare: true}
	if goesOn, err := w.prepareBody(d); !goesOn {
		return err
	}
	if err := w.reloadBody(&u); err != nil {
		q := d.to.queue
		w.life.forceClosed(amqp.ConnectionForced("a message of queue '%s' in vhost '%s' can't be read any more: %v", q.Name, q.Vhost, err))
		return nil
	}
	w.buffer = append(w.buffer, out.head...)
	err := w.appendLargeBody(u)
	if err == nil && out.loaded != nil {
		out.loaded()
	}
	return err
}

// appendBytes appends any number of bytes, and writes the buffer whenever it is full.
func (w *writer) appendBytes(bytes []byte) error {
	for len(bytes) > 0 {
		n := min(len(bytes), w.width.write)
		w.buffer = append(w.buffer, bytes[:n]...)
		bytes = bytes[n:]
		if err := w.flushFull(); err != nil {
			return err
		}
	}
	return nil
}
