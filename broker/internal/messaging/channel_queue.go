package messaging

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// maxChannelQueues bounds how many queues a channel remembers. Without a bound, a channel that calls
// Get on a new queue each time would use more and more memory.
const maxChannelQueues = 1024

// channelQueue is a channel's state for one consumer, or for Get from one queue. It holds the
// messages that the client has settled since the last submission to the queue's group. It belongs to
// the owner of the channel.
type channelQueue struct {
	buffer  *groupBuffer // the connection's buffer for the queue's group
	queue   *topology.Queue
	channel *Channel
	get     bool            // the messages came from Get, to which prefetch does not apply
	stream  *streamConsumer // nil unless the queue is a stream; never changes
	// These fields serve the consumer timeout, and never change.
	subscription subscription // identifies the consumer or the Get
	ownTimeout   any          // the consumer's argument x-consumer-timeout
	// The next two fields depend on the queue's policies. They were computed for the value in the field "policies",
	// and readPolicies renews them when that value is outdated.
	deduplicates bool
	early        bool // settlements may take effect before their fsync
	policies     *policies.Applied

	window *window // enforces the consumer's prefetch; set before the first delivery
	pace   ackPace // detects a stuck consumer; guarded by the mutex of channel.unacked

	// Messages that are settled but not yet submitted, by outcome. All lists but "acked" go back to the queue,
	// and differ in whether that raises the delivery count: always for "requeued", never for "released", and for
	// "nacked" unless the queue has delayed retry.
	acked, requeued, nacked, released []entry.Range
	aside                             []entry.Range  // these go back like "released", and then pause
	postponed                         []postponement // these go back with pauses that their consumer has chosen
	isAnnotated                       bool           // some of the settled messages have new annotations
	rejected                          bool           // channel.rejections may hold messages of this queue
	// The field refused holds the rejected messages of a queue without a dead-letter exchange, and those with the
	// outcome AckedByReceipt. They are deleted like acked messages, but are not counted as acks.
	refused []entry.Range
	listed  bool // whether this channelQueue is in buffer.settled
	// lastAcked is the number of acked ranges in the latest submission. The next list gets that capacity.
	lastAcked int
}

// postponement is a requeue whose consumer has chosen the pause before the message's next delivery.
type postponement struct {
	message entry.MessageID
	why     queue.Reason
	pause   time.Duration
}

// channelQueueKey identifies a channelQueue for Get within its channel.
type channelQueueKey struct {
	queue entry.QueueID
	group entry.GroupID // changes when the queue is relocated
}

// getterQueue returns the channel's state for Get from a queue.
func (ch *Channel) getterQueue(q *topology.Queue, b *groupBuffer) *channelQueue {
	key := channelQueueKey{q.ID, b.id}
	if s := ch.channelQueues[key]; s != nil {
		return s
	}
	if len(ch.channelQueues) >= maxChannelQueues {
		// Clearing the map is safe: unacked deliveries keep pointers to the channelQueues in use.
		// The channel may never need the unused ones again.
		clear(ch.channelQueues)
	}
	s := ch.newChannelQueue(q, b, 0, nil)
	if ch.channelQueues == nil {
		ch.channelQueues = make(map[channelQueueKey]*channelQueue)
	}
	ch.channelQueues[key] = s
	return s
}

// newChannelQueue returns the state for a consumer with the given id and arguments, or for Get if the id is 0.
// When the channel first uses
// b's group, the channel's shared prefetch limit is sent to that group.
func (ch *Channel) newChannelQueue(q *topology.Queue, b *groupBuffer, id queue.ConsumerID, arguments amqp.Table) *channelQueue {
	if !slices.Contains(ch.groups, b) {
		ch.groups = append(ch.groups, b)
		if n := ch.prefetch.global.Load(); n > 0 {
			b.group.Limit(ch.id, n)
		}
	}
	s := &channelQueue{buffer: b, queue: q, channel: ch, get: id == 0, subscription: subscription{q.ID, id}, ownTimeout: arguments["x-consumer-timeout"]}
	s.readPolicies()
	return s
}

