// Package budget counts the memory that a broker's clients share. A Budget is one share with its waiters, and
// the Table lists all shares with their sizes. Their users decide what happens beyond a limit: they wait, go on
// in smaller steps, or close a connection.
//
// Counting takes no lock. The budgets have no common cap, because each guards against a different kind of client.
package budget

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Budget counts reserved bytes. It has room until its limit is reached, so the last reservation may exceed that.
// Its methods are safe from any goroutine. Those that may wake a waiter must not run under a mutex that a
// Waiter.Wake takes.
type Budget struct {
	// Limit is in bytes. MaxItems is a second limit, for AddItems; 0 means none. Set both before the first use.
	Limit, MaxItems int64

	bytes, items atomic.Int64
	waiting      atomic.Int64 // len(mu.waiters)
	mu           struct {
		sync.Mutex
		waiters []*Waiter // first come, first served
	}
}

// Waiter is a place in the line for room.
type Waiter struct {
	// Wake is called when the waiter's turn has come. The waiter is then off the list. It must call Enlist to wait
	// again, or else Leave, which wakes the next waiter.
	Wake   func()
	listed bool // guarded by the budget's mutex
}

// Used returns the reserved bytes.
func (b *Budget) Used() int64 { return b.bytes.Load() }

// Items returns the sum of the arguments of AddItems.
func (b *Budget) Items() int64 { return b.items.Load() }

// Waiting returns the number of waiters.
func (b *Budget) Waiting() int64 { return b.waiting.Load() }

// Add reserves bytes, even beyond the limit, and returns the new sum. A negative number frees bytes, but wakes nobody.
func (b *Budget) Add(bytes int64) int64 { return b.bytes.Add(bytes) }

// AddItems is like Add, for the limit MaxItems.
func (b *Budget) AddItems(n int64) { b.items.Add(n) }

// Free frees bytes, and may wake a waiter.
func (b *Budget) Free(bytes int64) {
	b.bytes.Add(-bytes)
	b.WakeNext()
}

// HasRoom reports whether no limit is reached.
func (b *Budget) HasRoom() bool {
	return b.Used() < b.Limit && (b.MaxItems == 0 || b.Items() < b.MaxItems)
}

// Enlist adds a waiter to the list, or returns false if the waiter is already listed. After a
// result of true, the caller must check for room again: if room was freed just before the call,
// nothing will wake the waiter.
func (b *Budget) Enlist(w *Waiter) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.listed {
		return false
	}
	w.listed = true
	b.mu.waiters = append(b.mu.waiters, w)
	b.waiting.Store(int64(len(b.mu.waiters)))
	return true
}

// Leave removes a waiter that no longer needs to wait, and wakes the next waiter if there is room.
func (b *Budget) Leave(w *Waiter) {
	b.mu.Lock()
	if w.listed {
		b.remove(slices.Index(b.mu.waiters, w))
	}
	b.mu.Unlock()
	b.WakeNext()
}

// AfterRoom joins the line, and runs f in a goroutine of its own when there is room and its turn has come. The caller
// may hold any mutex.
func (b *Budget) AfterRoom(f func()) {
	take := func() {
		f()
		b.WakeNext()
	}
	b.Enlist(&Waiter{Wake: func() { go take() }})
	if b.HasRoom() {
		// If there is room already, nothing else may wake the line. The first waiter's Wake may need a mutex that the
		// caller holds, so WakeNext gets a goroutine.
		go b.WakeNext()
	}
}

// WakeNext wakes the first waiter if there is room.
func (b *Budget) WakeNext() {
	if b.Waiting() == 0 || !b.HasRoom() {
		return
	}
	var first *Waiter
	b.mu.Lock()
	if len(b.mu.waiters) > 0 {
		first = b.remove(0)
	}
	b.mu.Unlock()
	if first != nil {
		first.Wake()
	}
}

// remove takes a waiter out of the list. REQUIRES: mu held.
func (b *Budget) remove(i int) *Waiter {
	w := b.mu.waiters[i]
	w.listed = false
	b.mu.waiters = slices.Delete(b.mu.waiters, i, i+1)
	b.waiting.Store(int64(len(b.mu.waiters)))
	return w
}
