package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// These methods of consumerSet put deliveries into the outbox. A queue's deliveries come from its group, and a
// stream's from the consumer's pump.

// deliver queues a group's deliveries. The epoch says how often this process had been paused, for example by SIGSTOP,
// when they arrived. After a later pause, the writer must check that they are still owned: see stale.go. Called on the
// group's goroutine.
func (cs *consumerSet) deliver(deliveries []queue.Delivery, from entry.GroupID, epoch uint32) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	var to *consumer
	for i := range deliveries {
		d := &deliveries[i]
		if to == nil || to.id != d.Consumer {
			to = cs.byID[d.Consumer]
			if to == nil {
				continue // The consumer's channel was closed, and closing it requeues the message.
			}
		}
		next := delivery{
			to: to, message: d.Message, group: from, ref: d.Ref, epoch: epoch, annotations: d.Annotations,
			deliveries: d.Deliveries, acquired: d.Acquired, redelivered: d.Redelivered,
		}
		// If the channel has a shared prefetch, a delivery that needs an ack counts toward it. The method offer queues
		// the delivery if that limit allows, and otherwise parks it until the client has settled others.
		if to.noAck || to.channel.prefetch.global.Load() == 0 {
			cs.outbox.PutDelivery(next)
		} else {
			to.channel.prefetch.shared.offer(next, cs.outbox)
		}
	}
}

// answerGet queues the answer to a Get: the message, or that the queue is empty.
func (cs *consumerSet) answerGet(s *consumer, r gateway.GetReply) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	var counted figures.Counters
	switch {
	case !r.Found:
		counted.GetEmpty = 1
	case s.noAck:
		counted.GetNoAck = 1
	default:
		counted.Get = 1
	}
	s.channel.counts.sum.Add(&counted)
	s.channel.counts.parts.AddQueue(s.queue.Name, &counted)
	cs.counters.sum.counts.Add(&counted)
	if !r.Found {
		if s.channel.IsOpen() {
			cs.outbox.Put(s.channel.sink.AppendEmpty)
		}
		return
	}
	s.written = r.Written
	d := r.Delivery
	cs.outbox.PutDelivery(delivery{
		to: s, message: d.Message, ref: d.Ref, deliveries: d.Deliveries, acquired: d.Acquired, redelivered: d.Redelivered,
		group: r.Group, remaining: declare.Count32(r.Remaining), epoch: r.Epoch, annotations: d.Annotations,
	})
}

// sendParked sends all deliveries that wait because of the consumer's own prefetch or the channel's shared prefetch,
// although they exceed those limits. It serves a consumer that has timed out: see consumer_timeout.go.
func (cs *consumerSet) sendParked(s *consumer) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	cs.liftWindow(s)
	s.channel.prefetch.shared.sendAllTo(s, cs.outbox)
}

// replacePump stops the pump of a stream's consumer, if it has one. A new goroutine waits for that pump's end, and
// then calls run, which is the new pump. replacePump does nothing if the consumer has ended.
func (cs *consumerSet) replacePump(s *consumer, run func(context.Context)) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	r := s.stream
	if r.context.Err() != nil {
		return
	}
	if r.stop != nil {
		r.stop()
	}
	ctx, stop := context.WithCancel(r.context)
	earlier, stopped := r.stopped, make(chan struct{})
	r.stop, r.stopped = stop, stopped
	s.channel.conn.work.Go(func() {
		defer close(stopped)
		if earlier != nil {
			<-earlier
		}
		run(ctx)
	})
}

// stopPump ends a stream's deliveries after those that are queued now.
func (cs *consumerSet) stopPump(r *streamConsumer) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	if r.stop != nil {
		r.stop()
	}
}

// deliverFromStream queues a pump's batch, unless ctx has ended. A pump is stopped under the same lock, so no
// batch follows the stop.
func (cs *consumerSet) deliverFromStream(ctx context.Context, to *consumer, at *streams.Cursor) bool {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	if ctx.Err() != nil {
		return false
	}
	r := to.stream
	// Hand the batch's bytes to the writer, which counts r.unwritten down. at.Stored has the messages, and at.Values
	// has their filter values. A batch may wait long for its client, and must not keep much memory meanwhile. So
	// at.Stored may lack the large messages, which the writer then finds through the weak pointer at.Whole, or reads
	// from the stream again.
	r.batch, r.whole, r.values, r.unwritten = at.Stored, at.Whole, at.Values, len(at.Items)
	r.credit.Add(-int64(len(at.Items)))
	for i, item := range at.Items {
		// A stream's delivery uses three fields in its own way: ref.Index is its index in the batch, "message" is
		// its offset, and "remaining" is the number of messages in a whole chunk.
		ref := entry.Ref{Index: uint64(i), Size: item.Size}
		cs.outbox.PutDelivery(delivery{to: to, message: entry.MessageID(item.Offset), ref: ref, remaining: item.Records, isMark: item.IsMark})
	}
	return true
}
