package raftgroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// Storage adapts the broker's log for raft.
type Storage struct{ Log *log.Log }

func (s Storage) Append(group entry.GroupID, entries []replicate.Entry, state *replicate.HardState, done func(error)) {
	a := log.Append{Group: group, Done: done}
	if len(entries) > 0 {
		a.Entries = make([]log.Entry, len(entries))
		for i, e := range entries {
			a.Entries[i] = log.Entry{Term: e.Term, Index: e.Index, Kind: e.Kind, Payload: e.Payload}
		}
	}
	if state != nil {
		a.HardState = &log.HardState{Term: state.Term, Vote: state.Vote, Commit: state.Commit}
	}
	s.Log.Append(a)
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

func (s Storage) Read(group entry.GroupID, lo, hi, maxBytes uint64) ([]replicate.Entry, error) {
	var entries []replicate.Entry
	var size uint64
	err := s.Log.ReadRange(group, lo, hi-1, func(e log.Entry) error {
		size += uint64(len(e.Payload))
		if len(entries) > 0 && size > maxBytes {
			return errEnough
		}
		entries = append(entries, replicate.Entry{
			Term: e.Term, Index: e.Index, Kind: e.Kind, Payload: append([]byte(nil), e.Payload...),
		})
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, err
	}
	return entries, nil
}

func (s Storage) HardState(group entry.GroupID) (replicate.HardState, bool) {
	state, ok := s.Log.HardState(group)
	return replicate.HardState{Term: state.Term, Vote: state.Vote, Commit: state.Commit}, ok
}
