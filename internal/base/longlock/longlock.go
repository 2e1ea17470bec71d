// Package longlock has a mutex whose holder may wait for the disk, the network or a timer.
//
// A goroutine that waits for a sync.Mutex stops the clock of its testing/synctest bubble. If the holder
// waits for that clock, a simulation hangs. A goroutine that waits for this mutex lets the clock run.
package longlock

import "sync"

// Mutex is slower than sync.Mutex. Goroutines get it in the order in which they ask, so a loop that
// unlocks and locks again can't starve the others. The zero value is unlocked.
type Mutex struct {
	mu    sync.Mutex
	freed sync.Cond
	// Each call of Lock draws a ticket. The mutex is free if serving == drawn.
	drawn, serving uint64
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.freed.L == nil {
		m.freed.L = &m.mu
	}
	ticket := m.drawn
	m.drawn++
	for m.serving != ticket {
		m.freed.Wait()
	}
}

// TryLock takes the mutex if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.serving != m.drawn {
		return false
	}
	m.drawn++
	return true
}

// Unlock frees the mutex. REQUIRES: it is held.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.serving == m.drawn {
		panic("longlock: Unlock of a free mutex")
	}
	m.serving++
	m.freed.Broadcast()
}
