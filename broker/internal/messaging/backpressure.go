package messaging

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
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
// connection with nothing in flight ignores the bound, so the bound may be exceeded by one
// submission per connection. Safe from any goroutine.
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

func (g *groupWindow) fits() bool { return g.count == 0 || g.shared.hasRoom() }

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

// tryReserve reserves the given number of bytes for a submission to a group, if they fit or if
// mustNotWait is true. It reports whether it reserved the bytes. In both cases, it adds the
// caller's local counts (the tally) to the shared counters.
func (o *outbox) tryReserve(to *groupWindow, size int, counted *tally) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	counted.flushLocked()
	if !o.mustNotWait() && !(o.mu.submissions.Fits(size) && to.fits()) {
		return false
	}
	o.mu.submissions.Add(size)
	to.add(size)
	return true
}

// reserveFor reserves the given number of bytes for a submission to a group. It blocks until they fit
// or until mustNotWait is true.
func (o *outbox) reserveFor(to *groupWindow, size int) {
	o.reserve(&o.mu.submissions, size)
	w := &waiter{out: o}
	o.mu.Lock()
	for !to.fits() && !o.mustNotWait() {
		if !to.shared.enlist(w) {
			o.room.Wait()
		}
	}
	to.add(size)
	o.mu.Unlock()
	to.shared.leave(w)
}

// awaitRoom blocks until a shared window has room, mustNotWait is true, or the connection is
// ending. It then calls the function take, which claims the room before the next waiter is woken. A
// timeout of 0 means no timeout. On timeout awaitRoom returns false, and w keeps its place in line.
func (o *outbox) awaitRoom(w *waiter, shared *sharedWindow, timeout time.Duration, take func()) bool {
	o.mu.Lock()
	until := time.Now().Add(timeout)
	if timeout > 0 {
		defer time.AfterFunc(timeout, o.wake).Stop()
	}
	for !shared.hasRoom() && !o.mustNotWait() && !o.mu.ending {
		if timeout > 0 && !time.Now().Before(until) {
			o.mu.Unlock()
			return false
		}
		if !shared.enlist(w) {
			o.room.Wait()
		}
	}
	take()
	o.mu.Unlock()
	shared.leave(w)
	return true
}

// reserve reserves the given number of bytes in one of the connection's windows. It blocks until they
// fit or until mustNotWait is true.
func (o *outbox) reserve(w *gateway.Window, size int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !w.Fits(size) && !o.mustNotWait() {
		o.room.Wait()
	}
	w.Add(size)
}

// release removes the given number of bytes from one of the connection's windows. REQUIRES: mu held.
func (o *outbox) release(w *gateway.Window, size int) {
	w.Remove(size)
	o.room.Broadcast()
}

// mustNotWait reports whether the connection is dead, is being closed by this broker, or has to
// release its client's resources. In these cases, requests that were already read are submitted without
// waiting for room, because a group may lack a majority for a long time. REQUIRES: mu held.
func (o *outbox) mustNotWait() bool {
	return o.mu.dead || o.mu.closing || o.mu.client == clientLeft
}

// awaitReadable waits while reading is paused. Reading pauses while an alarm blocks the client, or
// while the client doesn't read its confirms and returned messages. awaitReadable returns true if
// the client has disconnected meanwhile. The caller must then call o.released, and call
// awaitReadable again.
func (o *outbox) awaitReadable() (left bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.mustNotWait() && o.mustNotRead() && !o.follow.Load() {
		o.room.Wait()
	}
	left = o.mu.client == clientLeft
	o.checkRead.Store(left)
	return left
}

// clientState is the known state of a client whose socket isn't being read.
type clientState uint8

const (
	clientThere    clientState = iota
	clientLeft                 // the client has closed its socket
	clientReleased             // the client has left, and its resources are released
)

// clientHasLeft tells the reader to release the client's resources.
func (o *outbox) clientHasLeft() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.client == clientThere {
		o.mu.client = clientLeft
		o.checkRead.Store(true)
		o.room.Broadcast()
	}
}

// HasLeft reports whether the client has closed its socket, as far as is known. Safe from any goroutine.
func (c *Connection) HasLeft() bool {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	return c.outbox.mu.client != clientThere
}

// released records that the reader has released the client's resources, as requested
// by clientHasLeft. mayWait says whether the reader may block again.
func (o *outbox) released(mayWait bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.client = clientReleased
	o.mu.closing = o.mu.closing || !mayWait
}

// unread returns the size in bytes of the confirms, returned messages and replies that the client has
// not yet received.
func (o *outbox) unread() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.next.uncredited() + o.mu.unwritten
}

// mustNotRead reports whether reading must pause: see awaitReadable. REQUIRES: mu held.
func (o *outbox) mustNotRead() bool {
	return o.mu.blocked != "" && o.mu.publishing && !o.mu.ignoresAlarms ||
		o.mu.next.uncredited()+o.mu.unwritten > maxControlBytes
}
