package messaging

import (
	"context"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/confirmed"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the outbox's methods for consumers. A consumer is registered twice. Groups find it by its id, until
// they have stopped delivering to it. The client finds it by its tag, until the client cancels it.

// addConsumer registers a new consumer, and gives it its share of unwrittenBudget.
func (o *outbox) addConsumer(s *consumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.register(s)
	s.maxUnwritten = min(max(unwrittenBudget/len(o.mu.consumers), minUnwritten), maxUnwritten)
}

// countUnreadConsumer counts a new consumer, if the client has yet to read the writer's current batch. After a few
// of those, the reader pauses until that batch is written.
func (o *outbox) countUnreadConsumer() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.writing {
		o.mu.unreadConsumers++
		o.checkRead.Store(true)
	}
}

// announceConsumer tells the ClientObserver of a consumer that has started, unless it has ended already.
func (o *outbox) announceConsumer(s *consumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s.channel.out.tags[s.tag] == s && !declare.IsReplyQueue(s.queue.Name) {
		s.isAnnounced = true
		s.channel.conn.service.config.Clients.OnConsumer(s.describe(), true)
	}
}

// dropTag ends a consumer in the client's view. REQUIRES: mu held.
func (o *outbox) dropTag(ch *Channel, tag string) {
	if s := ch.out.tags[tag]; s != nil && s.isAnnounced {
		ch.conn.service.config.Clients.OnConsumer(s.describe(), false)
	}
	delete(ch.out.tags, tag)
}

// withdrawConsumer undoes addConsumer.
func (o *outbox) withdrawConsumer(s *consumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unregister(s.id)
	delete(s.channel.out.tags, s.tag)
}

// register lists a consumer under its id and its tag. REQUIRES: mu held.
func (o *outbox) register(s *consumer) {
	out := &s.channel.out
	if o.mu.consumers == nil {
		o.mu.consumers = make(map[queue.ConsumerID]*consumer)
	}
	if out.tags == nil {
		out.tags = make(map[string]*consumer)
	}
	o.mu.consumers[s.id] = s
	out.tags[s.tag] = s
	o.crowd.Add(s.weight() * weightBytes)
	o.weight.Add(s.weight())
}

// unregister forgets a consumer's id, but not its tag. REQUIRES: mu held.
func (o *outbox) unregister(id queue.ConsumerID) {
	if s := o.mu.consumers[id]; s != nil {
		if s.stream != nil {
			s.stream.end()
		}
		delete(o.mu.consumers, id)
		o.crowd.Add(-s.weight() * weightBytes)
		o.weight.Add(-s.weight())
	}
}

// deliver queues a group's deliveries. Called on the group's goroutine.
func (o *outbox) deliver(deliveries []queue.Delivery, epoch uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var to *consumer
	for i := range deliveries {
		d := &deliveries[i]
		if to == nil || to.id != d.Consumer {
			to = o.mu.consumers[d.Consumer]
			if to == nil {
				continue // The consumer's channel was closed, and closing it requeues the message.
			}
		}
		next := delivery{
			to: to, message: d.Message, ref: d.Ref, epoch: epoch, annotations: d.Annotations,
			deliveries: d.Deliveries, acquired: d.Acquired, redelivered: d.Redelivered,
		}
		if to.noAck || to.channel.globalPrefetch.Load() == 0 {
			o.putDelivery(next)
		} else {
			to.channel.out.sharedPrefetch.offer(next, o)
		}
	}
}

// answerGet queues the answer to a Get: the message, or that the queue is empty.
func (o *outbox) answerGet(s *consumer, r gateway.GetReply) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var counted figures.Counters
	switch {
	case !r.Found:
		counted.GetEmpty = 1
	case s.noAck:
		counted.GetNoAck = 1
	default:
		counted.Get = 1
	}
	s.channel.out.counts.Add(&counted)
	o.mu.totals.counts.Add(&counted)
	if !r.Found {
		if s.channel.IsOpen() {
			o.put(s.channel.sink.AppendEmpty)
		}
		return
	}
	s.written = r.Written
	d := r.Delivery
	o.putDelivery(delivery{
		to: s, message: d.Message, ref: d.Ref, deliveries: d.Deliveries, acquired: d.Acquired, redelivered: d.Redelivered,
		remaining: declare.Count32(r.Remaining), epoch: r.Epoch, annotations: d.Annotations,
	})
}

