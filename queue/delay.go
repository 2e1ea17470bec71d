package queue

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file has the ops of delayed messages. Such a message passes these steps:
//
//  1. The sender puts a Delay before the op that enqueues the message (AppendDelay).
//  2. delayer.delay computes the due time, and stores the message outside the queue's priority levels, under an id
//     from FirstDelayed on. No consumer can get it there.
//  3. At the due time, a timer of the leader proposes the op Due: see due_timers.go.
//  4. delayer.applyDue applies that op, and makeDue turns the message into an ordinary ready one, with a new id.

// MaxDelay is the longest delay: 279 years.
const MaxDelay = maxTTL

// FirstDelayed is the lowest id of a delayed message. Such ids lie above the ids of all priorities.
// The ops Settle and Purge remove delayed messages by these ids. The op Relocated carries such an id for a message that
// was still delayed in its former group.
const FirstDelayed entry.MessageID = maxMessage + 1

// maxDelayedID is the highest id of a delayed message that an op or a checkpoint may contain.
const maxDelayedID = 1 << 63

// maxDue is the highest number of messages that the Due ops of one entry make ready. Without a bound, a million
// messages that are due together would stall the other queues of the group. Making one message ready takes a few
// microseconds, because its record lies at a random place in memory. maxDueLimit is the highest limit that the
// decoder accepts in an op Due.
const maxDue, maxDueLimit = 256, 4096

// Delay says when a message becomes ready. The zero value means at once.
type Delay struct {
	// For counts from the time of the batch. It is rounded up to whole milliseconds.
	For time.Duration
	// Stamp is 0, or the due time that the sender asked for, in milliseconds on the sender's clock. The sender
	// computes For from it. Ops take varying times to reach the log, so For alone could reorder messages that ask
	// for the same time. The machine makes messages with equal stamps ready in the order of their publishes.
	Stamp uint64
	// At is 0, or the due time in milliseconds on the group's clock. The machine then ignores For, which must still be
	// positive. Backups and relocations set At: see AppendDueTime. AppendDelay itself encodes At only in an op Dated.
	At int64
	// Dated selects the op Dated instead of the op Delayed. Only the op Dated can carry both a Stamp and At, so with
	// it, messages with equal stamps keep their order even if their queue is relocated or restored. It needs format
	// level 4.
	Dated bool
}

// AppendDelay appends the delay of the message that the caller enqueues next, unless d.For is 0 or
// negative. Call it before AppendPriority, and after the op that says where the message comes from:
// AppendProducerSequence, AppendRestored or AppendRelocated. The message's expiration and its
// queue's TTL begin when the message is due. Brokers understand the op from format level 3 on.
func AppendDelay(dst []byte, d Delay) []byte {
	if d.For <= 0 {
		return dst
	}
	delay := milliseconds(min(d.For, MaxDelay) + time.Millisecond - 1)
	if d.Dated && d.Stamp > 0 {
		dst = binary.AppendUvarint(binary.AppendUvarint(append(dst, byte(Dated)), delay), d.Stamp)
		return binary.AppendUvarint(dst, uint64(d.At))
	}
	return binary.AppendUvarint(binary.AppendUvarint(append(dst, byte(Delayed)), delay), d.Stamp)
}

// RenewDelays is called before encoded ops are sent, because they may have waited, for example for an election. In
// each op with a Delay.Stamp, it shortens Delay.For, in place, to the time that is left until the stamp. Otherwise
// the message would be late by the time of the wait, and so would all later messages with the same stamp.
func RenewDelays(ops []byte, now time.Time) {
	var op Op
	// Only an enqueue overwrites op.Delay. So each round clears For, or the next op could seem to have a delay.
	for b := batchOfOps(ops); b.NextOp(&op); op.Delay.For = 0 {
		left := max(int64(op.Delay.Stamp)-now.UnixMilli(), 1)
		if op.Delay.Stamp == 0 || op.Delay.At > 0 || left >= op.Delay.For.Milliseconds() {
			continue
		}
		// Overwrite the varint of Delay.For with "left", 7 bits in each byte. Each byte keeps its top bit, which
		// says that another byte follows. So the varint keeps its length, and nothing behind it moves. For example,
		// 300 ms (0xac 0x02) is shortened to 100 ms as 0xe4 0x00, not as the single byte 0x64.
		for i, more := op.delayOffset, true; more; i++ {
			more = ops[i] >= 0x80
			ops[i] = ops[i]&0x80 | byte(left&0x7f)
			left >>= 7
		}
	}
}

// AppendDue appends an op that makes a queue's delayed messages ready if they are due at the time
// of the batch: the earliest first, and at most limit. REQUIRES: limit <= maxDueLimit.
func AppendDue(dst []byte, q entry.QueueID, limit int) []byte {
	return binary.AppendUvarint(appendOp(dst, Due, q), uint64(limit))
}

