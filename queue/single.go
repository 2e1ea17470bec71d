package queue

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A queue with a single active consumer delivers only to the consumer that attached first. When
// that consumer detaches, the next one becomes active.
//
// The active consumer must stay the same when the leader changes. So each consumer has a number,
// called its precedence. The leader sends this number to the consumer's gateway, and the gateway
// passes the number to the next leader. The rules are:
//
//  1. When a consumer attaches, it gets the next number.
//  2. When a consumer becomes active, it gets the next number with activeFlag set. This happens
//     before the consumer gets any message.
//  3. Under a new leader, the consumer with activeFlag and the highest number is active. If no
//     consumer has the flag, the lowest number wins. Several consumers may have the flag: a leader
//     may have replaced an active consumer that seemed lost, and that consumer may then reattach to
//     the next leader. That is why the latest activation wins. This rule also chooses among the consumers
//     that reattach in this group after their queue was relocated here: see move.go.
//  4. If an active consumer reattaches only after Dispatcher.Recovered was called, it has lost its
//     precedence and gets a new number. That call ends the time in which a new leader waits for the gateways.
//
// Consumers reattach in any order, so the choice by rule 3 is provisional at first. It becomes final ("confirmed") at
// the call of Recovered. In a relocated queue, it also stays provisional for as long as the queue is "arriving", which
// means that it still expects messages from its former group.
//
// In this example, the numbers are small for brevity, and * stands for activeFlag:
//
//	event                                        A     B     active
//	A attaches, and is activated                 *2          A
//	B attaches                                   *2    3     A
//	the leader counts A as lost, and drops it    *2    *4    B
//	a new leader begins, and A reattaches        *2          A, provisionally
//	B reattaches                                 *2    *4    B, provisionally (rule 3)
//	Recovered is called                          *2    *5    B
//
// If B reattached only after Recovered, A would stay active, and B would wait with a new number (rule 4).
//
// In a quorum queue, Consumer.Priority comes before the age, as in RabbitMQ. A waiting consumer whose priority exceeds
// the active one's is the queue's successor. The active consumer then gets no more messages. Once it holds none, the
// successor becomes active, and the former one waits with a new number. So no two consumers hold messages at once.

// activeFlag is set in the precedence of consumers that became active.
const activeFlag = 1 << 63

// IsActive reports whether a precedence belongs to a consumer that has become active.
func IsActive(precedence uint64) bool { return precedence&activeFlag != 0 }

// precedes reports whether a consumer with precedence a becomes active before one with precedence b, by rule 3.
func precedes(a, b uint64) bool {
	switch {
	case IsActive(a) && IsActive(b): // The latest activation wins.
		return a > b
	case IsActive(a):
		return true
	case IsActive(b):
		return false
	default: // The earliest attachment wins.
		return a < b
	}
}

// outranks reports whether c has a higher priority than another consumer, in a queue where that counts.
func (c *consumer) outranks(other *consumer) bool {
	return c.queue.state.settings.QuorumPriorities && c.Priority > other.Priority
}

// comesBefore reports whether c becomes active before another consumer. One that was active comes first whatever its
// priority, because it may hold messages.
func (c *consumer) comesBefore(other *consumer) bool {
	a, b := c.Consumer.Precedence, other.Consumer.Precedence
	if !IsActive(a) && !IsActive(b) && (c.outranks(other) || other.outranks(c)) {
		return c.outranks(other)
	}
	return precedes(a, b)
}

// Precedence returns a consumer's precedence, to be passed to the next leader as Consumer.Precedence.
// The result is 0 if the consumer is unknown, or if its queue is not in single-active-consumer mode.
func (d *Dispatcher) Precedence(id ConsumerID) uint64 {
	if c := d.consumers[id]; c != nil {
		return c.Consumer.Precedence
	}
	return 0
}