// setSharedPrefetch changes the limit of a channel's sharedPrefetch.
func (o *outbox) setSharedPrefetch(ch *Channel, limit int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ch.out.sharedPrefetch.set(limit, ch.unacked.len(), o)
}

// freePrefetch makes room for n more deliveries in a channel's sharedPrefetch.
func (o *outbox) freePrefetch(ch *Channel, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ch.out.sharedPrefetch.settled(n, o)
}

// sendParked queues the deliveries of a consumer that a prefetch has stopped.
func (o *outbox) sendParked(s *consumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.liftWindow(s)
	s.channel.out.sharedPrefetch.sendAllTo(s, o)
}

// beginCancel takes a tag from its consumer, which it returns. It returns nil if no consumer has the tag.
func (o *outbox) beginCancel(ch *Channel, tag string) *consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := ch.out.tags[tag]
	o.dropTag(ch, tag)
	return s
}

// finishCancel removes a consumer that its group has detached. The answer, if any, follows its last delivery.
func (o *outbox) finishCancel(s *consumer, answer bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unregister(s.id)
	o.liftWindow(s)
	s.channel.out.sharedPrefetch.sendAllTo(s, o)
	if answer {
		o.putDelivery(delivery{to: s, isEnd: true})
	}
}

// endTimedOut removes a consumer that has timed out and is detached, and tells the client.
func (o *outbox) endTimedOut(s *consumer, why *amqp.Error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := &s.channel.out
	o.unregister(s.id)
	out.sharedPrefetch.sendAllTo(s, o) // A new leader may have delivered more. Those deliveries time out later.
	if out.tags[s.tag] == s {
		o.dropTag(s.channel, s.tag)
		o.tellCancelled(s.channel, s.tag)
		s.channel.watchCancel(why, true)
	}
}

// endWithoutQueue removes a consumer that has lost its queue, drops its parked deliveries, and tells the client.
func (o *outbox) endWithoutQueue(s *consumer, unseen bool) {
	s.lostBodies.Store(s.channel.conn.service.declaring.IsElsewhere(s.queue))
	lost := s.whyLost(unseen)
	o.mu.Lock()
	defer o.mu.Unlock()
	out := &s.channel.out
	o.unregister(s.id)
	if out.tags[s.tag] != s {
		return // The client cancelled the consumer at the same time, or it was replaced.
	}
	o.liftWindow(s)
	out.sharedPrefetch.remove(s.tag)
	o.dropTag(s.channel, s.tag)
	if out.deleting == s.queue.ID {
		out.cancelled = append(out.cancelled, s.tag)
		return
	}
	if lost != nil { // This comes first, so that a protocol can send its close instead of the cancel.
		s.channel.watchCancel(lost, false)
	}
	o.tellCancelled(s.channel, s.tag)
}

// tellCancelled tells the client that the broker has ended a consumer. It says nothing after the connection's
// close, because a library would not restore that consumer on its next connection. REQUIRES: mu held.
func (o *outbox) tellCancelled(ch *Channel, tag string) {
	if o.client.hearsCancels && ch.IsOpen() && !o.mu.closing {
		o.put(func(dst []byte) []byte { return ch.sink.AppendCancelled(dst, tag) })
	}
}

// holdCancels delays tellCancelled for a channel's consumers of q, which is being deleted, until releaseCancels.
func (o *outbox) holdCancels(ch *Channel, q entry.QueueID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	ch.out.deleting = q
}

func (o *outbox) releaseCancels(ch *Channel) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, tag := range ch.out.cancelled {
		o.tellCancelled(ch, tag)
	}
	ch.out.deleting, ch.out.cancelled = 0, nil
}

// closeChannel removes a channel's consumers, and drops its parked deliveries and all its confirms from now on.
func (o *outbox) closeChannel(ch *Channel) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range ch.out.tags {
		o.unregister(s.id)
		o.dropTag(ch, s.tag)
		o.liftWindow(s) // The writer then drops what it holds back.
	}
	ch.out.tags = nil
	ch.out.sharedPrefetch.parked = nil
	ch.out.confirms.closed = true
	ch.out.confirms.tags = confirmed.Tags{}
}

