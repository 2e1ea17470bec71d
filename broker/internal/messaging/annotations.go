package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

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
	ch.prefetch.free()
	if len(b.annotations) >= flushBytes {
		b.flush()
	}
}

// submitAnnotations must precede the settlements of the annotated messages. The annotations can't share the
// submission of the other ops, because rejections are handed over before that one.
func (b *groupBuffer) submitAnnotations() {
	if b.annotations == nil {
		return
	}
	ops := b.annotations
	b.annotations = nil
	b.submitAsReader(&submission{Submission: gateway.Submission{Ops: ops, NoTimeout: true}})
}
