package damage

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// key names an entry of the log.
type key struct {
	group entry.GroupID
	index uint64
}

// Suspects lists the damaged entries. It exists before the log and the Mender do. The zero value is ready for use by any
// goroutine.
type Suspects struct {
	added base.Signal
	mu    struct {
		sync.Mutex
		open  map[key]bool // these wait for the Mender
		lost  map[key]bool // these are set aside
		found uint64
	}
}

// Add implements log.Options.OnDamage.
func (s *Suspects) Add(g entry.GroupID, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := (key{g, index}); !s.mu.open[k] && !s.mu.lost[k] {
		base.Put(&s.mu.open, k, true)
		s.mu.found++
		s.added.Notify()
	}
}

// Found returns how many damaged entries were found since the start.
func (s *Suspects) Found() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.found
}

func (s *Suspects) waiting() []key {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Keys(s.mu.open), func(a, b key) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.index, b.index))
	})
}

// remove forgets an entry that is mended, or has left the log.
func (s *Suspects) remove(k key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.open, k)
}

func (s *Suspects) markLost(k key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.open, k)
	base.Put(&s.mu.lost, k, true)
}

func (s *Suspects) isLost(k key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.lost[k]
}