// delayer owns the delayed messages of all queues (queueState.delayed), and makes them ready when they are due.
type delayer struct {
	current *currentEntry
	entries *liveEntries
	keys    *deduplicator
	retrier *retrier // the op Due also ends the pauses of retries

	pools   *delayPools // nil until a message is delayed
	crowded []uint64    // indexes of large entries with delayed messages (see crowdedOffset); not part of the replicated state
}

// delay adds a message to a queue's delayed messages.
func (dl *delayer) delay(q *queueState, op *Op, deliveries uint64, fx *Effects) {
	if q.delayed == nil {
		q.delayed = dl.newDelayed(q)
	}
	d := q.delayed
	before := d.nextDue()
	due := dl.dueOf(q, op)
	// Every id of a priority level contains the level's rank, so take the rank from its last id.
	rank := q.rankOf(uint64(q.levelForOp(op).Last))
	// The details are what makeDue will need. The lifetime and the body's size are stored plus 1, so that 0 means none.
	details := delayDetails{orderKey: dl.current.orderKeyOf(q, op)}
	if op.Kind == EnqueueExpiring {
		details.lifetime = milliseconds(op.Lifetime) + 1
	}
	if q.settings.LimitsBytes {
		details.bodySize = dl.current.bodySizeOf(op) + 1
	}
	// Each of these two numbers packs two values: see the types record and delayedRecord.
	indexAndDeliveries := dl.current.index<<16 | deliveries
	dueAndRank := due<<8 | int64(rank)
	d.add(d.last+1, delayedRecord{record{indexAndDeliveries, op.Offset, op.Size}, dueAndRank}, details)
	// If the queue ignores duplicates of its queued messages, a delayed message counts as queued too.
	if q.settings.Deduplication.whileQueued() {
		dl.keys.hold(q, d.last, op)
	}
	dl.entries.retainCurrent()
	dl.noteCrowded(dl.current.index, op.Offset)
	if d.nextDue() != before {
		fx.DueChanged = append(fx.DueChanged, q.id)
	}
}

// dueOf returns the due time of a new delayed message in milliseconds. The message's own time is Delay.At, or else
// the batch's time plus Delay.For. A message without a stamp is due at that time.
//
// Messages with equal stamps must keep their order, so the queue records a due time for each stamp. There are two
// rules:
//
//  1. Normally, a message is due no earlier than the previous one with its stamp. If three messages have the own
//     times 1005, 1002 and 1007, they are due at 1005, 1005 and 1007.
//  2. While the queue still expects delayed messages from its former group, a new publish can arrive before those
//     older messages, and rule 1 would put them last. So for ops Dated, the first message with a stamp, old or new,
//     fixes the time for all. Relocated messages are due 1 ms before new ones (their "lead"). If a new publish with
//     the own time 1005 comes first, they are due at 1004. If a relocated message with the own time 1005 comes
//     first, new ones are due at 1006.
func (dl *delayer) dueOf(q *queueState, op *Op) int64 {
	batchMillis := (max(dl.current.now, 1)-1)/millisecond + 1 // rounded up
	due := min(batchMillis+op.Delay.For.Milliseconds(), lastMillisecond)
	if op.Delay.At > 0 {
		due = op.Delay.At
	}
	if op.Delay.Stamp == 0 {
		return due
	}
	stamps := &q.delayed.stamps
	// stampDue is the due time that was recorded for earlier messages with this stamp, or 0.
	stampDue, known := stamps.get(op.Delay.Stamp)
	if !op.Delay.Dated || !q.awaitsDelayed() {
		stamps.put(op.Delay.Stamp, max(due, stampDue))
		return max(due, stampDue)
	}
	// Rule 2. stampDue is the due time of the new publishes.
	var lead int64
	if op.Former > 0 { // The message is a relocated one.
		lead = 1
	}
	if !known {
		stampDue = min(due+lead, lastMillisecond)
		stamps.put(op.Delay.Stamp, stampDue)
	}
	return max(stampDue-lead, 1)
}

// applyDue applies the op Due. Pauses of retries end first, and count towards the limit.
//
// Nothing becomes due in a queue that is leaving this group (see AppendDepart), because its next group may have a
// copy of the messages already. Nor does anything become due in a queue that still expects delayed messages from its
// former group, because newer messages could overtake those.
func (dl *delayer) applyDue(q *queueState, limit int, fx *Effects) {
	fx.DueChanged = append(fx.DueChanged, q.id)
	if !q.mayBecomeDue() {
		return
	}
	limit -= dl.retrier.endPauses(q, limit, fx)
	d := q.delayed
	if d == nil {
		return
	}
	for ; limit > 0 && d.nextDue() <= dl.current.now && d.messages.live > 0; limit-- {
		dl.makeDue(q, d.earliest[0].id, fx)
	}
	d.forgetStamps(dl.current.now)
}

