package messaging

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// maxSharedBytes and maxSharedCount bound the submissions that all connections together have in
// flight to one group. The bound is high enough to keep disks and links busy, and low enough to
// drain quickly. Without this bound, a thousand clients could each fill their own window (their limit
// of submissions in flight), which would use memory in the group and delay other requests. The bound
// is per group, so a group without a majority blocks only the connections that submit to that group.
const (
	maxSharedBytes = 16 << 20
	maxSharedCount = 1024
)

// sharedWindow counts the submissions that all connections have in flight to one group. A
// connection with nothing in flight may exceed the bound: always with a small submission, and otherwise
// up to twice the bytes. Safe from any goroutine.
type sharedWindow struct {
	maxBytes     int64 // 0 for maxSharedBytes
	bytes, count atomic.Int64

	waiting atomic.Int64 // len(mu.waiters)
	mu      struct {
		sync.Mutex
		waiters []*waiter // first come, first served
	}
}

// waiter is a submission that waits for room in a sharedWindow. The window's mutex guards the waiter.
type waiter struct {
	out    *outbox
	listed bool
}

func (s *sharedWindow) hasRoom() bool {
	return s.count.Load() < maxSharedCount && s.bytes.Load() < cmp.Or(s.maxBytes, maxSharedBytes)
}

// enlist adds a waiter to the list, or returns false if the waiter is already listed. After a
// result of true, the caller must check for room again: if room was freed just before the call,
// nothing will wake the waiter.
func (s *sharedWindow) enlist(w *waiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.listed {
		return false
	}
	w.listed = true
	s.mu.waiters = append(s.mu.waiters, w)
	s.waiting.Store(int64(len(s.mu.waiters)))
	return true
}

// leave removes a waiter that no longer needs to wait, and wakes the next waiter if there is
// room. REQUIRES: no outbox's mutex is held.
func (s *sharedWindow) leave(w *waiter) {
	s.mu.Lock()
	if w.listed {
		i := slices.Index(s.mu.waiters, w)
		s.mu.waiters = slices.Delete(s.mu.waiters, i, i+1)
		s.waiting.Store(int64(len(s.mu.waiters)))
	}
	s.mu.Unlock()
	s.wakeNext()
}

// wakeNext wakes the first waiter if there is room. Call it after every groupWindow.release.
// REQUIRES: no outbox's mutex is held.
func (s *sharedWindow) wakeNext() {
	if s.waiting.Load() == 0 || !s.hasRoom() {
		return
	}
	s.mu.Lock()
	var first *waiter
	if len(s.mu.waiters) > 0 {
		first = s.mu.waiters[0]
		first.listed = false
		s.mu.waiters = slices.Delete(s.mu.waiters, 0, 1)
		s.waiting.Store(int64(len(s.mu.waiters)))
	}
	s.mu.Unlock()
	if first != nil {
		first.out.wake()
	}
}

// sharedWindows holds the sharedWindow of each group. Safe from any goroutine.
type sharedWindows struct {
	mu struct {
		sync.Mutex
		byGroup map[entry.GroupID]*sharedWindow
	}
}

func (s *sharedWindows) of(id entry.GroupID) *sharedWindow {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.byGroup == nil {
		s.mu.byGroup = make(map[entry.GroupID]*sharedWindow)
	}
	if s.mu.byGroup[id] == nil {
		s.mu.byGroup[id] = &sharedWindow{}
	}
	return s.mu.byGroup[id]
}

// groupWindow counts one connection's submissions in flight to one group. Guarded by the
// outbox's mutex.
type groupWindow struct {
	count  int
	shared *sharedWindow // counts the submissions of all connections to the group
}

func (g *groupWindow) fits(size int) bool {
	mayExceed := size <= uncounted || g.shared.bytes.Load() < 2*maxSharedBytes
	return g.shared.hasRoom() || (g.count == 0 && mayExceed)
}

func (g *groupWindow) add(size int) {
	g.count++
	g.shared.count.Add(1)
	g.shared.bytes.Add(int64(size))
}

// release removes a submission. The caller then calls shared.wakeNext, without the
// outbox's mutex.
func (g *groupWindow) release(size int) {
	g.count--
	g.shared.count.Add(-1)
	g.shared.bytes.Add(-int64(size))
}
