package messaging

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A queue may be relocated while clients use it: see package relocation. A relocation begins with a hold, which
// sets the queue's field Next. Connections then:
//   - keep back their publishes to the queue while the hold lasts (submitter.AwaitRelocation);
//   - report when they have submitted all publishes that they routed before the relocation
//     (Service.AwaitFlushed);
//   - reattach the queue's consumers to the new group (supervisor.attend).
//
// Unacked messages normally stay with the former group, so their acks, nacks and rejects go there. But that group may
// have requeued such a message meanwhile, and the relocation may have taken it to the new group. So acks and rejects
// are afterwards sent to the new group too: see relocated_acks.go.

// relocationRecheck is how long a connection waits for a relocation before it looks the queue up
// again, in case the queue was deleted meanwhile.
const relocationRecheck = 50 * time.Millisecond

// AwaitFlushed waits until all connections have submitted the publishes that they routed while Metadata.Relocations
// was below the given value, or until ctx ends. That counter rises at each step of a relocation. AwaitFlushed also
// reattaches the consumers of the relocated queues to the new groups.
func (s *Service) AwaitFlushed(ctx context.Context, count uint64, queues []topology.RelocatedQueue) {
	s.follow(queues)
	for _, c := range s.connections.unsorted() {
		isDone := func() bool { return c.submitter.hasFlushed(count) || c.State() == Ended }
		if base.Await(ctx, c.cpu.flushed.Next, isDone) != nil {
			return
		}
	}
}

// follow tells connections to reattach the consumers whose queues have changed group.
func (s *Service) follow(queues []topology.RelocatedQueue) {
	switched := make(map[entry.QueueID]bool)
	for _, q := range queues {
		if q.Now.Group != q.Before.Group {
			switched[q.Now.ID] = true
		}
	}
	if len(switched) == 0 {
		return
	}
	for _, c := range s.connections.unsorted() {
		if c.consumers.consumesFrom(switched) {
			c.supervisor.attendSoon()
		}
	}
}

// isGone reports whether a queue has left the topology.
func (s *Service) isGone(q *topology.Queue) (gone bool) {
	s.metadata.View(func(state *topology.State) { gone = state.QueueByID(q.ID) == nil })
	return gone
}

// locate returns a queue's current record, which shows each switch of groups that came before the call. A Get that
// has found no message calls it, to learn whether it has asked the wrong group.
//
// The local topology may lag. But a queue switches only after every broker has seen its hold, so locate refreshes the
// topology only if the record shows a hold.
func (s *Service) locate(ctx context.Context, q *topology.Queue) (*topology.Queue, error) {
	if now := s.routing.CurrentRecord(q); now.Next == 0 {
		return now, nil
	}
	err := s.metadata.Refresh(ctx)
	return s.routing.CurrentRecord(q), err
}

// noConsumer is an id that no consumer has. followQueue uses it to wait for the deliveries that a group has already
// sent: Group.Leave with this id removes nothing, but the leader's answer arrives after those deliveries. Leave suits
// this purpose because it doesn't wait for a leader that is unreachable: the gateway then answers the call itself.
const noConsumer queue.ConsumerID = 0

