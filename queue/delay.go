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
	for b := batchOfOps(ops); b.NextOp(&op); {
		if !op.enqueues() || op.Delay.Stamp == 0 || op.Delay.At > 0 {
			continue
		}
		left := max(int64(op.Delay.Stamp)-now.UnixMilli(), 1)
		if left < op.Delay.For.Milliseconds() {
			overwriteUvarint(ops[op.delayOffset:], uint64(left))
		}
	}
}

// overwriteUvarint replaces the varint at the start of b by a smaller value. The varint keeps its length, so that
// nothing behind it moves. For example, 300 (0xac 0x02) becomes 100 as 0xe4 0x00, not as the single byte 0x64.
func overwriteUvarint(b []byte, value uint64) {
	const continues = 0x80 // the bit that says that another byte follows
	i := 0
	for b[i]&continues != 0 {
		b[i] = byte(value) | continues
		value >>= 7
		i++
	}
	b[i] = byte(value)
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
	d.add(d.last+1, newDelayedRecord(dl.current.recordOf(op, deliveries), due, rank), dl.detailsOf(q, op))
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

// detailsOf returns the values of an enqueue that makeDue will need.
func (dl *delayer) detailsOf(q *queueState, op *Op) delayDetails {
	details := delayDetails{orderKey: dl.current.orderKeyOf(q, op)}
	details.makesRoom = op.limitRule != OverflowAsSet && q.settings.DropsHead()
	if op.Kind == EnqueueExpiring {
		details.setExpiration(op.Lifetime)
	}
	if q.settings.LimitsBytes {
		details.setBodySize(dl.current.bodySizeOf(op))
	}
	return details
}

// dueOf returns the due time of a new delayed message in milliseconds. Messages with equal stamps keep their order.
func (dl *delayer) dueOf(q *queueState, op *Op) int64 {
	own, stamp := op.Delay.ownDue(dl.current.now), op.Delay.Stamp
	if stamp == 0 {
		return own
	}
	if !op.Delay.Dated || !q.awaitsDelayed() {
		return q.delayed.raiseStampDue(stamp, own)
	}
	// The queue still expects delayed messages from its former group. A new publish can arrive before those older
	// messages, and raiseStampDue would put them last. So the first message with a stamp, old or new, fixes the due
	// time of the new publishes, and the relocated messages are due 1 ms before that.
	if op.Former > 0 { // The message is a relocated one.
		return max(q.delayed.fixStampDue(stamp, own+1)-1, 1)
	}
	return max(q.delayed.fixStampDue(stamp, own), 1)
}

// ownDue returns the due time in milliseconds, regardless of the stamp. "now" is the batch's time in nanoseconds.
func (d *Delay) ownDue(now int64) int64 {
	if d.At > 0 {
		return d.At
	}
	batchMillis := (max(now, 1)-1)/millisecond + 1 // rounded up
	return min(batchMillis+d.For.Milliseconds(), lastMillisecond)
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
	for ; limit > 0 && d.hasDue(dl.current.now); limit-- {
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
	if q.settings.LimitsBytes && details.bodySize != unmeasuredDelayed {
		q.addBodySize(id, details.bodySizeOr(r.size))
	}
	if details.makesRoom {
		q.raised.raiseForDue(q)
	}
	q.setOrderKey(id, details.orderKey)
	// A queue's TTL usually counts from the time of the message's log entry, that is, from the publish. Here it must
	// count from now, so the message gets an expiry time of its own even for the queue's TTL.
	if lifetime, expires := details.lifetimeIn(&q.settings); expires {
		q.setOwnExpiry(id, deadline(dl.current.now, lifetime))
		dl.current.noteExpiring(q, fx)
	}
}

// remove is the part of deleter.remove for a queue that has or had delayed messages. The range of ids may cover both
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

// noteCrowded takes the log position of a delayed message, and lists its entry if the entry is crowded.
func (dl *delayer) noteCrowded(index uint64, offset uint32) {
	isListed := len(dl.crowded) > 0 && dl.crowded[len(dl.crowded)-1] == index
	if offset >= crowdedOffset && !isListed {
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

// eachDelayed calls fn for a queue's delayed messages, starting at the given id, until fn returns
// false. The order of the ids is the order of the publishes and of the log.
func (m *Machine) eachDelayed(q entry.QueueID, from entry.MessageID, fn func(DelayedMessage) bool) {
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

// AppendDueTime is like AppendDelay, but takes the due time in Unix milliseconds on the group's clock.
// That time may have passed. Backups and relocations use it, because a delay would grow by the
// time that the op takes to reach the log, and messages with close due times would swap places.
func AppendDueTime(dst []byte, due int64) []byte {
	return binary.AppendUvarint(append(dst, byte(Delayed), 0), uint64(min(max(due, 1), lastMillisecond)))
}

// AppendStampedDueTime is like AppendDueTime, for a message with a stamp: the due time that its sender asked for.
// Messages with equal stamps keep their order. A stamp other than 0 needs format level 4.
func AppendStampedDueTime(dst []byte, due int64, stamp uint64) []byte {
	if stamp == 0 {
		return AppendDueTime(dst, due)
	}
	// The due time (At) overrides the delay (For). The delay still needs a token value, because AppendDelay appends
	// nothing unless it is positive.
	return AppendDelay(dst, Delay{For: time.Millisecond, Stamp: stamp, At: min(max(due, 1), lastMillisecond), Dated: true})
}

// decodeDueTime recognizes the op of AppendDueTime: an op Delayed with a delay of 0, which has the due time in
// place of the stamp. It moves that time to At. It sets For to a token value, because only a positive For marks a
// message as delayed.
func (d *Delay) decodeDueTime() {
	if d.For == 0 && d.Stamp > 0 {
		*d = Delay{For: time.Millisecond, At: int64(min(d.Stamp, uint64(lastMillisecond)))}
	}
}

// mayBecomeDue reports whether the queue's delayed messages may become ready in this group now.
func (q *queueState) mayBecomeDue() bool { return !q.departed && !q.fence.frozen && !q.awaitsDelayed() }
