package outbox

import (
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// maxSharedBytes and maxSharedCount bound the submissions that all connections together have in
// flight to one group. The bound is high enough to keep disks and the network busy, and low enough to drain quickly.
// Without this bound, a thousand clients could each fill their own window (their limit of submissions in flight),
// which would use memory in the group and delay other requests. The bound is per group, so a group without a
// majority blocks only the connections that submit to that group.
const (
	maxSharedBytes = 16 << 20
	maxSharedCount = 1024
)

// newSharedWindow returns the budget for the submissions that all connections have in flight to one group. A
// connection with nothing in flight may exceed the bound: always with a small submission, and with a larger one
// while less than twice maxSharedBytes are in flight.
func newSharedWindow() *budget.Budget {
	return &budget.Budget{Limit: maxSharedBytes, MaxItems: maxSharedCount}
}

// SharedWindows holds the shared window of each group. Safe from any goroutine.
type SharedWindows struct {
	mu struct {
		sync.Mutex
		byGroup map[entry.GroupID]*budget.Budget
	}
}

// Of returns a group's shared window, which it creates if necessary.
func (s *SharedWindows) Of(id entry.GroupID) *budget.Budget {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.byGroup == nil {
		s.mu.byGroup = make(map[entry.GroupID]*budget.Budget)
	}
	if s.mu.byGroup[id] == nil {
		s.mu.byGroup[id] = newSharedWindow()
	}
	return s.mu.byGroup[id]
}

// GroupWindow counts one connection's submissions in flight to one group. Guarded by the
// outbox's lock.
type GroupWindow struct {
	count  int
	Shared *budget.Budget // counts the submissions of all connections to the group
}

func (g *GroupWindow) fits(size int) bool {
	mayExceed := size <= budget.Uncounted || g.Shared.Used() < 2*maxSharedBytes
	return g.Shared.HasRoom() || (g.count == 0 && mayExceed)
}

func (g *GroupWindow) add(size int) {
	g.count++
	g.Shared.AddItems(1)
	g.Shared.Add(int64(size))
}

// Release removes a submission. The caller then calls Shared.WakeNext, without the
// outbox's lock.
func (g *GroupWindow) Release(size int) {
	g.count--
	g.Shared.AddItems(-1)
	g.Shared.Add(-int64(size))
}
