package outbox

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// Windows counts what one connection has in flight, and makes its goroutines wait while that is too much. The
// monitor's lock guards the fields. A window limits the number and the bytes of what is in flight. A submission must
// fit into two windows: the connection's own, and the one that all connections share for its group. A connection
// that closes (Monitor.MustNotWait) never waits, and may exceed both.
type Windows struct {
	Monitor     *Monitor
	Submissions gateway.Window // to all groups
	// DeadLetters counts the rejected messages that are not dead-lettered yet. They have a
	// window of their own because dead-lettering may take long.
	DeadLetters gateway.Window
}

// TryReserve is like ReserveFor, but returns false instead of waiting. REQUIRES: the lock is held.
func (w *Windows) TryReserve(to *GroupWindow, size int) bool {
	if !w.Monitor.MustNotWait() && !(w.Submissions.Fits(size) && to.fits(size)) {
		return false
	}
	w.Submissions.Add(size)
	to.add(size)
	return true
}

// ReserveFor reserves the given number of bytes for a submission to a group. It blocks until they fit
// or until MustNotWait is true.
func (w *Windows) ReserveFor(to *GroupWindow, size int) {
	w.Reserve(&w.Submissions, size)
	place := &budget.Waiter{Wake: w.Monitor.Wake}
	w.Monitor.Lock()
	for !to.fits(size) && !w.Monitor.MustNotWait() {
		// Enlist returns true if it has just added this goroutine to the shared window's waiters. Space that was freed
		// a moment earlier causes no wakeup, so the loop then checks again before it sleeps.
		if !to.Shared.Enlist(place) {
			w.Monitor.room.Wait()
		}
	}
	to.add(size)
	w.Monitor.Unlock()
	to.Shared.Leave(place)
}

// Reserve reserves the given number of bytes in one of the connection's windows. It blocks until they
// fit or until MustNotWait is true.
func (w *Windows) Reserve(in *gateway.Window, size int) {
	w.Monitor.Lock()
	defer w.Monitor.Unlock()
	for !in.Fits(size) && !w.Monitor.MustNotWait() {
		w.Monitor.room.Wait()
	}
	in.Add(size)
}

// Release removes the given number of bytes from one of the connection's windows. REQUIRES: the lock is held.
func (w *Windows) Release(in *gateway.Window, size int) {
	in.Remove(size)
	w.Monitor.room.Broadcast()
}
