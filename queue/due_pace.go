package queue

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A group that is behind makes messages ready as fast as it can commit entries. The reads, deliveries
// and acks of a large burst then take all processors, and the confirms of other queues wait behind them.
// So while other queues are in use, a burst gets smaller portions. Slower commits make it slower still.
const (
	// burstLateness is the lateness from which due messages count as a burst.
	burstLateness = 250 * time.Millisecond
	// burstDue replaces maxDue in a burst. With 64, the p99 of other confirms more than doubled.
	burstDue = 32
	// burstGap tells a burst from a stream that a stall has made late. In a stream, the messages' times
	// are further apart than this on average.
	burstGap = 20 * time.Microsecond
	// maxCredit keeps the gap between two bursts from lifting the second one's limit for long.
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
	first  int64 // the time of the first due message at the last portion
	credit int64 // messages that later portions may have in addition; at most maxCredit
}

// dueApplied updates the timers and the pace after an entry.
func (dp *duePlanner) dueApplied(fx *Effects, now int64) {
	for _, q := range fx.DueChanged {
		dp.scheduleDue(q)
	}
	if !dp.delays.inUse() {
		return
	}
	if slices.ContainsFunc(fx.Touched, func(id entry.QueueID) bool {
		q := dp.queues.find(id)
		return q != nil && q.nextDue() == never
	}) {
		dp.pace.othersUntil = now + int64(inUseFor)
	}
}

// portion returns the limit for a queue's next Due op. The last argument is the number of queues that
// share the entry. Whenever the time of a late queue's first message advances by burstGap, a later
// limit grows by one. So a stream soon gets full portions again, and catches up.
func (p *duePace) portion(now int64, t dueTimer, queues int) int {
	least, most := max(burstDue/queues, 1), max(maxDue/queues, 1)
	if now >= p.othersUntil || time.Duration(now-t.at) < burstLateness {
		delete(p.late, t.queue)
		return most
	}
	q, known := p.late[t.queue]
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