// ActiveElsewhere reports whether a queue's single active consumer belongs to another channel.
func (d *Dispatcher) ActiveElsewhere(q entry.QueueID, ch ChannelID) bool {
	dq := d.find(q)
	return dq != nil && dq.active != nil && dq.active.Channel != ch
}

// GiveWay lets successors take over from the active consumers that hold no more messages. It calls fn for each of the
// latter, whose gateway must learn the new precedence. NewlyActive then reports the successors.
func GiveWay(d *Dispatcher, fn func(ConsumerID)) {
	ac := &d.single
	ac.yielding = slices.DeleteFunc(ac.yielding, func(dq *dispatchQueue) bool {
		former := dq.active
		if dq.successor != nil && former != nil && former.unacked == 0 && ac.isChoiceFinal(dq) {
			ac.lastPrecedence++
			former.Consumer.Precedence = ac.lastPrecedence
			next := dq.successor
			dq.successor = nil
			ac.activate(next)
			ac.newlyActive = append(ac.newlyActive, next.ID)
			ac.scheduler.joinServiceQueue(next)
			fn(former.ID)
		}
		dq.yields = dq.successor != nil
		return !dq.yields
	})
}

// NewlyActive calls fn for each consumer that Detach, Recovered or GiveWay has made active since the last
// call. The consumer's precedence has changed, so the caller must notify the consumer's gateway
// before dispatching. The previous active consumer's messages may not have been requeued yet. The
// caller must pause the new consumer until those messages are ready.
func (d *Dispatcher) NewlyActive(fn func(ConsumerID)) {
	for _, id := range d.single.newlyActive {
		if c := d.consumers[id]; c != nil && c.queue.active == c {
			fn(id)
		}
	}
	d.single.newlyActive = d.single.newlyActive[:0]
}

// singleActive reports whether only one of the consumers gets messages.
func (dq *dispatchQueue) singleActive() bool { return dq.state.settings.SingleActive }

// activeConsumers owns the precedences, and chooses each queue's single active consumer by the rules above.
type activeConsumers struct {
	current   *currentEntry
	scheduler *scheduler

	recovered      bool         // Dispatcher.Recovered was called
	lastPrecedence uint64       // the highest Consumer.Precedence, without activeFlag
	newlyActive    []ConsumerID // the consumers activated since the last call of Dispatcher.NewlyActive

	yielding []*dispatchQueue // the queues that have had a successor since the last call of GiveWay
}

// isChoiceFinal reports whether a choice of the queue's active consumer is final. A provisional choice becomes final at
// the end of the leader's recovery (confirm) or of the queue's relocation (confirmArrived).
func (ac *activeConsumers) isChoiceFinal(dq *dispatchQueue) bool {
	return ac.recovered && !dq.state.arriving()
}

// setPrecedence ranks a consumer that attaches or reattaches, and makes it the active one if it comes first.
func (ac *activeConsumers) setPrecedence(c *consumer) {
	dq := c.queue
	if !dq.singleActive() {
		c.Consumer.Precedence = 0
		return
	}
	ac.number(c)
	switch {
	case dq.active == nil && ac.isChoiceFinal(dq):
		ac.activate(c)
	case dq.active == nil: // A provisional choice gives no new number.
		dq.active = c
	case c.comesBefore(dq.active):
		dq.active.leaveList() // The replaced consumer no longer waits for messages.
		dq.active = c
		ac.chooseSuccessor(dq)
	default:
		ac.offerAsSuccessor(c)
	}
}

// offerAsSuccessor makes a consumer its queue's successor, if it outranks the active one and comes first among such.
func (ac *activeConsumers) offerAsSuccessor(c *consumer) {
	dq := c.queue
	if c.forGet || c.detached || !c.outranks(dq.active) {
		return
	}
	if next := dq.successor; next != nil && !c.outranks(next) && (next.outranks(c) || next.comesBefore(c)) {
		return
	}
	dq.successor = c
	dq.active.leaveList()
	ac.scheduler.reports.noteChange(dq) // The queue's consumers can receive fewer messages now.
	if !dq.yields {
		dq.yields = true
		ac.yielding = append(ac.yielding, dq)
	}
}

