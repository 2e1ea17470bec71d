package outbox

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/internal/base"
)

// Monitor owns a connection's lock, and the state that ends all waits under that lock. Goroutines wait here for room
// in a budget or a window. They must stop waiting when the connection closes, so each wait is a loop that also asks
// MustNotWait.
type Monitor struct {
	sync.Mutex
	room sync.Cond // wakes the goroutines that wait for room, or for the writer's progress

	// The lock guards these fields.
	ending bool // Outbox.End was called: no more output is accepted, and the writer exits when all is written
	dead   bool // Kill was called: nothing can be written any more
	// closing is set in two cases: this broker closes the connection (SendClose), or the client has left, its resources
	// are released, and none of its publishes remain to be read (Released).
	closing bool
	client  clientState   // whether the client has closed its socket: see leaving.go
	isOver  bool          // the client has left, or the reader has stopped; the connection then counts in m.ends
	ends    *atomic.Int64 // a server's count of the connections with isOver set, or nil: see CountEndIn

	closingSignal base.Signal // see NextClosing
	checkRead     atomic.Bool // see MustPause
}

// Wait releases the lock until the next Broadcast. REQUIRES: the lock is held.
func (m *Monitor) Wait() { m.room.Wait() }

// Broadcast wakes all goroutines in Wait. REQUIRES: the lock is held.
func (m *Monitor) Broadcast() { m.room.Broadcast() }

// Wake makes the goroutines that wait for room check their conditions again.
func (m *Monitor) Wake() {
	m.Lock()
	defer m.Unlock()
	m.room.Broadcast()
}

// MustNotWait reports whether all waits for room must end. That is so in three cases: the connection is dead, it is
// closing (see the field), or its client has left and the reader has yet to release the client's resources. Requests
// that were already read are then submitted without waiting for room, because a group may lack a majority for a long
// time. REQUIRES: the lock is held.
func (m *Monitor) MustNotWait() bool {
	return m.dead || m.closing || m.client == clientLeft
}

// IsClosing is like MustNotWait, but takes the lock. So it covers more cases than the field "closing".
func (m *Monitor) IsClosing() bool {
	m.Lock()
	defer m.Unlock()
	return m.MustNotWait()
}

// NextClosing returns a channel that is closed when IsClosing may have become true.
func (m *Monitor) NextClosing() <-chan struct{} { return m.closingSignal.Next() }

// AwaitRoom blocks until the budget has room, MustNotWait is true, or m.ending is set. It then calls take, and returns
// true. The callback can claim the room before the next waiter is woken.
//
// On timeout, AwaitRoom returns false, and w keeps its place in line. A timeout of 0 means no timeout.
func (m *Monitor) AwaitRoom(w *budget.Waiter, shared *budget.Budget, timeout time.Duration, take func(hasRoom bool)) bool {
	m.Lock()
	until := time.Now().Add(timeout)
	if timeout > 0 {
		defer time.AfterFunc(timeout, m.Wake).Stop()
	}
	hasRoom := shared.HasRoom()
	for !hasRoom && !m.MustNotWait() && !m.ending {
		if timeout > 0 && !time.Now().Before(until) {
			m.Unlock()
			return false
		}
		// A waiter that has just joined the line checks again before it sleeps, because it may have missed its
		// wakeup.
		if !shared.Enlist(w) {
			m.room.Wait()
		}
		hasRoom = shared.HasRoom()
	}
	take(hasRoom)
	m.Unlock()
	shared.Leave(w)
	return true
}

// MustPause reports whether the reader must call AwaitReadable before it handles more input.
func (m *Monitor) MustPause() bool { return m.checkRead.Load() }
