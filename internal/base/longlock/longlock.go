// Package longlock has a mutex whose holder may wait for the disk, the network or a timer.
//
// A goroutine that waits for a sync.Mutex stops the clock of its testing/synctest bubble. If the holder
// waits for that clock, a simulation hangs. A goroutine that waits for this mutex lets the clock run.
package longlock

import "sync"

// Mutex is slower than sync.Mutex, and not fair. The zero value is unlocked.
type Mutex struct {
	mu    sync.Mutex
	freed sync.Cond
	held  bool
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.freed.L == nil {
		m.freed.L = &m.mu
	}
	for m.held {
		m.freed.Wait()
	}
	m.held = true
}

// Unlock frees the mutex. REQUIRES: it is held.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.held {
		panic("longlock: Unlock of a free mutex")
	}
	m.held = false
	m.freed.Signal()
}
