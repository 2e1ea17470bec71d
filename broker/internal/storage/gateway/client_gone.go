package gateway

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// An in-memory group has only one replica, so the group is lost with its broker. No leader will answer the pending
// requests then. The Client therefore treats the group as "gone", and completes those requests itself.

// MarkGone is called after the group's only replica was lost with its broker, and the group's queues were removed
// from the registry. From the next Tick on, requests complete as if the queues were deleted. The group stays gone
// until Revive is called, or until the Client reaches a leader again.
func (c *Client) MarkGone() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.link.isGone.Store(c.mu.err == nil && c.mu.link.state == disconnected) // If the Client is connected, the lost broker is back.
}

// Revive undoes MarkGone, and reports whether the group was gone. Call it before a new queue of the group becomes
// visible. The lost broker may be back and declare a queue, while this broker still can't reach it. Without Revive,
// the Client would confirm that queue's publishes and drop them.
func (c *Client) Revive() (wasGone bool) { return c.mu.link.isGone.Swap(false) }

// IsGone reports whether the group currently counts as gone: see Client.MarkGone.
func (c *Client) IsGone() bool { return c.mu.link.isGone.Load() }

// EndGone is called by Tick. It completes the pending requests to a group that is gone, and cancels the group's
// consumers. Submissions succeed, just like publishes and acks for a deleted queue.
func (c *Client) EndGone() {
	c.mu.Lock()
	if !c.IsGone() {
		c.mu.Unlock()
		return
	}
	lost := c.mu.takeAll()
	c.mu.Unlock()
	lost.end(c)
}

// TakeDeleted is for an unreachable in-memory group of which only some queues are deleted so far. It takes the
// requests and consumers that concern only those queues. The returned function ends them as EndGone does, and must
// be called without a lock. REQUIRES: the topology is locked, so that the results of isRegistered hold.
func (c *Client) TakeDeleted(isRegistered func(entry.QueueID) bool) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.err != nil || c.mu.link.state != disconnected {
		return func() {}
	}
	lost := c.mu.takeDeleted(isRegistered)
	return func() { lost.end(c) }
}

// takeAll removes all requests and consumers, and forgets the unacked messages.
func (cs *clientSession) takeAll() lostRequests {
	lost := lostRequests{submissions: cs.submissions.takeAll(), calls: cs.calls.takeAll(), consumers: cs.consumers.all}
	cs.consumers = consumerTable{moved: cs.consumers.moved}
	// The unacked messages were lost with the group, so forget them and their receivers.
	for id, ch := range cs.channels {
		ch.unacked, ch.by = make(map[entry.QueueID]*idset.Set), make(map[entry.QueueID]queue.ConsumerID)
		ch.others = nil
		cs.channels.forgetClosed(id)
	}
	return lost
}

// takeDeleted removes the requests and consumers that concern only deleted queues.
func (cs *clientSession) takeDeleted(isRegistered func(entry.QueueID) bool) lostRequests {
	isDeleted := func(q entry.QueueID) bool { return q != 0 && !isRegistered(q) }
	lost := lostRequests{calls: make(map[uint64]*call), consumers: make(map[queue.ConsumerID]*consumer)}
	lost.submissions = cs.submissions.takeIf(func(s *Submission) bool {
		return !queue.NamesQueue(s.Ops, isRegistered) && queue.NamesQueue(s.Ops, isDeleted)
	})
	for n, w := range cs.calls.all {
		if isDeleted(w.queue) {
			lost.calls[n] = w
			cs.calls.remove(n)
		}
	}
	for id, f := range cs.consumers.all {
		if isDeleted(f.Queue) {
			lost.consumers[id] = f
			cs.consumers.remove(id)
		}
	}
	return lost
}

// lostRequests holds the requests and consumers whose queues were lost with their broker.
type lostRequests struct {
	submissions []*Submission // a completed submission leaves nil in the list
	calls       map[uint64]*call
	consumers   map[queue.ConsumerID]*consumer
}

// end completes the requests, and cancels the consumers. REQUIRES: c.mu is not held.
func (l lostRequests) end(c *Client) {
	for _, s := range l.submissions {
		if s != nil {
			s.end(raftgroup.Outcome{Gone: true})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(l.calls)) {
		w := l.calls[n]
		delete(l.consumers, w.subject.Consumer) // A consumer with a pending attach or detach gets an answer, not a cancel.
		w.answer(c, groupmsg.NewReply(queue.ErrNoQueue))
	}
	for _, id := range slices.Sorted(maps.Keys(l.consumers)) {
		// The argument true says that no leader has reported a deletion. The connection then treats the queue as
		// lost, not as deleted.
		if f := l.consumers[id]; !f.detached {
			f.to.Cancelled(id, true)
		}
	}
}
