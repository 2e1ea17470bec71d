package queue

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file has the dispatcher's records of consumers, channels and queues. They exist only on the leader.

// ChannelID identifies a channel of a connection. Unacked messages belong to a channel.
type ChannelID uint64

// ConsumerID identifies a consumer, and is unique in its group. 0 means no consumer.
type ConsumerID uint64

// Consumer is a subscription.
type Consumer struct {
	ID           ConsumerID
	Channel      ChannelID
	Queue        entry.QueueID
	NoAck        bool
	Exclusive    bool
	OfLink       bool   // a link's consumer, or a visitor: when its channel ends, the requeue raises no delivery count
	IsVisitor    bool   // its leaving ends an auto-delete queue only if that is empty: see entry.VisitorKey
	IsOnlooker   bool   // a visitor whose leaving ends no queue
	Prefetch     uint32 // limit on unacked deliveries, or 0 for none; ignored with NoAck
	MaxUnwritten uint32 // limit on deliveries that are not yet written to the client, or 0 for none
	Priority     int32  // consumers with a higher priority are served first
	Precedence   uint64 // its place in line to be the single active consumer, kept across leaders (see single.go), or 0
	// NeedsDurable is set if the consumer must not get a message before its fsync. That matters only on a standalone
	// broker, where package queuegroup enforces it. A cluster delivers only durable messages, so brokers don't send
	// the field to each other.
	NeedsDurable bool
	// Pulls is set if the consumer gets nothing until its client asks for messages. The consumer starts as if it had
	// reached MaxUnwritten, and each request allows further deliveries, as Dispatcher.Credit does. Only its own
	// broker's gateway reads the field.
	Pulls bool
}

// consumer is a Consumer and its delivery state. Messages fetched with Dispatcher.Get belong to a
// placeholder consumer (see forGet). There is one placeholder for each channel and queue. The
// dispatcher never chooses a placeholder for a delivery.
type consumer struct {
	Consumer
	queue        *dispatchQueue
	channel      *channel
	slot         uint32   // the number that stands for this consumer in dispatchQueue.owners
	unacked      uint32   // unsettled deliveries, not counting NoAck
	unwritten    uint32   // deliveries that are not yet written to the client: see Dispatcher.Credit
	forGet       bool     // this is the placeholder consumer for Dispatcher.Get
	detached     bool     // the consumer is gone, but its channel still holds some of its deliveries
	woken        bool     // it was woken from channel.waiting to use free prefetch, and has not done so yet
	pauses       uint32   // calls of Dispatcher.Pause that no Unpause has matched yet
	lostAnswers  []uint64 // if forGet is set: ids of messages whose answers to Get were lost; later Gets repeat them
	lines        lineHeap // in a queue ordered by key: the consumer's keys that have a ready message (see order.go)
	channelIndex int      // its place in channel.consumers
	queueIndex   int      // its place in dispatchQueue.consumers

	// list points to the list in which the consumer waits: either channel.waiting, or the list for its
	// priority in dispatchQueue.serviceQueue. It is nil while the consumer's own limits allow no delivery.
	list       *consumerList
	prev, next *consumer
}

// canReceive reports whether the consumer's own limits allow one more delivery.
func (c *consumer) canReceive() bool {
	if c.detached || c.forGet || c.pauses > 0 || c.channel.suspended {
		return false
	}
	return (c.queue.active == nil || c.queue.active == c) && // No other consumer is the single active one,
		c.queue.successor == nil && // or is about to take over.
		(c.MaxUnwritten == 0 || c.unwritten < c.MaxUnwritten) &&
		(c.NoAck || c.Prefetch == 0 || c.unacked < c.Prefetch)
}

// channel is an AMQP channel: its consumers and the prefetch that they share.
type channel struct {
	id        ChannelID
	prefetch  uint32                       // limit on the unacked deliveries of all its consumers, or 0 for none
	unacked   uint32                       // deliveries that count towards prefetch
	consumers []*consumer                  // attached ones, and detached ones with unacked deliveries
	getters   map[*dispatchQueue]*consumer // its placeholder consumers for Dispatcher.Get
	closing   bool                         // Dispatcher.CloseChannels is taking its messages back
	suspended bool                         // the connection to its gateway is broken: see Dispatcher.Suspend

	// This list holds consumers whose turn came while the prefetch was used up. Each settled delivery
	// wakes one of them. A woken consumer that finds no message wakes the next, so free prefetch never
	// goes unused.
	waiting consumerList
}

// full reports whether the prefetch is used up.
func (ch *channel) full() bool { return ch.prefetch > 0 && ch.unacked >= ch.prefetch }

// enlist adds a consumer to the lists of its channel and its queue.
func (c *consumer) enlist() {
	c.channelIndex = len(c.channel.consumers)
	c.channel.consumers = append(c.channel.consumers, c)
	c.queueIndex = len(c.queue.consumers)
	c.queue.consumers = append(c.queue.consumers, c)
}

// delist is the opposite of enlist. In both lists, the last consumer takes the place that becomes free.
func (c *consumer) delist() {
	members := c.channel.consumers
	last := len(members) - 1
	members[c.channelIndex] = members[last]
	members[c.channelIndex].channelIndex = c.channelIndex
	members[last] = nil
	c.channel.consumers = members[:last]

	members = c.queue.consumers
	last = len(members) - 1
	members[c.queueIndex] = members[last]
	members[c.queueIndex].queueIndex = c.queueIndex
	members[last] = nil
	c.queue.consumers = members[:last]
	if c.forGet {
		delete(c.channel.getters, c.queue)
	}
}

