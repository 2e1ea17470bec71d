package snapshot

import (
	"slices"
	"time"
)

const (
	// tolerance is how many times as long as usual a group's median confirm may take in a run. The limit
	// swings around that point, and the median should stay below twice the usual one.
	tolerance = 1.4
	// usualSamples is how many confirms give the usual time. A busy group renews them all late in a rest.
	usualSamples = 25
	// maxExcess is by how many the slow confirms must outnumber the others before a leader complains.
	// A simple majority of a few confirms is too often chance, and would keep the rate at its minimum.
	maxExcess = 8
)

// harmMeter compares a group's confirms in a run with those outside runs, and complains if they are slow.
// Each group has its own, because groups differ in their load and their ack quorums. The group's loop owns it.
type harmMeter struct {
	throttle *Throttle

	usual [usualSamples]time.Duration // a ring of the latest times outside runs
	seen  uint64                      // how many times the ring has received

	// excess is the number of slow confirms minus that of the others, since the time "began".
	// Invariant: 0 <= excess < maxExcess.
	excess int
	began  time.Time
}

// confirmed takes the time that a confirm needed.
func (m *harmMeter) confirmed(took time.Duration) {
	now := m.throttle.now()
	if !m.throttle.schedule.isRunning(now) {
		m.usual[m.seen%usualSamples] = took
		m.seen++
		m.excess = 0
		return
	}
	if took.Seconds() <= tolerance*m.usualTime().Seconds() {
		m.excess = max(m.excess-1, 0)
		return
	}
	if m.excess == 0 || now.Sub(m.began) > runTime {
		m.excess, m.began = 0, now
	}
	m.excess++
	if m.excess == maxExcess {
		m.excess = 0
		m.throttle.complain(now.Sub(m.began) + rateWindow) // The next complaint would need as long.
	}
}

// usualTime returns the median time outside runs. That is 0 for a group whose first clients came during
// the run. Such a group thus complains until the next rest.
func (m *harmMeter) usualTime() time.Duration {
	times := m.usual
	n := min(m.seen, usualSamples)
	slices.Sort(times[:n])
	return times[n/2]
}
