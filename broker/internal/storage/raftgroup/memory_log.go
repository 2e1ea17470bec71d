package raftgroup

import (
	"bytes"
	"sync"

	"github.com/mirrormq/mirrormq/replicate"
)

// MemoryLog implements Consensus for a broker's in-memory queues. A proposal is committed in the
// round of the loop in which it was made, and its payload is kept until MemoryLog.Release is called.
// Nothing outlives the process, and no other broker has a replica.
type MemoryLog struct {
	// Owned by the loop's goroutine.
	next      uint64 // index of the next entry to be applied
	proposed  [][]byte
	readIndex uint64

	mu struct {
		sync.RWMutex
		payloads map[uint64][]byte
		bytes    int64 // Invariant: the sum of the payloads' lengths.
	}
}

func NewMemoryLog() *MemoryLog {
	m := &MemoryLog{next: 1}
	m.mu.payloads = make(map[uint64][]byte)
	return m
}

func (m *MemoryLog) Propose(payload []byte) (uint64, error) {
	m.proposed = append(m.proposed, bytes.Clone(payload))
	return m.next + uint64(len(m.proposed)) - 1, nil
}

func (m *MemoryLog) Advance(apply replicate.Apply) (more bool, err error) {
	proposed := m.proposed
	m.proposed = nil
	for _, payload := range proposed {
		index := m.next
		m.next++
		m.mu.Lock()
		m.mu.payloads[index] = payload
		m.mu.bytes += int64(len(payload))
		m.mu.Unlock()
		if err := apply(1, index, payload); err != nil {
			return false, err
		}
	}
	return false, nil
}

func (m *MemoryLog) Completed(replicate.Completion) {}
func (m *MemoryLog) Accepts(int) bool               { return true }
func (m *MemoryLog) MarkEarly()                     {}
func (m *MemoryLog) Tick()                          {}
func (m *MemoryLog) Paused()                        {}
func (m *MemoryLog) InFlight() int                  { return len(m.proposed) }

// The following methods are trivial, because no other broker can lead.

func (m *MemoryLog) Elected() bool           { return true }
func (m *MemoryLog) LeaderTerm() uint64      { return 1 }
func (m *MemoryLog) Transferring() bool      { return false }
func (m *MemoryLog) Idle() bool              { return len(m.proposed) == 0 }
func (m *MemoryLog) HoldsLease() bool        { return true }
func (m *MemoryLog) InvalidateLease()        {}
func (m *MemoryLog) ReadIndex(number uint64) { m.readIndex = number }
func (m *MemoryLog) ReadConfirmed() uint64   { return m.readIndex }

// The single replica satisfies every quorum.

func (m *MemoryLog) ConfirmedIndex(replicate.Quorum) uint64 { return m.next - 1 }
func (m *MemoryLog) AppendsDelayed() bool                   { return false }
func (m *MemoryLog) SendDelayed()                           {}
func (m *MemoryLog) ExpectQuorum(replicate.Quorum)          {}

// Payload returns an entry's payload, or false once it is released. Safe from any goroutine.
func (m *MemoryLog) Payload(index uint64) ([]byte, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	payload, ok := m.mu.payloads[index]
	return payload, ok
}

// Release frees the payloads of entries. Safe from any goroutine.
func (m *MemoryLog) Release(indexes []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, index := range indexes {
		m.mu.bytes -= int64(len(m.mu.payloads[index]))
		delete(m.mu.payloads, index)
	}
}

// Replace gives an entry another payload, unless it was released. Safe from any goroutine.
func (m *MemoryLog) Replace(index uint64, payload []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if former, ok := m.mu.payloads[index]; ok {
		m.mu.bytes += int64(len(payload) - len(former))
		m.mu.payloads[index] = payload
	}
}

// Bytes returns the size of all payloads that are not released. Safe from any goroutine.
func (m *MemoryLog) Bytes() int64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.mu.bytes
}
