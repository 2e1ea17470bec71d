package messaging

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A queue may be relocated while clients use it: see package relocation. Connections then:
//   - hold back publishes to the queue while the queue is being relocated, that is, while the
//     queue's Home.Next is set (awaitRelocation);
//   - report when they have submitted all publishes that they routed before the relocation
//     (Service.SettleRelocations);
//   - reattach the queue's consumers to the new group (followQueues).
//
// Unacked messages stay with the former group, which also receives their acks, nacks and rejects.

// relocationPoll is the polling interval of a connection that waits for a relocation. Relocations
// are rare and take milliseconds, so a list of waiters isn't worth keeping.
const relocationPoll = time.Millisecond

// relocationRecheck is how long a connection waits for a relocation before it looks the queue up
// again, in case the queue was deleted meanwhile.
const relocationRecheck = 50 * time.Millisecond

// relocations is a connection's state for queues that are relocated.
type relocations struct {
	// adopted is a value of the counter Metadata.Relocations. The connection has submitted all
	// publishes that it routed while the counter was below this value.
	adopted atomic.Uint64
	// idle is set while no publish is buffered. The next publish is routed only after this flag is
	// cleared. committing counts the transactions that are being submitted.
	idle       atomic.Bool
	committing atomic.Int64
}

// whileIdle sets r.idle while f blocks. REQUIRES: all publishes are submitted.
func (r *relocations) whileIdle(f func()) {
	r.idle.Store(true)
	f()
	r.idle.Store(false)
}

// isSettled reports whether the connection has submitted all publishes that it routed while
// Metadata.Relocations was below the given value.
func (r *relocations) isSettled(count uint64) bool {
	return (r.idle.Load() || r.adopted.Load() >= count) && r.committing.Load() == 0
}

// SettleRelocations waits until all connections have submitted the publishes that they routed while
// Metadata.Relocations was below the given value, or until ctx ends. It also reattaches the
// consumers of the relocated queues to the new groups.
func (s *Service) SettleRelocations(ctx context.Context, count uint64, queues []topology.RelocatedQueue) {
	s.follow(queues)
	for _, c := range s.connections.unsorted() {
		for !c.relocations.isSettled(count) && c.state.Load() != Ended {
			if base.Sleep(ctx, relocationPoll) != nil {
				return
			}
		}
	}
}

// follow tells connections to reattach the consumers whose queues have changed group.
func (s *Service) follow(queues []topology.RelocatedQueue) {
	gone := make(map[entry.QueueID]bool)
	for _, q := range queues {
		if q.Now.Group != q.Before.Group {
			gone[q.Now.ID] = true
		}
	}
	if len(gone) == 0 {
		return
	}
	for _, c := range s.connections.unsorted() {
		if c.consumesFrom(gone) {
			c.followSoon()
		}
	}
}

func (c *Connection) consumesFrom(queues map[entry.QueueID]bool) bool {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	for _, s := range c.consumers {
		if queues[s.queue.ID] {
			return true
		}
	}
	return false
}

// followSoon asks the reader to call followQueues. Safe from any goroutine.
func (c *Connection) followSoon() {
	c.outbox.follow.Store(true)
	c.outbox.wake()
	c.peer.Interrupt()
}

// followQueues reattaches the consumers whose queues were relocated, and ends those that have timed
// out. Unless followSoon was called first, it does nothing and returns false.
func (c *Connection) followQueues() bool {
	if !c.outbox.follow.Swap(false) || c.state.Load() != Running {
		return false
	}
	c.endOverdue()
	c.outbox.mu.Lock()
	consumers := slices.Collect(maps.Values(c.consumers))
	c.outbox.mu.Unlock()
	for _, s := range consumers {
		if c.hasToFollow(s) {
			c.followQueue(s)
		} else if c.isGone(s.queue) {
			// The queue was deleted before the consumer could follow it, so no group tells the consumer.
			c.consumerCancelled(s.id)
		}
	}
	return true
}

func (c *Connection) isGone(q *topology.Queue) (gone bool) {
	c.service.metadata.View(func(s *topology.State) { gone = s.QueueByID(q.ID) == nil })
	return gone
}

// hasToFollow reports whether a consumer's queue was relocated.
func (c *Connection) hasToFollow(s *consumer) bool {
	c.outbox.mu.Lock()
	q, at := s.queue, s.channelQueue.buffer.id
	c.outbox.mu.Unlock()
	return c.currentRecord(q).Group != at
}

