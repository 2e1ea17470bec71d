package queue

import (
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file tells how long a message has been in its queue. A message stores no time of its own. It has the
// timestamp of the log entry that enqueued it, which liveEntries.times holds by the entry's index.
//
// To save memory, entries that are close in time share a timestamp. An entry without its own uses the nearest one
// before it. For example:
//
//	entry                        10      11      12
//	time of its batch            5.0 s   5.4 s   6.2 s
//	liveEntries.times            5.0 s   -       6.2 s
//	EnqueuedAt of its messages   5.0 s   5.0 s   6.2 s
//
// When the last message of entry 10 leaves, forgetTime moves the timestamp 5.0 s to entry 11, which still needs it.

// ageStep is the resolution of enqueue times.
const ageStep = int64(time.Second)

// noteTime is called at the end of an entry that holds messages. It gives the entry its own timestamp, unless the
// entry can share a recent one. Messages that expire by their queue's TTL need the exact time (needsTime).
func (es *liveEntries) noteTime() {
	now := es.current.now
	// No batch has carried a time yet, and a table can't store 0. So these messages' age stays unknown.
	if now <= 0 {
		return
	}
	latest, exists := es.times.last()
	isRecent := exists && now-latest < ageStep
	if es.needsTime || !isRecent {
		es.times.put(es.current.index, now)
	}
}

// forgetTime removes the timestamp of an entry whose last message has left. The next entry that still holds
// messages inherits that timestamp if it has none of its own.
func (es *liveEntries) forgetTime(index uint64) {
	at, hasTime := es.times.get(index)
	if !hasTime {
		return
	}
	es.times.delete(index)
	nextLive, _, exists := es.counts.next(index + 1)
	if exists && es.times.lacks(nextLive) {
		es.times.put(nextLive, at)
	}
}

// EnqueuedAt returns when a message was enqueued, in Unix nanoseconds and accurate to a second, or 0 if
// unknown. For a message that was relocated from another group, it returns the time at which the
// message arrived in this group.
func (m *Machine) EnqueuedAt(message Message) int64 { return m.entries.enqueuedAt(message) }

func (es *liveEntries) enqueuedAt(message Message) int64 {
	at, _ := es.times.floor(message.Ref.Index)
	return at
}

// readySince is like EnqueuedAt, but for a message that was delayed it returns when the message
// became ready. A message that has moved here with its queue keeps the time that it had.
func (es *liveEntries) readySince(q *queueState, message Message) int64 {
	if id := uint64(message.ID); q.ages != nil && q.arrival.isFormerID(message.ID, q.rankOf(id)) {
		if at, ok := q.ages.floor(id); ok {
			return at
		}
	}
	if q.delayed != nil {
		if at, ok := q.delayed.readySince.get(uint64(message.ID)); ok {
			return at
		}
	}
	return es.enqueuedAt(message)
}

// Oldest returns when a queue's oldest message was enqueued or, if it was delayed, became ready. Unacked messages
// count, but those that pause for a retry don't. It returns 0 if it finds no such message. O(priorities).
func (m *Machine) Oldest(q entry.QueueID) int64 {
	s := m.queues.find(q)
	if s == nil {
		return 0
	}
	oldest := int64(math.MaxInt64)
	// Within a level, the oldest message has the lowest id. If a level has no message, the search runs on into a
	// later level. That is harmless, because the message that it finds there counts anyway.
	s.eachLevel(func(_ *Level, base uint64) {
		first, found := firstUnpaused(s, base)
		if !found {
			return
		}
		if at := m.entries.readySince(s, first); at > 0 {
			oldest = min(oldest, at)
		}
	})
	if oldest == math.MaxInt64 {
		return 0
	}
	return oldest
}

// maxSkippedPauses is how many paused messages firstUnpaused skips before it gives up.
const maxSkippedPauses = 256

// firstUnpaused returns the first message from the given id on that doesn't pause for a retry.
func firstUnpaused(q *queueState, from uint64) (first Message, found bool) {
	for range maxSkippedPauses + 1 {
		id, r, exists := q.messages.next(from)
		if !exists {
			break
		}
		if !q.isPaused(id) {
			return r.message(id), true
		}
		from = id + 1
	}
	return Message{}, false
}
