package outbox

import "sync/atomic"

// A client may close its socket while the connection's reader is paused, and so doesn't see that. Another goroutine
// then notices the hangup, and calls ClientHasLeft. That wakes the reader, which releases the client's resources,
// such as its unacked messages, and calls Released. The reader may then pause again, if publishes remain in the
// socket.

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
		m.checkRead.Store(true) // MustPause now returns true.
		m.room.Broadcast()
	}
}

// HasLeft reports whether ClientHasLeft was called.
func (m *Monitor) HasLeft() bool {
	m.Lock()
	defer m.Unlock()
	return m.client != clientThere
}

// Released records that the reader has released the client's resources, as requested by ClientHasLeft. mayWait says
// that publishes of the client may remain in the socket, so the reader may pause again, for example during an alarm.
// Without mayWait, the connection counts as closing, and never waits again.
func (m *Monitor) Released(mayWait bool) {
	m.Lock()
	defer m.Unlock()
	m.client = clientReleased
	m.closing = m.closing || !mayWait
}

// BeginEnd records that the reader has stopped, for CountEndIn. Unlike Outbox.End, it does not affect the output.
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

// CountEndIn lets a server count the connections that no longer serve a client, but still hold memory. The server
// delays new clients while there are many of these. The connection adds 1 to the counter once its client has left or
// BeginEnd is called. A call with nil subtracts that 1 again.
func (m *Monitor) CountEndIn(ends *atomic.Int64) {
	m.Lock()
	defer m.Unlock()
	m.countEnd(-1)
	m.ends = ends
	m.countEnd(1)
}
