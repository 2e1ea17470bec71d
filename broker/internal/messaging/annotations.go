package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A consumer of AMQP 1.0 may add annotations, which are keys with values, to a message when it settles the message
// with the outcome "modified". A consumer of AMQP 0-9-1 may add them to a rejection. The queue stores them with the
// message.

// SettleAnnotated is like Settle for one delivery, but first adds annotations to the message. It ignores an unknown tag.
// REQUIRES: the channel has no transactions and reads no stream.
func (ch *Channel) SettleAnnotated(tag uint64, to Outcome, a entry.Annotations) {
	d, known := ch.unacked.take(tag)
	if !known {
		return
	}
	b := d.channelQueue.buffer
	if b.annotations == nil {
		b.annotations = raftgroup.TakeOps()
	}
	b.annotations = queue.AppendAnnotate(b.annotations, d.channelQueue.queue.ID, d.message, a)
	d.channelQueue.settle(d.message, to)
	ch.prefetch.free() // The delivery has ended, so one that waits because of a prefetch limit may be sent.
	if len(b.annotations) >= flushBytes {
		b.flush()
	}
}

// RejectAnnotated rejects one delivery as Settle does, and adds annotations to its dead letter. In a transaction, the
// dead letter gets none.
func (ch *Channel) RejectAnnotated(tag uint64, a entry.Annotations) error {
	d, known := ch.unacked.peek(tag)
	if !known || ch.transactions.open != nil || d.channelQueue.stream != nil || !d.channelQueue.deadLetters() {
		return ch.Settle(tag, false, Rejected)
	}
	ch.SettleAnnotated(tag, Rejected, a)
	return nil
}

// submitAnnotations submits the buffered annotations. They must reach the group before their messages are settled. A
// flush hands rejected messages to the dead-letter worker before it submits the buffer's other ops, so the
// annotations need an earlier submission of their own.
func (b *groupBuffer) submitAnnotations() {
	if b.annotations == nil {
		return
	}
	ops := b.annotations
	b.annotations = nil
	b.submitAsReader(&submission{Submission: gateway.Submission{Ops: ops, NoTimeout: true}})
}
