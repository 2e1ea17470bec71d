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

// noteTime is called at the end of an entry that holds messages. The entry gets its own timestamp in three cases:
//
//   - It has messages that expire by their queue's TTL (needsTime). Their expiry needs the exact time.
//   - There is no earlier timestamp to share.
//   - The latest timestamp is at least ageStep old.
func (es *liveEntries) noteTime() {
	// No batch has carried a time yet, and a table can't store 0. So these messages' age stays unknown.
	if es.current.now <= 0 {
		return
	}
	if last, ok := es.times.last(); es.needsTime || !ok || es.current.now-last >= ageStep {
		es.times.put(es.current.index, es.current.now)
	}
}

// forgetTime removes the timestamp of an entry whose last message has left. The next entry that still holds
// messages (es.counts lists those) may have shared that timestamp. If it has none of its own, it inherits the
// removed one.
func (es *liveEntries) forgetTime(index uint64) {
	at, ok := es.times.get(index)
	if !ok {
		return
	}
	es.times.delete(index)
	if next, _, ok := es.counts.next(index + 1); ok {
		if _, known := es.times.get(next); !known {
			es.times.put(next, at)
		}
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
// became ready.
func (es *liveEntries) readySince(q *queueState, message Message) int64 {
	if q.delayed != nil {
		if at, ok := q.delayed.readySince.get(uint64(message.ID)); ok {
			return at
		}
	}
	return es.enqueuedAt(message)
}

// maxSkippedPauses is how many paused messages Oldest skips in each priority before it gives up.
const maxSkippedPauses = 256

// Oldest returns when a queue's oldest message was enqueued or, if it was delayed, became ready. Unacked messages
// count, but those that pause for a retry don't. It returns 0 if it finds no such message. O(priorities).
//
// Within a priority level, the oldest message has the lowest id. So Oldest takes the first message of each level that
// doesn't pause, and returns the earliest of their times. If a level has no such message, the search runs on into the
// levels with higher ids. That is harmless: it finds a message that counts for its own level anyway.
func (m *Machine) Oldest(q entry.QueueID) int64 {
	s := m.queues.find(q)
	if s == nil {
		return 0
	}
	oldest := int64(math.MaxInt64)
	s.eachLevel(func(_ *Level, base uint64) {
		// The ids of the level begin after "base".
		id, r, found := s.messages.next(base)
		for skipped := 0; found && s.isPaused(id); skipped++ {
			if skipped == maxSkippedPauses {
				return
			}
			id, r, found = s.messages.next(id + 1)
		}
		at := m.entries.readySince(s, r.message(id))
		if found && at > 0 {
			oldest = min(oldest, at)
		}
	})
	if oldest == math.MaxInt64 {
		return 0
	}
	return oldest
}