// chooseSuccessor chooses a queue's successor anew. It takes O(n) time for a queue with n consumers.
func (ac *activeConsumers) chooseSuccessor(dq *dispatchQueue) {
	dq.successor = nil
	if dq.active == nil {
		return
	}
	for _, c := range dq.consumers {
		ac.offerAsSuccessor(c)
	}
}

// leave is called for a consumer that has detached.
func (ac *activeConsumers) leave(c *consumer) {
	dq := c.queue
	switch c {
	case dq.active:
		ac.replace(dq)
	case dq.successor:
		ac.chooseSuccessor(dq)
		ac.scheduler.joinServiceQueue(dq.active)
	}
}

// number gives the next number to a new consumer (rule 1), or to a formerly active one that comes too late (rule 4).
// Any other consumer keeps the precedence that it brings along.
func (ac *activeConsumers) number(c *consumer) {
	brought := c.Consumer.Precedence
	// New numbers must lie above this leader's own, above the one that c brings along, and above all that earlier
	// leaders gave out. The log index ensures the last of these, because a later leader has applied more entries.
	// The shift leaves 65,536 numbers for each index.
	ac.lastPrecedence = max(ac.lastPrecedence, brought&^activeFlag, ac.current.index<<16)
	isNew := brought == 0
	isTooLate := IsActive(brought) && ac.isChoiceFinal(c.queue)
	if isNew || isTooLate {
		ac.lastPrecedence++
		c.Consumer.Precedence = ac.lastPrecedence
	}
}

// activate makes a consumer the active one, and gives it a precedence that keeps it active under later
// leaders (rule 2).
func (ac *activeConsumers) activate(c *consumer) {
	ac.lastPrecedence++
	c.Consumer.Precedence = activeFlag | ac.lastPrecedence
	c.queue.active = c
}

// replace makes the next consumer active after the active one has left. It takes O(n) time for
// a queue with n consumers.
func (ac *activeConsumers) replace(dq *dispatchQueue) {
	dq.active = nil
	for _, c := range dq.consumers {
		if c.forGet || c.detached {
			continue
		}
		if dq.active == nil || c.comesBefore(dq.active) {
			dq.active = c
		}
	}
	ac.chooseSuccessor(dq)
	if dq.active == nil {
		return
	}
	if ac.isChoiceFinal(dq) {
		ac.activate(dq.active)
	}
	ac.newlyActive = append(ac.newlyActive, dq.active.ID)
	ac.scheduler.joinServiceQueue(dq.active)
}

// confirm ends a new leader's recovery, and makes its provisional choices final. It gives each active consumer a new
// precedence. Later leaders then prefer that consumer to any consumer that was active earlier and that this leader
// considers lost. The method takes O(queues) time.
func (ac *activeConsumers) confirm(queues map[entry.QueueID]*dispatchQueue) {
	ac.recovered = true
	var single []*dispatchQueue
	for _, dq := range queues {
		if dq.active != nil && ac.isChoiceFinal(dq) {
			single = append(single, dq)
		}
	}
	slices.SortFunc(single, func(a, b *dispatchQueue) int { return cmp.Compare(a.state.id, b.state.id) })
	for _, dq := range single {
		ac.activate(dq.active)
		ac.newlyActive = append(ac.newlyActive, dq.active.ID)
	}
}

// confirmArrived confirms the active consumer of a relocated queue, once all its consumers have had time to reattach.
func (ac *activeConsumers) confirmArrived(dq *dispatchQueue) {
	if dq.active != nil && ac.recovered {
		ac.activate(dq.active)
		ac.newlyActive = append(ac.newlyActive, dq.active.ID)
		ac.scheduler.joinServiceQueue(dq.active)
	}
}
