package queue

import (
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file records when messages expire, as part of the replicated state. The leader removes the expired messages:
// see expiry_heap.go.

// maxTTLMillis is maxTTL in milliseconds.
const maxTTLMillis = 1 << 43

// maxTTL is the longest TTL and expiration: 279 years.
const maxTTL = maxTTLMillis * time.Millisecond

const (
	// never is the expiry time of messages that don't expire.
	never = math.MaxInt64
	// immediately is the expiry time of messages with a TTL of 0. The value is a time long past; it is not 0,
	// because a table can't store 0. Such messages are delivered only if a consumer can receive them on arrival.
	immediately = 1
)

// milliseconds returns d in whole milliseconds, clamped to 0 … maxTTL.
func milliseconds(d time.Duration) uint64 {
	return uint64(min(max(d.Milliseconds(), 0), maxTTLMillis))
}

// deadline returns the expiry time of a message that is enqueued at the given time.
func deadline(now int64, lifetime time.Duration) int64 {
	switch {
	case lifetime == 0:
		return immediately
	case now > math.MaxInt64-int64(lifetime):
		return never
	}
	return max(now+int64(lifetime), immediately)
}

// expires reports whether some message of the queue may expire: the queue has a message TTL (Settings.Expires), or
// a message has an expiry time of its own.
func (q *queueState) expires() bool {
	return q.settings.Expires || (q.expirations != nil && q.expirations.live > 0)
}

// setExpiry records the expiry time of a newly enqueued message.
//
// If the queue's TTL applies, nothing is stored per message. Instead, all messages of a log entry
// share that entry's timestamp. The timestamp is freed when the entry's last message is removed.
func (es *liveEntries) setExpiry(q *queueState, id uint64, op *Op, fx *Effects) {
	// The message's own expiration applies if the queue has no TTL, or a longer one.
	own := op.Kind == EnqueueExpiring && (!q.settings.Expires || op.Lifetime < q.settings.MessageTTL)
	switch {
	case own, op.Restored.present: // A restored or relocated message keeps its remaining TTL, which is op.Lifetime.
		// A restored message that had no expiry comes in a plain op Enqueue. It never expires, even if the queue
		// has a TTL by now.
		at := int64(never)
		if op.Kind == EnqueueExpiring {
			at = deadline(es.current.now, op.Lifetime)
		}
		q.setOwnExpiry(id, at)
	case q.settings.MessageTTL > 0:
		// Have the entry's exact time recorded. A TTL of 0 needs no time, because its deadline is a constant.
		es.needsTime = true
	}
	es.current.noteExpiring(q, fx)
}

// setOwnExpiry gives a message an expiry time that overrides its queue's TTL.
func (q *queueState) setOwnExpiry(id uint64, at int64) {
	if q.expirations == nil {
		q.expirations = &table[int64]{pool: &q.pools.times}
	}
	q.expirations.put(id, at)
}

// expiry returns when a message expires.
func (es *liveEntries) expiry(q *queueState, id uint64, r record) int64 {
	if q.expirations != nil {
		if at, ok := q.expirations.get(id); ok {
			return at
		}
	}
	if !q.settings.Expires {
		return never
	}
	stamp, _ := es.times.get(r.index())
	return deadline(stamp, q.settings.MessageTTL)
}

// Expiry returns when a message expires, in Unix nanoseconds. ok is false if the message never
// expires or is gone. A TTL of 0 gives a time far in the past.
func (m *Machine) Expiry(q entry.QueueID, id entry.MessageID) (at int64, ok bool) {
	s := m.queues.find(q)
	if s == nil {
		return 0, false
	}
	r, ok := s.messages.get(uint64(id))
	if !ok {
		return 0, false
	}
	at = m.entries.expiry(s, uint64(id), r)
	return at, at != never
}
