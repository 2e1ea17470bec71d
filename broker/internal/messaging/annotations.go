package messaging

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A consumer of AMQP 1.0 may add annotations, which are keys with values, to a message when it settles the message
// with the outcome "modified". A consumer of AMQP 0-9-1 may add them to a rejection. The queue stores them with the
// message.

// SettleAnnotated is like Settle for one delivery, but first adds annotations to the message. It ignores an unknown tag.
// REQUIRES: the channel has no transactions and reads no stream.
func (ch *Channel) SettleAnnotated(tag uint64, to Outcome, a entry.Annotations) {
	if d, known := ch.unacked.peek(tag); known {
		d.channelQueue.annotate(d.message, a)
		_ = ch.Settle(tag, false, to) // The tag is known.
	}
}

// RequeueAfter is like Settle for one delivery, but the message pauses before its next delivery, in any queue. The
// outcome must requeue it. The message gets the annotations, which may be empty. Like any requeue, the
// message gets no pause of its own in a transaction, in a stream, or below topology.ChosenPauseLevel.
func (ch *Channel) RequeueAfter(tag uint64, to Outcome, pause time.Duration, a entry.Annotations) error {
	d, known := ch.unacked.peek(tag)
	if !known || ch.transactions.open != nil || d.channelQueue.stream != nil {
		return ch.Settle(tag, false, to)
	}
	if a != "" {
		d.channelQueue.annotate(d.message, a)
	}
	if pause <= 0 || ch.conn.service.metadata.FormatLevel() < topology.ChosenPauseLevel {
		return ch.Settle(tag, false, to)
	}
	ch.unacked.take(tag)
	d.channelQueue.postpone(d.message, to, pause)
	ch.prefetch.free() // The delivery has ended, so one that waits because of a prefetch limit may be sent.
	return nil
}

// annotate buffers annotations for a message that is about to be settled.
func (s *channelQueue) annotate(message entry.MessageID, a entry.Annotations) {
	b := s.buffer
	if len(b.annotations) >= flushBytes {
		b.flush()
	}
	if b.annotations == nil {
		b.annotations = raftgroup.TakeOps()
	}
	b.annotations = queue.AppendAnnotate(b.annotations, s.queue.ID, message, a)
	s.isAnnotated = true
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
