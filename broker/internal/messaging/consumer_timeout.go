package messaging

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// The consumer timeout takes messages back from a consumer that leaves a delivery unsettled for too long. The
// client's connection measures that time. A queue's leader could measure it too. But then each new leader would
// restart the time, and a late ack could settle a message that another consumer has received since.
//
//  1. While a timeout applies to a connection, a timer looks at its unacked deliveries (overdue.Timer).
//  2. If a delivery is overdue, the leader stops delivering to its consumer (groupmsg.TimeOut).
//  3. The writer writes the deliveries that were on their way. So the channel knows all of them.
//  4. The channel requeues the consumer's deliveries, and forgets their tags (takeBack).
//  5. The consumer is detached. Only now can another consumer become the single active consumer, and
//     that consumer gets the requeued messages first.
//  6. The client gets a cancel. Some clients ignore cancels, so the protocol may close the channel (CancelWatcher).
//     A client that pulls from a quorum queue keeps its channel and its credit instead (Puller.AppendTimedOut).

// subscription identifies a consumer, or a channel's Get from one queue. It stays the same when the
// queue is relocated.
type subscription struct {
	queue    entry.QueueID
	consumer queue.ConsumerID // the consumer's first id; 0 for Get
}

// PoliciesChanged applies the queues' new consumer timeouts to the deliveries that clients already
// hold. It does not block.
func (s *Service) PoliciesChanged(queues []*topology.Queue) {
	if slices.ContainsFunc(queues, func(q *topology.Queue) bool { return queueargs.ConsumerTimeout(q, nil, s.config.ConsumerTimeout) > 0 }) {
		for _, c := range s.connections.unsorted() {
			c.supervisor.checkSoon()
		}
	}
}

// timeout returns the consumer timeout of deliveries from s, or 0 if there is none. The argument q is
// the queue's current record.
func (s *channelQueue) timeout(q *topology.Queue) time.Duration {
	c := s.channel.conn
	if c.isLink || s.stream != nil {
		// A link must hold its messages for as long as its destination refuses them. And an unacked delivery from a
		// stream keeps the message from no other consumer, so there is nothing to take back.
		return 0
	}
	return queueargs.ConsumerTimeout(q, s.ownTimeout, c.service.config.ConsumerTimeout)
}

// timeout returns the timeout of a consumer or Get, or 0 if there is none.
func (s *consumer) timeout() time.Duration {
	if s.noAck {
		return 0
	}
	return s.channelQueue.timeout(s.queue)
}

// endIfOverdue starts timeOut for a subscription that the timer has found. Only the reader calls it.
func (ch *Channel) endIfOverdue(from *channelQueue, timeout time.Duration) {
	ages := make(map[*channelQueue]time.Duration)
	ch.Await()
	ch.unacked.age(ch.conn.started, ages)
	if ch.IsOpen() && ages[from] >= timeout { // The delivery may be settled by now.
		ch.conn.submitter.flush()
		done := ch.begin()
		go func() {
			defer done()
			ch.timeOut(from, timeout)
		}()
	}
}

// timeOut takes steps 2 to 6. It closes the channel if a cancel can't inform the client: the client doesn't read,
// has used Get, or doesn't understand cancels. REQUIRES: the caller owns the channel.
func (ch *Channel) timeOut(from *channelQueue, timeout time.Duration) {
	c, sub := ch.conn, from.subscription
	s := c.consumers.consumerOf(ch, sub)
	// Without a consumer, the deliveries came from Get or from a cancelled consumer. The leader is then told the id
	// 0. It has nothing to pause, but still counts the timeout in its statistics.
	paused := make(chan struct{})
	if s == nil {
		from.buffer.group.Call(groupmsg.TimeOut{Queue: sub.queue}, func(*groupmsg.Reply) { close(paused) })
		<-paused
	} else {
		s.channelQueue.buffer.group.Call(groupmsg.TimeOut{Queue: sub.queue, Consumer: s.id}, func(*groupmsg.Reply) { close(paused) })
		<-paused
		c.consumers.sendParked(s)
	}
	clientReads := c.outbox.AwaitDrained()
	ch.takeBack(sub, queue.TimedOut)
	// Some clients recognize this error by RabbitMQ's whole text.
	why := amqp.PreconditionFailed("delivery acknowledgement on channel %d timed out. Timeout value used: %d ms. "+
		"This timeout value can be configured, see consumers doc guide to learn more", ch.number, timeout.Milliseconds())
	isGet := sub.consumer == 0
	if !clientReads || isGet || !c.hearsCancels {
		ch.Fail(why)
		return
	}
	if s == nil {
		return // The consumer was cancelled earlier.
	}
	c.log.Info("consumer timed out", "channel", ch.number, "consumer", s.tag, "queue", s.queue.Name, "timeout", timeout)
	s.detach()
	if ch.pull != nil && s.queue.Type == "quorum" {
		c.consumers.endPulling(s)
	} else {
		c.consumers.endDetached(s, why, true)
	}
}

// detach waits until the group has stopped delivering to the consumer.
func (s *consumer) detach() {
	detached := make(chan struct{})
	s.channelQueue.buffer.group.Detach(s.id, func() { close(detached) })
	<-detached
}

// watchCancel calls CancelWatcher.WatchCancel, if the protocol has it. Safe from any goroutine.
func (ch *Channel) watchCancel(why *amqp.Error, timedOut bool) {
	if watcher, has := ch.sink.(CancelWatcher); has {
		watcher.WatchCancel(why, timedOut)
	}
}

// whyLost tells whether a consumer's vanished queue was deleted or lost. It returns nil after a deletion, for which a
// cancel is enough. After a loss it returns the error for watchCancel, with which the protocol may close the channel.
//
// The flag "unseen" says that the queue ended while the consumer's group had no leader to report a deletion. That
// counts as a loss: either this broker was out of touch, or the queue ended with the broker that had it in memory. A
// queue in this broker's own memory always gives nil, because Service.QueuesLost handles that loss. Safe from any
// goroutine.
func (s *consumer) whyLost(unseen bool) *amqp.Error {
	c := s.channel.conn
	q := s.queue
	if !unseen || q.Group == c.service.metadata.MemoryGroup() {
		return nil
	}
	return topology.NoSuchQueue(q.Vhost, q.Name)
}

// takeBack requeues a subscription's unacked deliveries. Their delivery counts don't change. The reason is TimedOut,
// or Released after a revocation.
func (ch *Channel) takeBack(sub subscription, why queue.Reason) {
	for from, ranges := range ch.unacked.expire(sub) { // Gets before and after a move use two channelQueues.
		from.traceTakeBack(ranges, why)
		from.buffer.group.Submit(&gateway.Submission{
			Ops: queue.AppendReturn(raftgroup.TakeOps(), sub.queue, why, ranges), NoTimeout: true,
			Settlements: []groupmsg.Settlement{{Channel: ch.id, Queue: sub.queue, Ranges: ranges, Requeued: true}},
		})
		if !from.get {
			ch.prefetch.freed += int(entry.Count(ranges))
		}
	}
	ch.prefetch.free()
}
