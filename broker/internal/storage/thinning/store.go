package thinning

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// Store holds a group's entries. Its methods are safe from any goroutine.
type Store interface {
	// Size returns the bytes of an entry's payload, or 0 if it is gone or must stay whole.
	Size(index uint64) int
	// Shrink takes a list of messages for each of some entries, and drops the rest of those entries.
	Shrink(entries [][]entry.Ref) error
}

// InLog is the Store of a durable group.
type InLog struct {
	Log            *log.Log
	Group          entry.GroupID
	IsShortOfSpace func() bool
}

// Size implements Store.
func (s InLog) Size(index uint64) int { return s.Log.ShrinkableSize(s.Group, index) }

// Shrink implements Store.
func (s InLog) Shrink(entries [][]entry.Ref) error {
	indexes := make([]uint64, len(entries))
	for i, refs := range entries {
		indexes[i] = refs[0].Index
	}
	return s.Log.Shrink(s.Group, indexes, s.IsShortOfSpace(), func(i int, payload []byte) ([]byte, error) {
		return queue.ThinPayload(payload, entries[i])
	})
}

// InMemory is the Store of a group in memory.
type InMemory struct{ Log *raftgroup.MemoryLog }

// Size implements Store.
func (s InMemory) Size(index uint64) int {
	payload, _ := s.Log.Payload(index)
	return len(payload)
}

// Shrink implements Store.
func (s InMemory) Shrink(entries [][]entry.Ref) error {
	for _, refs := range entries {
		payload, ok := s.Log.Payload(refs[0].Index)
		if !ok {
			continue
		}
		thin, err := queue.ThinPayload(payload, refs)
		if err != nil {
			return err
		}
		s.Log.Replace(refs[0].Index, thin)
	}
	return nil
}
