package amqp10server

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// As in RabbitMQ 4.3, a link outlasts its consumer timeout at a quorum queue:
//
//  1. The queue takes the link's messages back, and the link's consumer ends.
//  2. The broker tells the client that those deliveries are released.
//  3. The client settles them, which shows that it works again. Its outcomes have no effect.
//  4. The link gets a new consumer.

// AppendTimedOut takes step 2.
func (s sink) AppendTimedOut(dst []byte) []byte {
	if s.conn.closed.Load() {
		return dst
	}
	if s.session.out.isWithinMessage() { // The client has stopped reading, and doesn't know all deliveries yet.
		return s.AppendCancelled(dst, "")
	}
	released := amqp10.NewComposite(nil, amqp10.Released).End()
	for _, id := range s.session.unsettled.idsOf(s.link) {
		dst = s.session.frame(dst, amqp10.Disposition).Bool(false).Uint(id).Uint(id).Bool(false).Encoded(released).EndFrame()
	}
	s.timedOut.Store(true)
	s.conn.callAttend() // The client may have settled all deliveries meanwhile.
	return dst
}

// resumeAfterTimeout takes step 4, if it is due.
func (l *link) resumeAfterTimeout(ctx context.Context) {
	if l.detached || !l.timedOut.Load() || l.session.unsettled.has(l) {
		return
	}
	l.timedOut.Store(false)
	l.Await()
	if !l.IsOpen() {
		return
	}
	if err := l.consume(ctx, *l.spec); err != nil {
		l.fail(l.conn.explain(err))
	}
}