// transferTag gives a consumer's tag to its replacement, and registers that one. It returns false if the
// consumer was cancelled.
func (o *outbox) transferTag(s, next *consumer) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	there := s.channel.out.tags[s.tag] == s
	if there {
		next.isAnnounced = s.isAnnounced
		o.register(next)
	}
	return there
}

// forgetReplaced removes a consumer after its last delivery. The tag stays for its replacement.
func (o *outbox) forgetReplaced(s *consumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unregister(s.id)
}

// setPlace points a registered consumer at its queue's new group.
func (o *outbox) setPlace(s *consumer, q *topology.Queue, to *channelQueue) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s.queue, s.channelQueue = q, to
}

// placeOf returns a consumer's queue, and the group in which the consumer expects that queue.
func (o *outbox) placeOf(s *consumer) (*topology.Queue, entry.GroupID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return s.queue, s.channelQueue.buffer.id
}

// replacePump stops the goroutine of a stream's consumer, and then runs another.
func (o *outbox) replacePump(s *consumer, run func(context.Context)) {
	o.mu.Lock()
	defer o.mu.Unlock()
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
func (o *outbox) stopPump(r *streamConsumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if r.stop != nil {
		r.stop()
	}
}

// deliverFromStream queues a pump's batch, unless ctx has ended. A pump is stopped under the same lock, so no
// batch follows the stop.
func (o *outbox) deliverFromStream(ctx context.Context, to *consumer, at *streams.Cursor) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ctx.Err() != nil {
		return false
	}
	r := to.stream
	r.batch, r.whole, r.values, r.unwritten = at.Stored, at.Whole, at.Values, len(at.Items)
	r.credit.Add(-int64(len(at.Items)))
	for i, item := range at.Items {
		ref := entry.Ref{Index: uint64(i), Size: item.Size}
		o.putDelivery(delivery{to: to, message: entry.MessageID(item.Offset), ref: ref, remaining: item.Records, isMark: item.IsMark})
	}
	return true
}

// consumerByID returns nil if no consumer has the id.
func (o *outbox) consumerByID(id queue.ConsumerID) *consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.consumers[id]
}

// consumerByTag returns nil if none of the channel's consumers has the tag.
func (o *outbox) consumerByTag(ch *Channel, tag string) *consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return ch.out.tags[tag]
}

// consumerOf returns the current consumer of a channel's subscription, or nil if it has none.
func (o *outbox) consumerOf(ch *Channel, of subscription) *consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range ch.out.tags {
		if !s.noAck && s.channelQueue.subscription == of {
			return s
		}
	}
	return nil
}

func (o *outbox) countConsumers() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.mu.consumers)
}

func (o *outbox) allConsumers() []*consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Values(o.mu.consumers))
}

// ackedQueues returns the channelQueues of a channel's consumers that need acks.
func (o *outbox) ackedQueues(ch *Channel) (all []*channelQueue) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range ch.out.tags {
		if !s.noAck {
			all = append(all, s.channelQueue)
		}
	}
	return all
}

// consumesFrom reports whether the connection has a consumer on one of the queues.
func (o *outbox) consumesFrom(queues map[entry.QueueID]bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.mu.consumers {
		if queues[s.queue.ID] {
			return true
		}
	}
	return false
}

// maxSearchedConsumers bounds the work of a redeclaration under the outbox's mutex.
const maxSearchedConsumers = 64

// mayConsumeFrom reports whether a channel has a consumer on the queue, or too many to search.
func (o *outbox) mayConsumeFrom(ch *Channel, q entry.QueueID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(ch.out.tags) > maxSearchedConsumers {
		return true
	}
	for _, s := range ch.out.tags {
		if s.queue.ID == q {
			return true
		}
	}
	return false
}

// describeConsumers appends the wanted consumers to a list. The callback must not call the outbox.
func (o *outbox) describeConsumers(list []apitypes.Consumer, wanted func(*consumer) bool) []apitypes.Consumer {
	contenders := make(map[int]*consumer) // by their index in the list
	o.mu.Lock()
	for _, s := range o.mu.consumers {
		if !wanted(s) {
			continue
		}
		if single, _ := s.queue.Arguments["x-single-active-consumer"].(bool); single {
			contenders[len(list)] = s
		}
		list = append(list, s.describe())
	}
	o.mu.Unlock()
	for i, s := range contenders {
		list[i].Active, list[i].Status = s.singleActivity()
	}
	return list
}
