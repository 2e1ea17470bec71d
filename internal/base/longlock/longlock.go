// Package longlock has a mutex whose holder may wait for the disk, the network or a timer.
//
// A goroutine that waits for a sync.Mutex stops the clock of its testing/synctest bubble. If the holder
// waits for that clock, a simulation hangs. A goroutine that waits for this mutex lets the clock run.
package longlock

import "sync"

// Mutex is slower than sync.Mutex. Goroutines get it in the order in which they ask, so a loop that
// unlocks and locks again can't starve the others. The zero value is unlocked.
type Mutex struct {
	mu   sync.Mutex
	held bool
	// Each waiter has a channel of its own, so Unlock wakes only one of them. With a shared wake-up,
	// n waiters would cost n² switches. Invariant: waiters is empty unless held is set.
	waiters []chan struct{}
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	if handedOver := m.takeOrQueue(); handedOver != nil {
		<-handedOver
	}
}

// takeOrQueue takes a free mutex, and returns nil. Otherwise it returns a channel that is closed once
// the caller holds the mutex.
func (m *Mutex) takeOrQueue() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.held {
		m.held = true
		return nil
	}
	handedOver := make(chan struct{})
	m.waiters = append(m.waiters, handedOver)
	return handedOver
}

// TryLock takes the mutex if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	wasFree := !m.held
	m.held = true
	return wasFree
}

// Unlock frees the mutex, or hands it to the first waiter. REQUIRES: it is held.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.held {
		panic("longlock: Unlock of a free mutex")
	}
	if len(m.waiters) == 0 {
		m.held = false
		m.waiters = nil // This frees the array of a past crowd.
		return
	}
	close(m.waiters[0])
	m.waiters = m.waiters[1:]
}
