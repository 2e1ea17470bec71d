package raftgroup

import "time"

// stopwatchInterval is the least time between two submissions that are timed.
const stopwatchInterval = 5 * time.Millisecond

// stopwatch times some submissions, from their proposal until they are applied and have their ack quorum.
type stopwatch struct {
	report  func(took time.Duration) // nil if nothing is timed
	started time.Time
}

// OnConfirmed registers f, which receives the times that a sample of this leader's confirms needed. Call
// it before the loop runs.
func (l *Loop) OnConfirmed(f func(took time.Duration)) { l.stopwatch.report = f }

// start returns now if the next submission should be timed, and otherwise zero.
func (w *stopwatch) start(now time.Time) time.Time {
	if w.report == nil || now.Sub(w.started) < stopwatchInterval {
		return time.Time{}
	}
	w.started = now
	return now
}