// readPolicies computes s.deduplicates and s.early from the queue's policies. The policies may change during the call,
// so it records their version in s.policies first. After such a change, settle sees that s.policies is outdated, and
// calls readPolicies again.
func (s *channelQueue) readPolicies() {
	s.policies = s.queue.Policies()
	s.deduplicates = s.queue.Deduplication().Header != ""
	// Only a classic queue without deduplication may settle before the fsync, and never for a link.
	s.early = routing.PromisesNothing(s.queue) && !s.channel.conn.isLink
}

// hasMoved reports whether the gateway passes the queue's settlements on to another group, now or after a hold.
func (s *channelQueue) hasMoved() bool { return s.buffer.group.IsElsewhere(s.queue.ID) }

// deadLetters reports whether the queue currently has a dead-letter exchange.
func (s *channelQueue) deadLetters() bool {
	_, _, _, has := queueargs.DeadLetterExchange(s.queue)
	return has
}

// reasonOfNacks returns the reason that the log records for a nack. A nack normally counts as a failed delivery. The
// exception is a queue with delayed retry, which makes a requeued message wait before its next delivery: there, a nack
// has the reason Nacked, which doesn't raise the message's delivery count.
func (s *channelQueue) reasonOfNacks() queue.Reason {
	if retry := queueargs.Retry(s.queue); retry.Enabled() {
		return queue.Nacked
	}
	return queue.Failed
}

// settle puts a message into the next submission to its group.
func (s *channelQueue) settle(message entry.MessageID, to Outcome) {
	if to == Returned {
		to = Released
		if s.reasonOfNacks() == queue.Nacked {
			to = Nacked
		}
	}
	s.add(message, to)
	s.list()
}

// postpone is like settle, but the message pauses. REQUIRES: the outcome requeues the message, and the queue is no
// stream.
func (s *channelQueue) postpone(message entry.MessageID, to Outcome, pause time.Duration) {
	if to == Returned {
		to = Released
	}
	s.noteOutcome(message, to)
	why := queue.Failed
	switch to {
	case Nacked:
		why = s.reasonOfNacks()
	case Released:
		why = queue.Released
	}
	s.postponed = append(s.postponed, postponement{message, why, pause})
	s.list()
}

// list tells the buffer that there are settlements to submit.
func (s *channelQueue) list() {
	if !s.listed {
		s.listed = true
		s.buffer.settled = append(s.buffer.settled, s)
		s.buffer.markDirty()
		if s.policies != s.queue.Policies() {
			s.readPolicies()
		}
		// A queue that deduplicates drops a publish while it holds a message with the same key. This settlement may
		// remove that message, so it must be submitted before the client's next publish, which may use the key again.
		if s.deduplicates {
			s.buffer.submitter.noteFreedKeys()
		}
	}
}

// noteOutcome traces the end of a delivery. It also counts the delivery in prefetch.freed, so that the channel's shared
// prefetch can let another one through. A Get doesn't count toward that prefetch.
func (s *channelQueue) noteOutcome(message entry.MessageID, to Outcome) {
	if s.channel.tracer.hasTracedDeliveries() {
		s.traceOutcome(message, to)
	}
	if !s.get {
		s.channel.prefetch.freed++
	}
}

// add appends a message to the list for its outcome.
func (s *channelQueue) add(message entry.MessageID, to Outcome) {
	s.noteOutcome(message, to)
	if s.stream != nil {
		// A stream keeps its messages, so each outcome only gives credit, as an ack does. But only a real ack
		// advances the offset that is stored for the consumer.
		if to == Acked {
			s.stream.Bookmark.Ack(message)
		}
		to = Acked
	}
	switch {
	case to == Requeued:
		s.requeued = entry.AppendID(s.requeued, message)
	case to == Released:
		s.released = entry.AppendID(s.released, message)
	case to == SetAside:
		s.aside = entry.AppendID(s.aside, message)
	case to == Nacked:
		s.nacked = entry.AppendID(s.nacked, message)
	case to == Rejected && s.deadLetters():
		s.rejected = true
		s.channel.rejections.add(s, message)
	case to == Rejected, to == AckedByReceipt:
		s.refused = entry.AppendID(s.refused, message)
	default:
		if s.acked == nil {
			s.acked = make([]entry.Range, 0, s.lastAcked)
		}
		s.acked = entry.AppendID(s.acked, message)
	}
}

