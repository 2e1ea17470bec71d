package bench

import "sync/atomic"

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
