package queue

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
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
	// inUseFor is how long other queues count as in use after their last change.
	inUseFor = time.Second
)

// duePace decides how many messages the next Due ops make ready.
type duePace struct {
	othersUntil int64 // queues without delayed messages count as in use until this time
	first       int64 // the time of the first due message at the last portion; 0 outside a burst
	credit      int64 // messages that later portions may have in addition
}

// dueApplied updates the timers and the pace after an entry.
func (d *Dispatcher) dueApplied(fx *Effects) {
	for _, q := range fx.DueChanged {
		d.scheduleDue(q)
	}
	if !d.machine.UsesDelays() {
		return
	}
	if slices.ContainsFunc(fx.Touched, func(id entry.QueueID) bool {
		q := d.machine.find(id)
		return q != nil && q.nextDue() == never
	}) {
		d.duePace.othersUntil = d.now + int64(inUseFor)
	}
}

// portion returns the limit for a late queue's next Due op. The arguments are the time of the first
// due message, and the limit's bounds. Whenever that time advances by burstGap, a later limit grows
// by one. So a stream soon gets full portions again, and catches up.
func (p *duePace) portion(now, first int64, least, most int) int {
	if now >= p.othersUntil || time.Duration(now-first) < burstLateness {
		p.first, p.credit = 0, 0
		return most
	}
	if p.first != 0 && first > p.first {
		p.credit += (first - p.first) / int64(burstGap)
	}
	p.first = first
	extra := min(p.credit, int64(most-least))
	p.credit -= extra
	return least + int(extra)
}