// currentRecord returns the topology's current record of q, or q itself if the queue was deleted.
func (c *Connection) currentRecord(q *topology.Queue) *topology.Queue {
	c.service.metadata.View(func(s *topology.State) {
		if now := s.QueueByID(q.ID); now != nil {
			q = now
		}
	})
	return q
}

// followQueue detaches a consumer from its queue's former group, and attaches a replacement with
// the same tag to the new group. The client notices nothing.
func (c *Connection) followQueue(s *consumer) {
	ch := s.channel
	ch.Await() // A waiting request may be about to cancel the consumer.
	q := c.currentRecord(s.queue)
	c.outbox.mu.Lock()
	there := ch.tags[s.tag] == s
	c.outbox.mu.Unlock()
	b := c.groupBuffer(q.Group)
	if !there || !ch.IsOpen() || b == nil || b == s.channelQueue.buffer {
		return
	}
	next := &consumer{
		id: c.service.newConsumerID(), tag: s.tag, channel: ch, queue: q, channelQueue: ch.newChannelQueue(q, b, s.channelQueue.subscription.consumer, s.arguments),
		noAck: s.noAck, exclusive: s.exclusive, prefetch: s.prefetch, arguments: s.arguments, maxUnwritten: s.maxUnwritten,
	}
	if s.identities != nil {
		next.identities = new(identities)
	}
	spec := next.spec()
	former := s.channelQueue.buffer.group
	spec.Precedence = max(former.Precedence(s.id), 1) // Rank the replacement ahead of new consumers.
	attach := func(then func()) {
		b.group.Attach(spec, &b.receiver, func(err error) {
			if err != nil {
				c.consumerCancelled(next.id) // The queue was deleted, or has an exclusive consumer.
			}
			then()
		})
	}
	if single, _ := q.Arguments["x-single-active-consumer"].(bool); single {
		// Attach to the new group before leaving the former one, so that the consumer stays active.
		s.transferTag(next)
		attach(func() {
			former.Leave(s.id, func() {
				c.forgetConsumer(s)
				next.beginPulling()
			})
		})
		return
	}
	done := ch.begin()
	former.Leave(s.id, func() { // The former group has stopped delivering.
		c.forgetConsumer(s)
		if s.transferTag(next) {
			attach(next.beginPulling)
		}
		done()
	})
}

// forgetConsumer removes a consumer after its last delivery.
func (c *Connection) forgetConsumer(s *consumer) {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	c.removeConsumer(s.id)
}

// transferTag transfers the consumer's tag to its replacement. It returns false if the consumer was
// cancelled.
func (s *consumer) transferTag(next *consumer) bool {
	ch, c := s.channel, s.channel.conn
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	there := ch.tags[s.tag] == s
	if there {
		c.addConsumer(next)
	}
	return there
}

// spec returns the description of the consumer for its group.
func (s *consumer) spec() queue.Consumer {
	c := s.channel.conn
	return queue.Consumer{
		ID: s.id, Channel: s.channel.id, Queue: s.queue.ID, NoAck: s.noAck, Exclusive: s.exclusive,
		Prefetch: s.prefetch, MaxUnwritten: uint32(s.maxUnwritten), Priority: s.priority(),
		OfLink:       c.link && c.service.metadata.FormatLevel() >= topology.ReleaseLevel,
		NeedsDurable: c.link || s.identities != nil,
		Pulls:        s.channel.link != nil && s.stream == nil,
	}
}

// retarget handles a queue that was relocated after the consumer looked it up, but before the
// consumer attached to it. err is the result of attaching. After a success, the consumer is
// reattached to the new group later. After a failure, retarget points the consumer at the new group
// and returns true, and the caller retries.
func (s *consumer) retarget(err error) bool {
	c := s.channel.conn
	q := c.currentRecord(s.queue)
	if q.Group == s.channelQueue.buffer.id {
		return false
	}
	if err == nil {
		c.followSoon()
		return false
	}
	b := c.groupBuffer(q.Group)
	if b == nil || !errors.Is(err, queue.ErrNoQueue) && !errors.Is(err, queue.ErrExclusiveUse) {
		return false
	}
	to := s.channel.newChannelQueue(q, b, s.id, s.arguments)
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	s.queue, s.channelQueue = q, to
	return true
}

