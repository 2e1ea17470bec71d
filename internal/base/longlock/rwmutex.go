package longlock

import "sync"

// RWMutex is to sync.RWMutex what Mutex is to sync.Mutex. A writer that waits keeps new readers out. The
// zero value is unlocked.
type RWMutex struct {
	writers Mutex

	mu      sync.Mutex
	changed sync.Cond
	readers int
	writing bool // a writer holds the mutex, or waits for the readers
}

// RLock waits until no writer wants the mutex, and shares it with other readers.
func (m *RWMutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.writing {
		m.changed.Wait()
	}
	m.readers++
}

// RUnlock undoes one RLock.
func (m *RWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readers--
	if m.writing && m.readers == 0 {
		m.changed.Broadcast()
	}
}

// Lock waits until nobody else holds the mutex, and takes it.
func (m *RWMutex) Lock() {
	m.writers.Lock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed.L == nil { // Nobody waits before the first writer.
		m.changed.L = &m.mu
	}
	m.writing = true
	for m.readers > 0 {
		m.changed.Wait()
	}
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writing = false
	m.changed.Broadcast()
	m.writers.Unlock()
}