// consumerList is a doubly linked list of consumers, so that a consumer leaves it in O(1).
type consumerList struct {
	priority    int32
	first, last *consumer
}

func (l *consumerList) push(c *consumer) {
	c.list, c.prev, c.next = l, l.last, nil
	if l.last != nil {
		l.last.next = c
	} else {
		l.first = c
	}
	l.last = c
}

// leaveList takes a consumer out of the list in which it waits, if any.
func (c *consumer) leaveList() {
	l := c.list
	if l == nil {
		return
	}
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		l.first = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	} else {
		l.last = c.prev
	}
	c.list, c.prev, c.next = nil, nil, nil
}

// dispatchQueue is a queue as the dispatcher sees it.
//
// Invariants: the tables "owners" and "requeued" hold disjoint sets of the queue's messages. Each priority level
// has a cursor, which is a message id. Requeued messages are below their level's cursor, and every message below
// the cursor is in one of the two tables. So a message is ready if it is requeued, or if it is at or above the
// cursor and has no owner.
type dispatchQueue struct {
	state     *queueState
	owners    table[uint32]   // for each message that is not ready, its owner: a consumer's slot, or one of the constants below
	requeued  table[uint8]    // requeued messages, which are ready again
	unapplied table[uint32]   // for each message, how many of its requeues the log lacks: see prompt_requeue.go
	top       dispatchLevel   // the level of rank 0: the highest priority, but in a quorum queue the default priority
	lower     []dispatchLevel // the levels of the other priorities, highest first
	order     *keyOrder       // nil unless the queue is ordered by key

	// serviceQueue holds the consumers that can receive a delivery. It has one list for each consumer
	// priority, highest first.
	serviceQueue []*consumerList
	consumers    []*consumer // attached ones, and detached ones with unacked deliveries
	attached     int         // number of attached consumers
	exclusive    bool        // the queue has an exclusive consumer
	bridges      int         // attached consumers of migrations (BridgePriority); they don't keep an exclusive one out
	active       *consumer   // the single active consumer, if any
	successor    *consumer   // a consumer that outranks the active one, if any: see single.go
	yields       bool        // the queue is listed in activeConsumers.yielding
	woken        []*consumer // consumers that were woken from channel.waiting since the last dispatch

	pending       bool // the queue is listed in scheduler.pending
	awaitsReserve bool // the next ready message lies above the high-water mark

	// For a queue whose messages expire:
	expiry      int64 // when Removable next checks the queue; never later than the first ready message's expiry
	heapIndex   int   // position in remover.expiries, from 1; 0 if absent
	newExpiring bool  // the queue is listed in remover.newExpiring

	// For a queue of limited length:
	unackedSizes     table[uint32] // for each message that has an owner, its body size plus 1; used only with a byte limit
	unackedBytes     uint64        // the total body size of those messages
	overLength       bool          // the queue is listed in remover.overLength
	unackedChanged   bool          // the queue is listed in unackedReports.changed
	proposed         totals        // changes of the unacked count that are proposed but not yet applied; negative values wrap around
	proposedCapacity uint64        // how many more messages the consumers could receive, as last reported to the log
	inherited        inheritedRoom // after a standby site's takeover

	paused uint64 // the number of messages with the owner "pausing"

	// For the limit on the memory of paused messages and held keys: see pending_limit.go.
	pendingBytes        int64 // the queue's part of pendingUse.bytes
	atLimit, wasAtLimit bool  // the queue waits at that limit now; it has done so at least once

	removable    [causeCount][]entry.Range // messages that the next call of Removable reports; they are marked as settling
	hasRemovable bool                      // the queue is listed in remover.removable
}

// A message that is not ready has an owner: a number that says what holds the message. The low numbers are these
// states, with one settling state for each figures.Removal up to Moved. The higher numbers are consumers' slots.
const (
	requeuing     = 1 // the message awaits a Requeue op that this leader proposed
	pausing       = 2 // the message waits for a delayed retry
	firstSettling = 3 // from this value on: the message awaits a Settle op, and settlingAs adds the reason
	// From firstSlot on: the message was delivered to the consumer with that slot.
	firstSlot = firstSettling + uint32(figures.Moved) + 1
)

// consumersAt returns the list in serviceQueue that holds the consumers of the given priority.
func (dq *dispatchQueue) consumersAt(priority int32) *consumerList {
	i, ok := slices.BinarySearchFunc(dq.serviceQueue, priority, func(l *consumerList, p int32) int {
		return int(int64(p) - int64(l.priority)) // descending
	})
	if !ok {
		dq.serviceQueue = slices.Insert(dq.serviceQueue, i, &consumerList{priority: priority})
	}
	return dq.serviceQueue[i]
}

// nextConsumer returns the consumer to serve next, or nil if none can receive. O(priorities in
// use).
func (dq *dispatchQueue) nextConsumer() *consumer {
	for _, l := range dq.serviceQueue {
		if l.first != nil {
			return l.first
		}
	}
	return nil
}

// peek returns the next ready message.
func (dq *dispatchQueue) peek() (id uint64, r record, ok bool) {
	// A quorum queue with priorities doesn't deliver in the order of its ids: see quorum_priority.go.
	if dq.permuted() {
		return dq.peekPermuted()
	}
	return dq.firstReady(0, len(dq.lower))
}

// ready returns the number of ready messages.
func (dq *dispatchQueue) ready() uint64 { return uint64(dq.state.messages.live - dq.owners.live) }
