// Package pulse provides timers that fire at multiples of their interval on the wall clock. Timers
// in this and other processes thus fire together. A sleeping processor wakes once for all of them,
// and messages between brokers arrive while the receiver is awake. A wake-up usually costs more
// than the work that follows it.
package pulse

import "time"

// Timer fires when the time is a multiple of an interval. Call Next to rearm it.
type Timer struct{ *time.Timer }

// New returns a timer for the next multiple of an interval.
func New(interval time.Duration) Timer {
	return Timer{time.NewTimer(until(time.Now(), interval))}
}

// Next resets the timer to fire at the next multiple of interval.
func (t Timer) Next(interval time.Duration) { t.Reset(until(time.Now(), interval)) }

// Within shortens a wait so that it ends at a multiple of a fixed step (see granularity). This lets
// nearby deadlines share a wake-up. The result is never less than half of the given wait.
func Within(wait time.Duration) time.Duration { return within(time.Now(), wait) }

func within(now time.Time, wait time.Duration) time.Duration {
	return wait - min(time.Duration(now.Add(wait).UnixNano()%int64(granularity)), wait/2)
}

// granularity is the step of Within. It is short enough that even thousands of connections cause
// no noticeable burst of work.
const granularity = 250 * time.Millisecond

// until returns the time from the given instant to the next multiple of the interval. It skips a
// multiple that is almost due, assuming that the timer has just fired for that multiple.
func until(now time.Time, interval time.Duration) time.Duration {
	wait := interval - time.Duration(now.UnixNano()%int64(interval))
	if wait < interval/8 {
		wait += interval
	}
	return wait
}
