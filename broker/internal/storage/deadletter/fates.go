package deadletter

import (
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// fates finds out what becomes of the dead messages that are submitted together. A dead letter counts as
// delivered if at least one queue takes it.
type fates struct {
	// mu guards the other fields once the dead letters are submitted, because their groups answer concurrently.
	mu sync.Mutex
	// groups holds, for each routed dead letter, the number of its groups that have not turned it down.
	groups    []int32
	lost      uint64 // how many elements of groups are 0
	discarded figures.Discarded
}

// discard counts a message that is not submitted to any queue.
func (f *fates) discard(cause figures.Discard) { f.discarded[cause]++ }

// failed takes one group's results. Only the ops whose dead letters no queue of that group took have one.
func (f *fates) failed(letters []int32, results []queue.OpResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range results {
		if r.Op < 0 || r.Op >= len(letters) {
			continue
		}
		if f.groups[letters[r.Op]]--; f.groups[letters[r.Op]] > 0 {
			continue
		}
		f.lost++
		if r.Code == queue.Full {
			f.discard(figures.TargetFull)
		} else {
			f.discard(figures.NoRoute) // The target queue was deleted meanwhile.
		}
	}
}

// total returns the counts. REQUIRES: all groups have answered.
func (f *fates) total() figures.Fates {
	return figures.Fates{DeadLettered: uint64(len(f.groups)) - f.lost, Discarded: f.discarded}
}
