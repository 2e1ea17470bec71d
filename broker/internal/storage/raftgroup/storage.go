package raftgroup

import (
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// Storage adapts the broker's log for raft.
type Storage struct{ Log *log.Log }

func (s Storage) Append(group entry.GroupID, entries []entry.Entry, state *entry.HardState, done func(error)) {
	s.Log.Append(log.Append{Group: group, Entries: entries, HardState: state, Done: done})
}

// AppendEarly implements replicate.EarlyLog.
func (s Storage) AppendEarly(group entry.GroupID, entries []entry.Entry, state *entry.HardState, done func(error)) {
	s.Log.Append(log.Append{Group: group, Entries: entries, HardState: state, Done: done, Early: true})
}

func (s Storage) Bounds(group entry.GroupID) (floor, last entry.Position) {
	if _, last, ok := s.Log.Bounds(group); ok {
		return s.Log.Floor(group), last
	}
	return entry.Position{}, entry.Position{}
}

func (s Storage) Term(group entry.GroupID, index uint64) (uint64, error) {
	return s.Log.Term(group, index)
}

// errEnough stops a range read that has reached maxBytes.
var errEnough = errors.New("enough")

func (s Storage) Read(group entry.GroupID, lo, hi, maxBytes uint64) ([]entry.Entry, error) {
	var entries []entry.Entry
	var size uint64
	err := s.Log.ReadRange(group, lo, hi-1, func(e entry.Entry) error {
		if entry.IsThin(e.Payload) {
			return s.refuseThin(group, e.Index)
		}
		size += uint64(len(e.Payload))
		if len(entries) > 0 && size > maxBytes {
			return errEnough
		}
		e.Payload = append([]byte(nil), e.Payload...)
		entries = append(entries, e)
		return nil
	})
	endsAtDamage := len(entries) > 0 && errors.Is(err, log.ErrDamaged) // The next read reports it.
	if err != nil && !errors.Is(err, errEnough) && !endsAtDamage {
		return nil, err
	}
	return entries, nil
}

func (s Storage) HardState(group entry.GroupID) (entry.HardState, bool) {
	return s.Log.HardState(group)
}

// refuseThin returns the error for a thin entry, which nobody may apply or replicate. Only entries up to a checkpoint
// are thinned. So above the floor, such an entry proves that a checkpoint is lost, although no entry is missing.
func (s Storage) refuseThin(group entry.GroupID, index uint64) error {
	if index <= s.Log.Floor(group).Index {
		return log.ErrNotFound
	}
	return fmt.Errorf("%w: the checkpoint of group %d is damaged or missing, and entry %d is compacted", log.ErrDamaged, group, index)
}
