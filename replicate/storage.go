package replicate

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// storage is raft's view of a group's log; it implements raft.Storage. It answers from memory (the
// entries' terms and the Ring), and reads the log only for entries that have left the Ring. The view
// includes entries that were handed to the log and are not durable yet. That is safe: raft takes
// such entries from its own unstable log, and asks the storage only for entries whose write has
// completed.
//
// The "floor" is the index up to which the log has dropped its entries.
type storage struct {
	group   entry.GroupID
	log     Log
	ring    *Ring
	terms   terms
	sizes   sizes
	state   HardState
	members Members
	pacer   pacer // limits the rate of reads for mirrors that are far behind
}

// append records an entry that is being handed to the log. It replaces any entries from that index on.
func (s *storage) append(e *raftpb.Entry) {
	s.ring.put(e)
	s.sizes.append(e.GetIndex(), len(e.GetData()))
	s.terms.append(entry.Position{Term: e.GetTerm(), Index: e.GetIndex()})
}

// replace records that a checkpoint takes the place of all entries.
func (s *storage) replace(at entry.Position, members Members) {
	s.terms = terms{runs: []entry.Position{at}, last: at.Index}
	s.members = members
	s.ring.clear()
	s.sizes = sizes{}
}

// unreadable wraps an error from the log. raft panics with it, and Node.recoverRaft catches it.
type unreadable struct{ error }

func (u unreadable) Unwrap() error { return u.error }

// InitialState implements raft.Storage.
func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	state := s.state
	return &raftpb.HardState{Term: &state.Term, Vote: &state.Vote, Commit: &state.Commit}, s.members.state(), nil
}

// FirstIndex implements raft.Storage.
func (s *storage) FirstIndex() (uint64, error) { return s.terms.floor().Index + 1, nil }

// LastIndex implements raft.Storage.
func (s *storage) LastIndex() (uint64, error) { return s.terms.last, nil }

// Term implements raft.Storage.
func (s *storage) Term(index uint64) (uint64, error) {
	switch {
	case index < s.terms.floor().Index:
		return 0, raft.ErrCompacted
	case index > s.terms.last:
		return 0, raft.ErrUnavailable
	}
	return s.terms.at(index), nil
}

// Entries implements raft.Storage. Entries from the Ring are shared, not copied. The result may have
// fewer entries than fit into maxSize; raft then asks again for the rest.
func (s *storage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= s.terms.floor().Index {
		return nil, raft.ErrCompacted
	}
	if hi > s.terms.last+1 {
		return nil, raft.ErrUnavailable
	}
	if upto := s.pacer.upTo(lo); upto > 0 {
		return s.pacer.entries(lo, min(hi, upto+1), maxSize)
	}
	if entries, _ := take(s.ring.entry, lo, hi, maxSize); len(entries) > 0 {
		return entries, nil
	}
	// Read from the log, but only up to the Ring's first entry, if the Ring has later entries.
	if s.ring.first < s.ring.next && lo < s.ring.first {
		hi = min(hi, s.ring.first)
	}
	read, err := s.log.Read(s.group, lo, hi, maxSize)
	entries, err := s.toRaft(lo, read, err)
	if err != nil && err != raft.ErrCompacted {
		return nil, unreadable{err}
	}
	return entries, err
}

// take collects consecutive entries from lo on, up to but not including hi: as many as
// fit into maxSize, and at least one if an entry exists at lo.
func take(entry func(uint64) *raftpb.Entry, lo, hi, maxSize uint64) (entries []*raftpb.Entry, size uint64) {
	for index := lo; index < hi; index++ {
		e := entry(index)
		if e == nil {
			break
		}
		size += uint64(entrySize(e))
		if size > maxSize && len(entries) > 0 {
			return entries, size - uint64(entrySize(e))
		}
		entries = append(entries, e)
	}
	return entries, size
}

// toRaft converts entries that the log returned from index lo on, after checking that they are the expected ones.
// The argument err is the error of that read. A read may fail because a checkpoint has raised the log's floor
// meanwhile. toRaft then adopts the new floor.
func (s *storage) toRaft(lo uint64, read []Entry, err error) ([]*raftpb.Entry, error) {
	if err != nil {
		if floor, _ := s.log.Bounds(s.group); floor.Index > s.terms.floor().Index {
			s.terms.raise(floor)
		}
	}
	switch {
	case lo <= s.terms.floor().Index:
		return nil, raft.ErrCompacted
	case err != nil:
		return nil, fmt.Errorf("read entries from %d on: %w", lo, err)
	case len(read) == 0:
		return nil, fmt.Errorf("the log returned no entry at index %d", lo)
	}
	entries := make([]*raftpb.Entry, 0, len(read))
	for _, e := range read {
		want := lo + uint64(len(entries))
		if e.Index != want || e.Term != s.terms.at(e.Index) {
			return nil, fmt.Errorf("the log returned entry %d/%d instead of %d/%d", e.Term, e.Index, s.terms.at(want), want)
		}
		entries = append(entries, fromLog(e))
	}
	return entries, nil
}

// Snapshot implements raft.Storage. It never has a snapshot to return: install.go explains
// how a mirror gets one.
func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

// fromLog converts an entry in one allocation.
func fromLog(e Entry) *raftpb.Entry {
	box := &entryBox{term: e.Term, index: e.Index, kind: raftpb.EntryType(e.Kind)}
	return box.entry(e.Payload)
}

func toLog(e *raftpb.Entry) Entry {
	return Entry{Term: e.GetTerm(), Index: e.GetIndex(), Kind: uint8(e.GetType()), Payload: e.GetData()}
}