// empty reports whether there is nothing to submit.
func (s *channelQueue) empty() bool {
	return len(s.acked)+len(s.refused)+len(s.requeued)+len(s.nacked)+len(s.released)+len(s.aside)+len(s.postponed) == 0 && !s.rejected
}

// mayRequeuePromptly reports whether the lists "requeued" and "nacked" may be delivered again before their commit.
// A delivery shows only the annotations that are committed.
func (s *channelQueue) mayRequeuePromptly() bool {
	hasRequeues := len(s.requeued)+len(s.nacked) > 0
	return hasRequeues && s.early && !s.isAnnotated && s.reasonOfNacks() == queue.Failed
}

// appendOps appends the ops and the settlements for the settled messages. The ops change the log, and
// the settlements tell the leader which deliveries have ended. Rejected messages that go to the dead-letter worker
// need neither. The tally counts the acks. The slot is a turn to use a CPU, which is given up while the
// hand-over of rejected messages waits. Both must belong to the calling goroutine. The flag isPrompt must be false
// unless mayRequeuePromptly is true.
func (s *channelQueue) appendOps(
	ops []byte, settlements []groupmsg.Settlement, isPrompt bool, slot *slots.Slot, counted *tally,
) ([]byte, []groupmsg.Settlement) {
	id, q := s.channel.id, s.queue.ID
	if s.stream != nil {
		n := entry.Count(s.acked)
		// Each settled delivery lets the stream deliver another. A consumer that pulls gets its credit from the
		// client's requests instead.
		if s.channel.pull == nil {
			s.stream.grant(int(n))
		}
		s.buffer.group.CountStreamAcks(s.subscription.consumer, n)
		counted.ofQueue(&s.channel.counts, s.queue).Ack += n
		s.acked = s.acked[:0]
		return s.stream.Bookmark.AppendOp(ops, q), settlements
	}
	if len(s.acked) > 0 {
		ops = queue.AppendSettle(ops, q, s.acked)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: s.acked})
		counted.ofQueue(&s.channel.counts, s.queue).Ack += entry.Count(s.acked)
	}
	if len(s.refused) > 0 {
		ops = queue.AppendSettle(ops, q, s.refused)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: s.refused, NotByAck: true, Rejected: true})
	}
	if len(s.requeued) > 0 {
		ops = queue.AppendRequeue(ops, q, s.requeued)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: s.requeued, Requeued: true, IsPrompt: isPrompt})
	}
	// AppendReturn is a requeue with a reason. It has nothing to do with basic.return.
	if len(s.nacked) > 0 {
		ops = queue.AppendReturn(ops, q, s.reasonOfNacks(), s.nacked)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: s.nacked, Requeued: true, IsPrompt: isPrompt})
	}
	if len(s.released) > 0 {
		ops = queue.AppendReturn(ops, q, queue.Released, s.released)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: s.released, Requeued: true})
	}
	if len(s.aside) > 0 {
		ops = queue.AppendReturn(ops, q, queue.SetAside, s.aside)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: s.aside, Requeued: true})
	}
	for _, p := range s.postponed {
		ranges := []entry.Range{{First: p.message, Last: p.message}}
		ops = queue.AppendReturnAfter(ops, q, p.why, p.pause, ranges)
		settlements = append(settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: ranges, Requeued: true})
	}
	s.postponed, s.isAnnotated = nil, false
	if s.rejected {
		s.channel.rejections.handOver(slot)
	}
	s.lastAcked = len(s.acked)
	// The group owns the ranges now.
	s.acked, s.refused, s.requeued, s.nacked, s.released, s.aside, s.rejected = nil, nil, nil, nil, nil, nil, false
	return ops, settlements
}
