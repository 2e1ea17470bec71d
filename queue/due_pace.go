package queue

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file slows down a burst: a large number of delayed messages that are due at nearly the same time. Without a
// brake, the group would make them ready as fast as it can commit entries. Their reads, deliveries and acks would
// take all processors, and delay the confirms of other queues.
//
// A portion is the number of messages that one op Due makes ready. While other queues are in use, a burst gets
// smaller portions. Each portion waits for the previous one's commit, so a burst slows down further when commits
// are slow.
//
// A steady flow of delayed messages can be late too, after a stall, and must be able to catch up. Its due times are
// further apart than those of a burst, so each portion advances the due time of the queue's first message much
// further. A late queue therefore earns credit in proportion to that advance, and spends the credit on larger
// portions.
const (
	// burstLateness is how long a queue's first message must be overdue before the queue gets smaller portions.
	burstLateness = 250 * time.Millisecond
	// burstDue is the portion in a burst, in place of the usual maxDue. With a portion of 64, the 99th percentile
	// of other queues' confirm latency more than doubled.
	burstDue = 32
	// burstGap is the advance in due time that earns a credit of one message. In a steady flow, due times are
	// further apart than this on average.
	burstGap = 20 * time.Microsecond
	// maxCredit bounds the credit. Otherwise the time between two bursts would earn the second burst many full
	// portions.
	maxCredit = int64(burstLateness / burstGap)
	// inUseFor is how long other queues count as in use after their last change.
	inUseFor = time.Second
)

// duePace decides how many messages the next Due ops make ready.
type duePace struct {
	othersUntil int64 // queues without delayed messages count as in use until this time
	late        map[entry.QueueID]lateQueue
}

// lateQueue is the pace of a queue whose due messages are late by at least burstLateness.
type lateQueue struct {
	first  int64 // the due time of the queue's first message when the last portion was chosen
	credit int64 // messages that later portions may have in addition; at most maxCredit
}

// dueApplied updates the timers after an entry. If the entry has changed a queue without delayed or paused
// messages, other queues count as in use from now on.
func (dp *duePlanner) dueApplied(fx *Effects, now int64) {
	for _, q := range fx.DueChanged {
		dp.scheduleDue(q)
	}
	if !dp.delays.inUse() {
		return
	}
	hasNoDelays := func(id entry.QueueID) bool {
		q := dp.queues.find(id)
		return q != nil && q.nextDue() == never
	}
	if slices.ContainsFunc(fx.Touched, hasNoDelays) {
		dp.pace.othersUntil = now + int64(inUseFor)
	}
}

// portion returns the limit for a queue's next Due op. t names the queue and the due time of its first message. The
// last argument is the number of queues that share the entry.
func (p *duePace) portion(now int64, t dueTimer, queues int) int {
	least, most := max(burstDue/queues, 1), max(maxDue/queues, 1)
	if now >= p.othersUntil || time.Duration(now-t.at) < burstLateness {
		delete(p.late, t.queue)
		return most
	}
	// The queue is late, and other queues are in use. It gets the small portion, plus as much as its credit covers.
	q, known := p.late[t.queue]
	// For example, if the due time of the first message has advanced by 1 ms since the last portion, the queue
	// earns 50 messages.
	if known && t.at > q.first {
		q.credit = min(q.credit+(t.at-q.first)/int64(burstGap), maxCredit)
	}
	extra := min(q.credit, int64(most-least))
	if p.late == nil {
		p.late = make(map[entry.QueueID]lateQueue)
	}
	p.late[t.queue] = lateQueue{t.at, q.credit - extra}
	return least + int(extra)
}