// makeDue appends a delayed message to its priority level. The message keeps its reference to its log entry, but gets
// the level's next id in place of delayedID.
//
// The level can't assign that id at the publish, because it would be too low by the due time: the message would
// overtake the waiting messages, and would lie below the high-water mark, as if it might have been delivered.
func (dl *delayer) makeDue(q *queueState, delayedID uint64, fx *Effects) {
	r, details := q.delayed.take(delayedID)
	l := q.levelOf(baseOf(r.rank()))
	l.Last++
	id := uint64(l.Last)
	if q.keys != nil {
		q.keys.renumber(delayedID, id)
	}
	q.putRecord(id, r.record)
	q.bytes += uint64(r.size)
	q.delayed.readySince.put(id, max(dl.current.now, 1))
	dl.current.touch(q, fx)
	if q.settings.LimitsBytes {
		q.addBodySize(id, details.bodySizeOr(r.size))
	}
	q.setOrderKey(id, details.orderKey)
	lifetime, expires := details.expiration()
	if q.settings.Expires && (!expires || q.settings.MessageTTL < lifetime) {
		lifetime, expires = q.settings.MessageTTL, true
	}
	// A queue's TTL usually counts from the time of the message's log entry, that is, from the publish. Here it must
	// count from now, so the message gets an expiry time of its own even for the queue's TTL.
	if expires {
		q.setOwnExpiry(id, deadline(dl.current.now, lifetime))
		dl.current.noteExpiring(q, fx)
	}
}

// remove is the part of Machine.remove for a queue that has or had delayed messages. The range of ids may cover both
// kinds. For messages that have become ready, remove forgets when they did. For those that are still delayed, it drops
// the messages themselves.
func (dl *delayer) remove(q *queueState, first, last uint64, fx *Effects) {
	d := q.delayed
	d.readySince.deleteRange(first, last, func(uint64, int64) {})
	if last >= uint64(FirstDelayed) && d.messages.live > 0 {
		d.remove(first, last, func(r delayedRecord, _ delayDetails) {
			dl.entries.removedBytes += uint64(r.size)
			dl.entries.release(r.index(), 1, fx)
		})
		fx.DueChanged = append(fx.DueChanged, q.id)
	}
}

// delayedTotals returns the number of a queue's delayed messages, and the bytes of their bodies.
func (q *queueState) delayedTotals() totals {
	if q.delayed == nil {
		return totals{}
	}
	return totals{uint64(q.delayed.messages.live), q.delayed.bodyBytes}
}

// describeDelayed adds a queue's delayed messages to its description.
func (q *queueState) describeDelayed(info *Info) {
	if d := q.delayed; d != nil && d.messages.live > 0 {
		info.Delayed, info.DelayedBytes, info.NextDue = uint64(d.messages.live), d.bytes, d.nextDue()
	}
}

// UsesDelays reports whether a queue has had a delayed message. A checkpoint keeps that fact while
// the queue exists.
func (m *Machine) UsesDelays() bool { return m.delays.inUse() }

func (dl *delayer) inUse() bool { return dl.pools != nil }

// crowdedOffset defines a crowded entry: one with a delayed message that starts at least this many bytes into it.
const crowdedOffset = 16 << 10

// noteCrowded takes the log position of a delayed message, and lists its entry if the entry is crowded. The check
// of the list's end avoids listing an entry again for each of its messages.
func (dl *delayer) noteCrowded(index uint64, offset uint32) {
	if n := len(dl.crowded); offset >= crowdedOffset && (n == 0 || dl.crowded[n-1] != index) {
		dl.crowded = append(dl.crowded, index)
	}
}

// TakeCrowdedEntries returns the indexes of the crowded entries since the last call. The first read of any message in
// an entry must read the whole entry to verify its checksum, while later reads get little more than their own message.
// A crowded entry is large, so the caller reads it once in advance, before its messages are due.
func (m *Machine) TakeCrowdedEntries() (indexes []uint64) {
	indexes, m.delays.crowded = m.delays.crowded, nil
	return indexes
}

// DelayedMessage is a message that is not due yet.
type DelayedMessage struct {
	Message       // the id is at least FirstDelayed
	Due     int64 // on the group's clock, in Unix nanoseconds; a whole number of milliseconds
	// Expires is set if the message has an expiration of its own. Lifetime then holds that
	// expiration, which begins when the message is due.
	Expires  bool
	Lifetime time.Duration
}

// EachDelayed calls fn for a queue's delayed messages, starting at the given id, until fn returns
// false. The order of the ids is the order of the publishes and of the log.
func (m *Machine) EachDelayed(q entry.QueueID, from entry.MessageID, fn func(DelayedMessage) bool) {
	s := m.queues.find(q)
	if s == nil || s.delayed == nil {
		return
	}
	s.delayed.messages.each(uint64(from), func(id uint64, r delayedRecord) bool {
		details, _ := s.delayed.details.get(id)
		return fn(r.describe(id, details))
	})
}

const (
	millisecond = int64(time.Millisecond)
	// lastMillisecond is the latest due time. It lies in the year 2262, where nanoseconds overflow.
	lastMillisecond = math.MaxInt64 / millisecond
)
