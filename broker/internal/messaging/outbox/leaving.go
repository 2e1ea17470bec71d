package outbox

import "sync/atomic"

// clientState is the known state of a client whose socket isn't being read.
type clientState uint8

const (
	clientThere    clientState = iota
	clientLeft                 // the client has closed its socket
	clientReleased             // the client has left, and its resources are released
)

// ClientHasLeft tells the reader to release the client's resources.
func (m *Monitor) ClientHasLeft() {
	m.Lock()
	defer m.Unlock()
	if m.client == clientThere {
		m.client = clientLeft
		m.closingSignal.Notify()
		m.setOver()
		m.checkRead.Store(true)
		m.room.Broadcast()
	}
}

// HasLeft reports whether ClientHasLeft was called.
func (m *Monitor) HasLeft() bool {
	m.Lock()
	defer m.Unlock()
	return m.client != clientThere
}

// Released records that the reader has released the client's resources, as requested
// by ClientHasLeft. mayWait says whether the reader may block again.
func (m *Monitor) Released(mayWait bool) {
	m.Lock()
	defer m.Unlock()
	m.client = clientReleased
	m.closing = m.closing || !mayWait
}

// BeginEnd records that the reader has stopped.
func (m *Monitor) BeginEnd() {
	m.Lock()
	defer m.Unlock()
	m.setOver()
}

// setOver records that the connection no longer serves its client. Only the first call counts. REQUIRES: the lock is held.
func (m *Monitor) setOver() {
	if !m.isOver {
		m.isOver = true
		m.countEnd(1)
	}
}

// countEnd adds n to the counter of CountEndIn, if the connection no longer serves its client. REQUIRES: the lock is held.
func (m *Monitor) countEnd(n int64) {
	if m.isOver && m.ends != nil {
		m.ends.Add(n)
	}
}

// CountEndIn makes the connection count as 1 in a counter, once its client has left or BeginEnd is called. A call with
// nil undoes that.
func (m *Monitor) CountEndIn(ends *atomic.Int64) {
	m.Lock()
	defer m.Unlock()
	m.countEnd(-1)
	m.ends = ends
	m.countEnd(1)
}
