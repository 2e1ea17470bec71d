package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A consumer ends in one of five ways: the client cancels it, it times out, its right is revoked, its queue is gone,
// or its channel closes.
//
// Some of its deliveries may still wait at that time. The writer holds back those beyond the consumer's own
// prefetch, until liftWindow removes that limit. Those beyond the channel's shared prefetch are parked in
// prefetch.shared, and must be sent or dropped.

// beginCancel unregisters a tag that the client cancels, and returns the tag's consumer. It returns nil if no
// consumer has the tag.
func (cs *consumerSet) beginCancel(ch *Channel, tag string) *consumer {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	s := ch.out.tags[tag]
	cs.dropTag(ch, tag)
	return s
}

// finishCancel removes a consumer that its group has detached. The answer, if any, follows its last delivery.
func (cs *consumerSet) finishCancel(s *consumer, answer bool) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	cs.unregister(s.id)
	cs.liftWindow(s)
	s.channel.prefetch.shared.sendAllTo(s, cs.outbox)
	if answer {
		cs.outbox.PutEnd(delivery{to: s, isEnd: true})
	}
}

// endDetached removes a consumer that the broker has detached after a timeout or a revocation, and tells the client.
func (cs *consumerSet) endDetached(s *consumer, why *amqp.Error, timedOut bool) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	out := &s.channel.out
	cs.unregister(s.id)
	// The caller has sent the parked deliveries already, but a new leader may have delivered more since. Send those too,
	// so that they become unacked deliveries, which a later timeout takes back.
	s.channel.prefetch.shared.sendAllTo(s, cs.outbox)
	if out.tags[s.tag] == s {
		cs.dropTag(s.channel, s.tag)
		cs.tellCancelled(s.channel, s.tag)
		s.channel.watchCancel(why, timedOut) // The protocol may close the channel if the client overlooks the cancel.
	}
}

// endPulling is like endDetached, for a consumer that pulls and has timed out.
func (cs *consumerSet) endPulling(s *consumer) {
	ch := s.channel
	cs.outbox.Lock()
	cs.unregister(s.id)
	cs.dropTag(ch, s.tag)
	cs.outbox.Unlock()
	cs.outbox.SendInOrder(0, func(dst []byte) []byte {
		switch {
		case !ch.IsOpen():
			return dst
		case s.heldBack > 0: // The client has no room for these deliveries, so only the channel's end takes them back.
			return ch.sink.AppendCancelled(dst, s.tag)
		}
		s.isActive = false
		return ch.pull.AppendTimedOut(ch.pull.appendActivity(dst))
	})
}

// endWithoutQueue removes a consumer whose queue is gone, drops its parked deliveries, and tells the client. The
// flag "unseen" says that the queue ended while the consumer had no leader, so no leader has reported a deletion.
func (cs *consumerSet) endWithoutQueue(s *consumer, unseen bool) {
	// The bodies of a queue in another broker's memory can't be fetched any more.
	s.lostBodies.Store(s.channel.conn.service.declaring.IsElsewhere(s.queue))
	lost := s.whyLost(unseen) // It is nil after an ordinary deletion, and an error after a loss of the queue.
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	out := &s.channel.out
	cs.unregister(s.id)
	if out.tags[s.tag] != s {
		return // The client cancelled the consumer at the same time, or it was replaced.
	}
	cs.liftWindow(s)
	s.channel.prefetch.shared.remove(s.tag)
	cs.dropTag(s.channel, s.tag)
	// This channel is deleting the queue, and must get the answer to that before the cancel.
	if out.deleting == s.queue.ID {
		out.cancelled = append(out.cancelled, s.tag)
		return
	}
	// Some clients ignore a cancel, and would wait for ever. So after a loss, the protocol may close the channel. It is
	// told first, so that it can send its close instead of the cancel.
	if lost != nil {
		s.channel.watchCancel(lost, false)
	}
	cs.tellCancelled(s.channel, s.tag)
}

// tellCancelled tells the client that the broker has ended a consumer. It sends nothing once the broker has closed the
// connection. A client library restores its consumers when it reconnects, but would leave out one for which it has got
// a cancel. REQUIRES: the outbox's lock is held.
func (cs *consumerSet) tellCancelled(ch *Channel, tag string) {
	if cs.client.hearsCancels && ch.IsOpen() && !cs.outbox.IsClosed() {
		cs.outbox.Put(func(dst []byte) []byte { return ch.sink.AppendCancelled(dst, tag) })
	}
}

// holdCancels delays tellCancelled for a channel's consumers of q, which is being deleted, until releaseCancels.
func (cs *consumerSet) holdCancels(ch *Channel, q entry.QueueID) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	ch.out.deleting = q
}

// releaseCancels sends the cancels that holdCancels has delayed.
func (cs *consumerSet) releaseCancels(ch *Channel) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	for _, tag := range ch.out.cancelled {
		cs.tellCancelled(ch, tag)
	}
	ch.out.deleting, ch.out.cancelled = 0, nil
}

// closeChannel removes a channel's consumers, and drops its parked deliveries and all its confirms from now on.
func (cs *consumerSet) closeChannel(ch *Channel) {
	cs.outbox.Lock()
	defer cs.outbox.Unlock()
	for _, s := range ch.out.tags {
		cs.unregister(s.id)
		cs.dropTag(ch, s.tag)
		cs.liftWindow(s) // The writer then drops what it holds back.
	}
	ch.out.tags = nil
	ch.prefetch.shared.parked = nil
	ch.Publisher.confirms.unsent.Close()
}
