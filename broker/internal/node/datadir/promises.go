package datadir

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// promisesFile is a file in the data directory. For each group whose replica this broker has dropped, it stores the
// replica's last log position. These positions are called promises, because the broker has acked the entries up to each
// position. If the broker gets a replica of the group again, it uses the same raft id, so other brokers may still rely
// on those acks. Until its new log reaches the promise, the broker therefore doesn't lead the group, and doesn't vote
// for a candidate whose log ends before the promise.
const promisesFile = "given-up.json"

// Promises holds the content of promisesFile. A nil *Promises is empty. The zero value keeps its
// promises only in memory.
type Promises struct {
	data Directory
	mu   struct {
		longlock.Mutex
		reached map[entry.GroupID]entry.Position
	}
}

// OpenPromises reads the promises from a data directory.
func OpenPromises(data Directory) (*Promises, error) {
	p := &Promises{data: data}
	p.mu.reached = make(map[entry.GroupID]entry.Position)
	return p, data.readJSON(promisesFile, &p.mu.reached)
}

// Of returns the last log position of a dropped replica of g, or zero if none was dropped.
func (p *Promises) Of(g entry.GroupID) entry.Position {
	if p == nil {
		return entry.Position{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.reached[g]
}

// Keep persists the position that a group's log has reached, unless a later position is already stored.
func (p *Promises) Keep(g entry.GroupID, reached entry.Position) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if reached.Compare(p.mu.reached[g]) <= 0 {
		return nil
	}
	next := make(map[entry.GroupID]entry.Position) // Change a copy, so that a failed write changes nothing.
	maps.Copy(next, p.mu.reached)
	next[g] = reached
	if p.data.Files != nil {
		if err := p.data.writeJSON(promisesFile, next); err != nil {
			return err
		}
	}
	p.mu.reached = next
	return nil
}

// Void forgets all promises. Call it when no other broker relies on this broker's acks any more.
func (p *Promises) Void() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.reached) == 0 {
		return nil
	}
	p.mu.reached = make(map[entry.GroupID]entry.Position)
	return p.data.write(promisesFile, []byte("{}"))
}
