package testcluster

import (
	"sync"
	"time"
)

// Gap is the longest time between two events of a client.
type Gap struct {
	Length time.Duration
	From   time.Duration // when the gap began, measured from the start of the run
}

// max returns the longer gap, or g for a tie.
func (g Gap) max(other Gap) Gap {
	if other.Length > g.Length {
		return other
	}
	return g
}

// meter measures a client's stalls.
type meter struct {
	timeline *Timeline
	mu       struct {
		sync.Mutex
		last    time.Duration // the time of the newest event
		any     bool
		longest Gap
		slowest Gap // longest time from a request to its response
	}
}

// event records a sign of progress, such as a delivery.
func (m *meter) event() { m.eventAfter(m.timeline.now()) }

// eventAfter records the response to a request that was sent at the given time.
func (m *meter) eventAfter(asked time.Duration) {
	now := m.timeline.now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.extend(now)
	m.mu.last, m.mu.any = now, true
	m.mu.slowest = m.mu.slowest.max(Gap{now - asked, asked})
}

// extend updates the longest gap. REQUIRES: mu held.
func (m *meter) extend(now time.Duration) {
	if gap := now - m.mu.last; m.mu.any && gap > m.mu.longest.Length {
		m.mu.longest = Gap{gap, m.mu.last}
	}
}

// begin starts a new measurement. It forgets earlier gaps, except for the ongoing one.
func (m *meter) begin() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.longest, m.mu.slowest = Gap{}, Gap{}
}

// end returns the longest gap since the last call of begin, including the ongoing gap.
func (m *meter) end() Gap {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.extend(m.timeline.now())
	return m.mu.longest
}

// slowest returns the longest response time since the last call of begin.
func (m *meter) slowest() Gap {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.slowest
}

// newest returns the time of the newest event.
func (m *meter) newest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.last
}
