package queue

import (
	"errors"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

var (
	// ErrNoQueue is returned when a queue doesn't exist.
	ErrNoQueue = errors.New("queue: no such queue")
	// ErrExclusiveUse is returned when an exclusive consumer would share a queue with another
	// consumer.
	ErrExclusiveUse = errors.New("queue: in exclusive use")
	// ErrConsumer is returned for a consumer id that is 0 or already in use.
	ErrConsumer = errors.New("queue: consumer id is in use")
)

// Dispatcher tracks, on the leader, which channel holds which message. It also decides which
// consumer gets the next message. doc.go has a diagram of the states of a message.
//
// A Dispatcher reads its Machine and never changes it. The caller must propose the ops that the
// methods ask for, and must call Dispatcher.Applied after each entry.
//
// A leader creates a dispatcher once it has applied all entries of earlier terms, and drops the
// dispatcher when it steps down. A consumer is registered by Attach, and a channel by the first call
// that mentions it. Each channel must eventually be closed.
//
// An unacked message costs 8 bytes. Delivering or settling a message costs O(1) if it is done in id
// order, and O(log messages) otherwise. The number of queues and consumers does not matter.
type Dispatcher struct {
	machine   *Machine
	queues    map[entry.QueueID]*dispatchQueue
	channels  map[ChannelID]*channel
	consumers map[ConsumerID]*consumer
	lastUsed  *dispatchQueue // the queue looked up last

	ownerPool    pool[uint32]
	requeuedPool pool[uint8]
	cancelled    []Consumer // reused for the result of Applied

	now       int64            // the leader's time in Unix nanoseconds: see AdvanceClock
	lostUpTo  uint64           // the messages of entries up to this index count as redelivered: see Inherit
	inherited []*dispatchQueue // the queues in which an earlier leader may have left removals unfinished

	// These fields are the parts that doc.go lists. A part points only to parts that are listed before it. Several
	// keep a list of the queues that have work for them. A queue has one flag for each such list, so that it is
	// listed only once.
	marks      highWaterMarks
	timers     duePlanner
	reports    unackedReports
	scheduler  scheduler
	pendingUse pendingUse
	single     activeConsumers
	owners     ownership
	remover    remover
}

// NewDispatcher returns a dispatcher in which all messages are ready. O(queues).
func NewDispatcher(m *Machine) *Dispatcher {
	d := &Dispatcher{
		machine:   m,
		queues:    map[entry.QueueID]*dispatchQueue{},
		channels:  map[ChannelID]*channel{},
		consumers: map[ConsumerID]*consumer{},
		now:       m.current.now,
	}
	d.timers = duePlanner{queues: &m.queues, delays: &m.delays, keys: &m.keys}
	d.scheduler = scheduler{reports: &d.reports}
	d.pendingUse = pendingUse{scheduler: &d.scheduler, reports: &d.reports, limit: math.MaxInt64}
	d.single = activeConsumers{current: &m.current, scheduler: &d.scheduler}
	d.owners = ownership{scheduler: &d.scheduler, reports: &d.reports}
	d.remover = remover{now: &d.now, entries: &m.entries, owners: &d.owners}
	d.openInherited(m.UnsortedQueues())
	return d
}

// BridgePriority is the second lowest consumer priority. It marks a bridge: the consumer with which a migration
// takes the messages that no client takes. Such a consumer does not keep a client from consuming exclusively.
const BridgePriority = math.MinInt32 + 1

// Attach adds a consumer. The errors are ErrConsumer, ErrNoQueue and ErrExclusiveUse. ErrExclusiveUse
// is also returned if the consumer is exclusive and the queue is in single-active-consumer mode.
func (d *Dispatcher) Attach(spec Consumer) error {
	if spec.ID == 0 || d.consumers[spec.ID] != nil {
		return ErrConsumer
	}
	dq := d.open(spec.Queue)
	if dq == nil {
		return ErrNoQueue
	}
	if dq.exclusive {
		return ErrExclusiveUse
	}
	if spec.Exclusive && (dq.attached > dq.bridges || dq.singleActive()) {
		return ErrExclusiveUse
	}
	c := &consumer{Consumer: spec, queue: dq, channel: d.channel(spec.Channel)}
	d.owners.addConsumer(c)
	d.consumers[spec.ID] = c
	dq.attached++
	if spec.Priority == BridgePriority {
		dq.bridges++
	}
	dq.exclusive = spec.Exclusive
	// Have the high-water marks raised now if they are low, so that the first deliveries need not wait for the log.
	for rank := range dq.ranks() {
		l := dq.levelAt(rank)
		d.marks.checkReserve(dq, l, dq.assignedUpTo(l))
	}
	// Rank the consumer among the candidates for single active consumer. Then add it to the consumers that the queue
	// serves in turn.
	d.single.setPrecedence(c)
	d.scheduler.joinServiceQueue(c)
	return nil
}

// Detach removes a consumer. Its unacked messages stay with its channel. An unknown consumer is
// ignored.
func (d *Dispatcher) Detach(id ConsumerID) {
	c := d.consumers[id]
	if c == nil {
		return
	}
	delete(d.consumers, id)
	c.detached = true
	// c stops waiting for a message, or for room in its channel's prefetch. If it was just woken to use such room,
	// scheduler.wakeNext will wake another consumer instead.
	c.leaveList()
	d.reports.noteChange(c.queue) // The queue's consumers can receive fewer messages now.
	c.queue.attached--
	if c.Exclusive {
		c.queue.exclusive = false
	}
	if c.Priority == BridgePriority {
		c.queue.bridges--
	}
	d.single.leave(c)
	// A consumer with unacked messages keeps its record until the last of them is settled or requeued.
	if c.unacked == 0 {
		d.owners.removeConsumer(c)
	}
}

// SetChannelPrefetch limits the total unacked deliveries of a channel's consumers (basic.qos with the
// global flag); 0 means no limit. Answers to Get and no-ack deliveries don't count.
func (d *Dispatcher) SetChannelPrefetch(id ChannelID, prefetch uint32) {
	ch := d.channel(id)
	ch.prefetch = prefetch
	// The limit may have risen. Each call wakes at most one consumer that waits for the channel's prefetch.
	for range ch.consumers {
		d.scheduler.wake(ch)
	}
}

// Credit reports that n deliveries of a consumer were written to its socket. They no longer count towards
// Consumer.MaxUnwritten.
func (d *Dispatcher) Credit(id ConsumerID, n uint32) {
	if c := d.consumers[id]; c != nil {
		c.unwritten -= min(n, c.unwritten)
		d.scheduler.joinServiceQueue(c)
	}
}

// Ready returns the number of messages that wait for delivery. If the dispatcher has no state for the queue yet,
// all its messages are ready.
func (d *Dispatcher) Ready(q entry.QueueID) uint64 {
	if dq := d.find(q); dq != nil {
		return dq.ready()
	}
	if s := d.machine.queues.find(q); s != nil {
		return uint64(s.messages.live)
	}
	return 0
}

// Unacked returns the number of messages that are delivered, settling or requeuing. Ready plus Unacked is
// Info.Messages. None of the three counts the messages that pause before a retry.
func (d *Dispatcher) Unacked(q entry.QueueID) uint64 {
	if dq := d.find(q); dq != nil {
		// dq.owners has an owner for each message that is not ready: a consumer, or a state such as "pausing".
		return uint64(dq.owners.live) - dq.paused
	}
	return 0
}

// Consumers returns the number of consumers attached to the queue.
func (d *Dispatcher) Consumers(q entry.QueueID) int {
	if dq := d.find(q); dq != nil {
		return dq.attached
	}
	return 0
}

// PurgeArguments returns the arguments to pass to AppendPurge in order to remove the messages that are
// ready or delayed now. These messages are purged even if they are delivered before the purge is applied.
//
// The op removes all ids up to "upto", but for the ranges in "except". For example, a queue without priorities has the
// messages 1 to 5, and a consumer holds 2. Then upto is 5, and except has only 2. If the queue has delayed messages
// too, upto is the last id of those, and except also has the unused ids 6…FirstDelayed-1.
func (d *Dispatcher) PurgeArguments(q entry.QueueID) (upto entry.MessageID, except []entry.Range) {
	s := d.machine.queues.find(q)
	if s == nil {
		return 0, nil
	}
	if dq := d.find(q); dq != nil {
		// A message that pauses for a retry counts as delayed, and is purged.
		except = dq.unreadyExcept(pausing)
	}
	// Each priority level has its own range of ids, and the purge covers all levels. It must spare the unused ids at
	// the end of each range, because a message that is enqueued before the purge is applied gets such an id. The ids
	// of delayed messages lie above those of all levels.
	upto, spared := s.purgeable()
	if s.delayedTotals().messages > 0 {
		spared = append(spared, entry.Range{First: upto + 1, Last: FirstDelayed - 1})
		upto = entry.MessageID(s.delayed.last)
	}
	return upto, append(except, spared...)
}

// NotReady returns the messages of a queue that are delivered or settling, for AppendDeleteEmpty. It
// omits messages that are being requeued: their Requeue op was proposed before the deletion, so they
// are ready by the time the deletion is applied. It also omits messages that pause before a retry, so
// that they prevent the deletion, as delayed messages do.
func (d *Dispatcher) NotReady(q entry.QueueID) (unready []entry.Range) {
	if dq := d.find(q); dq != nil {
		return dq.unreadyExcept(requeuing, pausing)
	}
	return nil
}

// Leaving returns the messages of a queue that only await their Settle op, for AppendDeleteEmpty. Unlike NotReady, it
// omits the messages that a client holds or that Claim has reserved, because those may come back.
func Leaving(d *Dispatcher, q entry.QueueID) (ids []entry.Range) {
	if dq := d.find(q); dq != nil {
		dq.owners.each(0, func(id uint64, owner uint32) bool {
			if isSettling(owner) && owner != settlingAs(figures.Moved) {
				ids = entry.AppendID(ids, entry.MessageID(id))
			}
			return true
		})
	}
	return ids
}

// unreadyExcept returns the messages that are not ready, except for those in the given states.
func (dq *dispatchQueue) unreadyExcept(states ...uint32) (ids []entry.Range) {
	dq.owners.each(0, func(id uint64, owner uint32) bool {
		if !slices.Contains(states, owner) {
			ids = entry.AppendID(ids, entry.MessageID(id))
		}
		return true
	})
	return ids
}

// find returns the dispatcher's state for a queue, or nil if it has none yet.
func (d *Dispatcher) find(q entry.QueueID) *dispatchQueue {
	if dq := d.lastUsed; dq != nil && dq.state.id == q {
		return dq
	}
	dq := d.queues[q]
	if dq != nil {
		d.lastUsed = dq
	}
	return dq
}

// open is like find, but creates the state if needed. It returns nil if the queue does not exist.
func (d *Dispatcher) open(q entry.QueueID) *dispatchQueue {
	if dq := d.find(q); dq != nil {
		return dq
	}
	s := d.machine.queues.find(q)
	if s == nil {
		return nil
	}
	dq := &dispatchQueue{state: s, top: newDispatchLevel(&s.Level, 0), proposedCapacity: s.capacity}
	dq.addLowerLevels()
	dq.startOrder()
	dq.owners.pool, dq.requeued.pool, dq.unackedSizes.pool = &d.ownerPool, &d.requeuedPool, &d.ownerPool
	dq.unapplied.pool = &d.ownerPool
	d.queues[q] = dq
	return dq
}

func (d *Dispatcher) channel(id ChannelID) *channel {
	ch := d.channels[id]
	if ch == nil {
		ch = &channel{id: id}
		d.channels[id] = ch
	}
	return ch
}

// RestoreUnacked records messages that an earlier leader delivered to a channel. The leader calls it when a gateway
// resumes its session, and reports the messages that the channel holds. The messages are assigned to the reattached
// consumer with the given id. If the id is 0 or unknown, they count as answers to Get.
//
// It returns the messages that the channel can't keep: those that are gone, marked as dropped, delivered to another
// channel, settling, requeuing or pausing.
func (d *Dispatcher) RestoreUnacked(consumerID ConsumerID, ch ChannelID, q entry.QueueID, ranges []entry.Range) (refused []entry.Range) {
	dq := d.open(q)
	if dq == nil {
		return ranges
	}
	c := d.consumers[consumerID]
	if c == nil || c.queue != dq {
		c = d.owners.getter(d.channel(ch), dq)
	}
	for _, r := range ranges {
		refused = d.owners.giveBackRange(c, ch, r, refused)
	}
	if !c.canReceive() { // The restored messages may have used up its prefetch.
		c.leaveList()
	}
	// The queue's first ready message may have changed. So dispatch again if the old one waited for the high-water
	// mark, and check when the new one expires.
	d.scheduler.retryAwaiting(dq)
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
	return refused
}

// giveBackRange calls giveBack for the messages of a range, and appends the ids that the channel can't keep to
// "refused". Some of those messages no longer exist, so it collects the gaps between the kept ones. If the range is
// 1…6, and the channel keeps 1, 2 and 5, the gaps are 3…4 and 6.
func (ow *ownership) giveBackRange(c *consumer, ch ChannelID, r entry.Range, refused []entry.Range) []entry.Range {
	gapStart := r.First
	c.queue.state.messages.each(uint64(r.First), func(key uint64, message record) bool {
		id := entry.MessageID(key)
		if id > r.Last {
			return false
		}
		if ow.giveBack(c, ch, key, message) {
			if gapStart < id {
				refused = appendJoined(refused, entry.Range{First: gapStart, Last: id - 1})
			}
			gapStart = id + 1
		}
		return true
	})
	if gapStart <= r.Last {
		refused = appendJoined(refused, entry.Range{First: gapStart, Last: r.Last})
	}
	return refused
}

// giveBack makes c the owner of a message if that message is ready. It reports whether the channel may keep the
// message, which is also so if one of the channel's consumers has it already.
func (ow *ownership) giveBack(c *consumer, ch ChannelID, id uint64, message record) (kept bool) {
	if message.deliveries() == droppedCount {
		return false // Its dead letter may already be published.
	}
	dq := c.queue
	if owner, owned := dq.owners.get(id); owned {
		return owner >= firstSlot && ow.consumerAt(owner).channel.id == ch
	}
	dq.requeued.delete(id)
	ow.set(dq, id, c.slot)
	ow.addUnacked(c)
	return true
}

// appendJoined appends a range, or extends the last one if the new range continues it.
func appendJoined(ranges []entry.Range, r entry.Range) []entry.Range {
	if n := len(ranges); n > 0 && ranges[n-1].Last+1 == r.First {
		ranges[n-1].Last = r.Last
		return ranges
	}
	return append(ranges, r)
}
