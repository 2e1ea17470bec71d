package messaging

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/queue"
)

// This file reports a delivery to the traces that match its message, and later how the delivery has ended: by an ack, a
// rejection or a requeue. The message's bytes are gone by then, so the channel remembers each traced delivery in
// between. The number of remembered messages is limited, so the channel first calls Traced.Remember. If that returns
// false, the trace counts the delivery's end as missed. Otherwise the channel must call Traced.Forget when it drops the
// delivery.

// tracedDelivery is a traced message that its consumer has not settled.
type tracedDelivery struct {
	message  *traces.Traced
	consumer string
}

// traceDelivery examines a delivery before the client can have it. It also gives a copy to the firehose, which
// republishes a vhost's traffic for operators. Only the writer calls it.
func (tr *tracer) traceDelivery(d *delivery, c *entry.Content, body []byte) {
	to := d.to
	scope := tr.broker.tap.OfQueue(tr.client.vhost, to.queue.Name)
	// The scope is nil if nobody watches the queue. A delivery with isMark has no message: it only tells a stream's
	// consumer its position in the stream.
	if scope == nil || d.isMark {
		return
	}
	if to.stream != nil && to.stream.WholeChunks {
		tr.traceChunk(to, body)
		return
	}
	m := traces.Message{Exchange: c.Exchange, RoutingKey: c.RoutingKey, Properties: c.Properties, Body: body, Client: tr.client.clientID}
	if scope.HasFirehose() && !m.IsOfFirehose() { // The firehose must not copy its own copies.
		tr.copyToFirehose(traces.Copy{Message: m, Queue: to.queue.Name, Redelivered: d.redelivered}, c.BCC)
	}
	traced := scope.Match(&m)
	if traced == nil {
		return
	}
	t := tr.ensureTraces()
	t.report(traced, traces.Step{
		Kind: traces.Delivered, Queue: to.queue.Name, Number: uint64(d.message), Consumer: to.tag, Redelivered: d.redelivered,
		Exclusive: topology.ExclusiveNames(to.queue),
	})
	if to.stream != nil || !traced.Remember() { // A stream keeps its message, whatever the consumer does.
		return
	}
	t.remember(unackedDelivery{to.channelQueue, d.message}, tracedDelivery{traced, to.tag})
	// The channel may have closed just before the delivery was remembered. Its traceClose has then missed the delivery.
	if !to.channel.IsOpen() {
		tr.traceClose()
	}
}

// traceChunk is like traceDelivery, for the stream protocol.
func (tr *tracer) traceChunk(to *consumer, c chunks.Chunk) {
	x := tr.newEntryMatcher(to.queue, false)
	if x == nil {
		return
	}
	offset := c.First()
	for e, rest, ok := chunks.CutEntry(c.Entries()); ok; e, rest, ok = chunks.CutEntry(rest) {
		x.match(e, func(i int, m *traces.Traced) {
			tr.ensureTraces().report(m, traces.Step{Kind: traces.Delivered, Queue: to.queue.Name, Number: offset + uint64(i), Consumer: to.tag})
		})
		offset += uint64(e.Records())
	}
}

func (t *channelTraces) remember(key unackedDelivery, d tracedDelivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// The delivery may be remembered already: after a pause of this process, the writer takes unwritten deliveries out
	// of its buffer, and encodes them again (stale.go).
	if former, ok := t.mu.deliveries[key]; ok {
		former.message.Forget()
	}
	t.mu.deliveries[key] = d
	t.unacked.Store(int64(len(t.mu.deliveries)))
}

// hasTracedDeliveries reports whether a traced delivery is unsettled. Call traceEnd only after it has returned true.
func (tr *tracer) hasTracedDeliveries() bool {
	t := tr.traces.Load()
	return t != nil && t.unacked.Load() > 0
}

// take removes a delivery, if it is traced.
func (t *channelTraces) take(key unackedDelivery) (tracedDelivery, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d, ok := t.mu.deliveries[key]
	if ok {
		d.message.Forget()
		delete(t.mu.deliveries, key)
		t.unacked.Add(-1)
	}
	return d, ok
}

func (t *channelTraces) allDeliveries() []unackedDelivery {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.mu.deliveries))
}

// traceEnd reports the end of a delivery, if it is traced. Safe from any goroutine.
func (s *channelQueue) traceEnd(id entry.MessageID, kind traces.Kind, reason traces.Reason) {
	s.traceStep(id, traces.Step{Kind: kind, Reason: reason})
}

func (s *channelQueue) traceStep(id entry.MessageID, step traces.Step) {
	t := s.channel.tracer.traces.Load()
	d, ok := t.take(unackedDelivery{s, id})
	if !ok {
		return
	}
	step.Queue, step.Number, step.Consumer = s.queue.Name, uint64(id), d.consumer
	t.report(d.message, step)
}

func (s *channelQueue) isDeleted() (deleted bool) {
	s.channel.conn.service.metadata.View(func(state *topology.State) { deleted = state.QueueByID(s.queue.ID) == nil })
	return deleted
}

// TraceEnd must precede Settle if the broker settles a delivery in its client's place. The step says what has happened.
func (ch *Channel) TraceEnd(tag uint64, step *traces.Step) {
	if !ch.tracer.hasTracedDeliveries() {
		return
	}
	if d, ok := ch.unacked.peek(tag); ok {
		d.channelQueue.traceStep(d.message, *step)
	}
}

// traceOutcome reports the end of a delivery that the client has settled.
func (s *channelQueue) traceOutcome(id entry.MessageID, to Outcome) {
	switch to {
	case Acked, AckedByReceipt:
		s.traceEnd(id, traces.Acked, "")
	case Rejected:
		s.traceEnd(id, traces.Rejected, "")
	default:
		s.traceRequeue(id, traces.ByConsumer)
	}
}

func (s *channelQueue) traceRequeue(id entry.MessageID, reason traces.Reason) {
	if s.isDeleted() {
		s.channel.tracer.traces.Load().take(unackedDelivery{s, id}) // The message has ended with its queue.
		return
	}
	s.traceEnd(id, traces.Requeued, reason)
}

// traceWritten reports the end of a delivery that needs no ack.
func (s *channelQueue) traceWritten(id entry.MessageID) { s.traceEnd(id, traces.Acked, traces.NoAck) }

// traceTakeBack reports the requeue of deliveries by Channel.takeBack.
func (s *channelQueue) traceTakeBack(ranges []entry.Range, why queue.Reason) {
	reason := traces.RightRevoked
	if why == queue.TimedOut {
		reason = traces.ConsumerTimeout
	}
	for _, r := range ranges {
		for id := r.First; id <= r.Last && s.channel.tracer.hasTracedDeliveries(); id++ {
			s.traceEnd(id, traces.Requeued, reason)
		}
	}
}

// traceClose reports the requeue of all traced deliveries of a closing channel. Safe from any goroutine.
func (tr *tracer) traceClose() {
	if !tr.hasTracedDeliveries() {
		return
	}
	t := tr.traces.Load()
	for _, d := range t.allDeliveries() {
		d.channelQueue.traceRequeue(d.message, traces.ChannelClosed)
	}
}
