package bench

import (
	"sync/atomic"
	"time"
)

// gap measures the longest interval between consecutive events. An interval counts only if the
// field "armed" is true when the interval ends. A gap is safe for concurrent use.
type gap struct {
	last, longest atomic.Int64 // nanoseconds on the clock of now(); 0 before the first event
	armed         atomic.Bool
}

// note records an event. Concurrent events may be recorded out of order. The measurement is then
// wrong by at most the time between those events.
func (g *gap) note(at int64) {
	last := g.last.Swap(at)
	if last == 0 || !g.armed.Load() {
		return
	}
	for longest := g.longest.Load(); at-last > longest; longest = g.longest.Load() {
		if g.longest.CompareAndSwap(longest, at-last) {
			return
		}
	}
}

// longestUntil is like longest, but counts the interval that has not ended at the given time too.
func (g *gap) longestUntil(at int64) time.Duration {
	longest := g.longest.Load()
	if last := g.last.Load(); last != 0 && g.armed.Load() {
		longest = max(longest, at-last)
	}
	return time.Duration(longest)
}

// exceeds reports whether the last event is longer ago than d. Before the first event, the first call counts as one.
func (g *gap) exceeds(d time.Duration) bool {
	g.last.CompareAndSwap(0, now())
	return time.Duration(now()-g.last.Load()) > d
}