// adoptRelocations submits the publishes that were routed before the latest relocation.
func (c *Connection) adoptRelocations() {
	if count := c.service.metadata.Relocations(); count != c.relocations.adopted.Load() {
		c.flush()
		c.relocations.adopted.Store(count)
	}
}

// awaitRelocation holds back a publish to a queue that is being relocated. It waits until
// Metadata.Relocations differs from the given value, for at most relocationRecheck. It returns
// false if the caller must stop waiting: see outbox.mustNotWait.
func (c *Connection) awaitRelocation(since uint64) bool {
	c.flush()
	waits := true
	c.wait(&c.slot, func() {
		c.relocations.whileIdle(func() {
			for begun := time.Now(); waits && c.service.metadata.Relocations() == since && time.Since(begun) < relocationRecheck; {
				time.Sleep(relocationPoll)
				waits = !c.outbox.isClosing()
			}
		})
	})
	return waits
}

// isClosing reports whether the connection must not wait for anything.
func (o *outbox) isClosing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mustNotWait()
}

// followRoute returns the current route of a fully received message. The destination queues may
// have changed group while the message was arriving.
func (c *Connection) followRoute(r *route) *route {
	for r.relocations != c.service.metadata.Relocations() {
		next := *r
		next.relocations, next.relocating, next.targets, next.movable = c.service.metadata.Relocations(), false, nil, 0
		same := true
		for i := range r.targets {
			for _, id := range r.targets[i].queues {
				b := r.targets[i].buffer
				q := c.currentRecord(&topology.Queue{ID: id, Group: b.id})
				same = same && q.Group == b.id && q.Next == 0
				if next.add(c, q) != nil {
					return r // This broker can't reach the group. That error is reported elsewhere.
				}
			}
		}
		if same {
			r.relocations = next.relocations
			return r
		}
		if !next.relocating || !c.awaitRelocation(next.relocations) {
			return &next
		}
		next.relocations = 0 // Force another check.
		r = &next
	}
	return r
}

// followQueues redirects a transaction's publishes to the current groups of their queues.
func (tx *transaction) followQueues(c *Connection) {
	for tx.relocations != c.service.metadata.Relocations() && len(tx.parts) > 0 {
		tx.relocations = c.service.metadata.Relocations()
		parts, held := tx.parts, false
		tx.parts = nil
		for _, relocated := range []bool{true, false} { // Publishes made before a relocation come first.
			for i := range parts {
				p := &parts[i]
				for _, ops := range append(p.full, p.ops) {
					if err := queue.EachPublish(ops, func(o *queue.PublishOp) { held = tx.redirect(c, p, o, relocated) || held }); err != nil {
						c.log.Error("publishes of a transaction can't be read", "err", err)
					}
				}
			}
		}
		if held && c.awaitRelocation(tx.relocations) {
			tx.relocations = 0 // Force another check.
		}
	}
}

// redirect appends a publish to the transaction's part for each group that now has one of the
// publish's queues. If relocated is set, redirect handles only the queues that changed group.
// Otherwise it handles only the queues that did not. It reports whether one of the handled queues is
// about to be relocated.
func (tx *transaction) redirect(c *Connection, from *txPart, o *queue.PublishOp, relocated bool) (held bool) {
	if relocated && tx.fansOut {
		// The new group may also get this publish for another queue. If both copies named their
		// producer, the group would drop one copy as a duplicate.
		o.DropProducer()
	}
	to := make(map[*groupBuffer][]entry.QueueID)
	for _, id := range o.Queues {
		q := c.currentRecord(&topology.Queue{ID: id, Group: from.buffer.id})
		if (q.Group != from.buffer.id) != relocated {
			continue
		}
		b := c.groupBuffer(q.Group)
		if b == nil {
			b = from.buffer
		}
		to[b], held = append(to[b], id), held || q.Next != 0
	}
	for _, b := range slices.SortedFunc(maps.Keys(to), func(a, b *groupBuffer) int { return cmp.Compare(a.id, b.id) }) {
		p := tx.part(b)
		p.quorum = c.service.quorums.Load().Stronger(p.quorum, from.quorum)
		p.delays = p.delays || from.delays
		if len(p.ops) >= txEntryBytes {
			p.full, p.ops = append(p.full, p.ops), nil
		}
		p.ops = o.Append(p.ops, to[b])
	}
	return held
}
