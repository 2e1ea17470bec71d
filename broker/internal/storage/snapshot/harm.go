package snapshot

import (
	"slices"
	"time"
)

const (
	// tolerance is how many times as long as usual a group's median confirm may take in a run. The limit
	// swings around that point, and the median should stay below twice the usual one.
	tolerance = 1.7
	// usualSamples is how many confirms give the usual time. A busy group renews them all late in a rest.
	usualSamples = 25
	// minSamples is the fewest confirms from which a leader concludes that there is harm.
	minSamples = 9
)

// harmMeter compares a group's confirms in a run with those outside runs, and complains if they are slow.
// Each group has its own, because groups differ in their load and their ack quorums. The group's loop owns it.
type harmMeter struct {
	throttle *Throttle

	usual [usualSamples]time.Duration // a ring of the latest times outside runs
	seen  uint64                      // how many times the ring has received

	// These fields describe the comparison that is under way, if samples is above 0.
	began         time.Time
	bound         time.Duration
	samples, slow int
}

// confirmed takes the time that a confirm needed.
func (m *harmMeter) confirmed(took time.Duration) {
	now := m.throttle.now()
	if !m.throttle.schedule.isRunning(now) {
		m.usual[m.seen%usualSamples] = took
		m.seen++
		m.samples = 0
		return
	}
	if m.samples == 0 || now.Sub(m.began) > runTime {
		m.began, m.samples, m.slow = now, 0, 0
		m.bound = time.Duration(tolerance * float64(m.usualTime()))
	}
	m.samples++
	if took > m.bound {
		m.slow++
	}
	span := now.Sub(m.began)
	if m.samples < minSamples || span < rateWindow {
		return
	}
	if 2*m.slow > m.samples {
		m.throttle.complain(span + span/2) // The limit must not rise before the next comparison has ended.
	}
	m.samples = 0
}

// usualTime returns the median time outside runs. That is 0 for a group whose first clients came during
// the run. Such a group thus complains until the next rest.
func (m *harmMeter) usualTime() time.Duration {
	times := m.usual
	n := min(m.seen, usualSamples)
	slices.Sort(times[:n])
	return times[n/2]
}
