package messaging

import (
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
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

// newSharedWindow returns the budget for the submissions that all connections have in flight to one group. A
// connection with nothing in flight may exceed the bound: always with a small submission, and otherwise
// up to twice the bytes.
func newSharedWindow() *budget.Budget {
	return &budget.Budget{Limit: maxSharedBytes, MaxItems: maxSharedCount}
}

// sharedWindows holds the shared window of each group. Safe from any goroutine.
type sharedWindows struct {
	mu struct {
		sync.Mutex
		byGroup map[entry.GroupID]*budget.Budget
	}
}

func (s *sharedWindows) of(id entry.GroupID) *budget.Budget {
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

// groupWindow counts one connection's submissions in flight to one group. Guarded by the
// outbox's mutex.
type groupWindow struct {
	count  int
	shared *budget.Budget // counts the submissions of all connections to the group
}

func (g *groupWindow) fits(size int) bool {
	mayExceed := size <= uncounted || g.shared.Used() < 2*maxSharedBytes
	return g.shared.HasRoom() || (g.count == 0 && mayExceed)
}

func (g *groupWindow) add(size int) {
	g.count++
	g.shared.AddItems(1)
	g.shared.Add(int64(size))
}

// release removes a submission. The caller then calls shared.WakeNext, without the
// outbox's mutex.
func (g *groupWindow) release(size int) {
	g.count--
	g.shared.AddItems(-1)
	g.shared.Add(-int64(size))
}