// followQueue moves a consumer to its queue's new group, and the client notices nothing. The connection's reader calls
// it (supervisor.attend). Steps 3 to 5 run in the callbacks of the groups' answers:
//
//  1. Build the consumer's replacement, "next", which has a new id but the same tag and settings.
//  2. Wait for the deliveries that the former group has sent already: see noConsumer.
//  3. Give the tag to the replacement. If the consumer was cancelled meanwhile, only detach it, and stop.
//  4. Attach the replacement to the new group. If that fails, the client gets a cancel.
//  5. Detach the consumer from the former group, and forget it (the closure "leave").
//
// Step 4 precedes step 5, so one of the groups knows the consumer at any time: the queue never looks unused, and a
// single active consumer stays active. The channel's next request waits until step 4 has begun (Channel.begin).
func (s *consumer) followQueue() {
	ch, c := s.channel, s.channel.conn
	ch.Await() // A waiting request may be about to cancel the consumer.
	q := c.service.routing.CurrentRecord(s.queue)
	hasTag := c.consumers.consumerByTag(ch, s.tag) == s
	newBuffer := c.submitter.buffer(q.Group)
	if !hasTag || !ch.IsOpen() || newBuffer == nil || newBuffer == s.channelQueue.buffer {
		return
	}
	// The replacement's channelQueue keeps the consumer's first id (subscription.consumer), by which the consumer
	// timeout recognizes the deliveries from both groups as one consumer's.
	next := &consumer{
		id: c.service.newConsumerID(), tag: s.tag, channel: ch, queue: q,
		noAck: s.noAck, exclusive: s.exclusive, prefetch: s.prefetch, arguments: s.arguments, maxUnwritten: s.maxUnwritten,
		channelQueue: ch.newChannelQueue(q, newBuffer, s.channelQueue.subscription.consumer, s.arguments),
	}
	// The unacked deliveries from the former group still count toward the prefetch.
	next.channelQueue.window = s.channelQueue.window
	if s.identities != nil {
		next.identities = new(identities)
	}
	spec := next.spec()
	former := s.channelQueue.buffer.group
	spec.Precedence = max(former.Precedence(s.id), 1) // Keep the rank among single active consumers; 0 would mean a new one.
	leave := func(then func()) {
		former.Leave(s.id, func() {
			c.consumers.forgetReplaced(s)
			then()
		})
	}
	done := ch.begin()
	former.Leave(noConsumer, func() { // The sealed queue's last deliveries have arrived, so no new one overtakes them.
		defer done()
		if !c.consumers.transferTag(s, next) { // The consumer was cancelled meanwhile.
			leave(func() {})
			return
		}
		newBuffer.group.Attach(spec, &newBuffer.receiver, func(err error) {
			if err != nil {
				c.supervisor.consumerCancelled(next.id, false) // The queue was deleted, or has an exclusive consumer.
			}
			// If the consumer pulls, its replacement gets the client's credit only once the former group has let go.
			leave(next.beginPulling)
		})
	})
}

// spec returns the description of the consumer for its group.
func (s *consumer) spec() queue.Consumer {
	c := s.channel.conn
	return queue.Consumer{
		ID: s.id, Channel: s.channel.id, Queue: s.queue.ID, NoAck: s.noAck, Exclusive: s.exclusive,
		Prefetch: s.prefetch, MaxUnwritten: uint32(s.maxUnwritten), Priority: s.priority(),
		OfLink:       c.isLink,
		NeedsDurable: c.isLink || s.identities != nil,
		Pulls:        s.channel.pull != nil && s.stream == nil,
	}
}

// retarget reports whether consumer.attach must try again, because the queue was relocated after the consumer looked
// it up. err is the result of the last attempt. If the queue is in another group by now, err decides:
//
//	nil               false; the consumer is attached to the former group, and followQueue moves it soon
//	ErrNoQueue        true; the former group lacks the queue, but the new group may have it
//	ErrExclusiveUse   true; another consumer excludes this one in the former group, but perhaps not in the new one
//	any other         false; the error is final
//
// Before it returns true, retarget points the consumer at the new group. If the connection gets no buffer for that
// group, the error is final too.
func (s *consumer) retarget(err error) bool {
	c := s.channel.conn
	q := c.service.routing.CurrentRecord(s.queue)
	if q.Group == s.channelQueue.buffer.id {
		return false
	}
	if err == nil {
		c.supervisor.attendSoon()
		return false
	}
	newBuffer := c.submitter.buffer(q.Group)
	if newBuffer == nil || (!errors.Is(err, queue.ErrNoQueue) && !errors.Is(err, queue.ErrExclusiveUse)) {
		return false
	}
	to := s.channel.newChannelQueue(q, newBuffer, s.id, s.arguments)
	to.window = s.channelQueue.window
	c.consumers.setPlace(s, q, to)
	return true
}
