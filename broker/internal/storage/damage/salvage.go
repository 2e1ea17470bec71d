package damage

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Salvage brings the only replica of a queue group past the entries that its start can't read.
type Salvage struct {
	Log     *log.Log
	Notes   *Notes
	Group   entry.GroupID
	Self    uint64         // this broker's raft id
	State   *queue.Machine // as of the group's checkpoint
	Streams *streamfiles.Copy
	// Removed gets the messages that Run has removed from State.
	Removed []queue.Removed

	tail    *queue.Tail // applies the entries after the first lost one
	effects queue.Effects
	losses  map[string][]apitypes.SetAside // by the file that keeps their bytes
}

// IsNeeded reads the entries above the group's checkpoint, and corrects what it can. It reports whether an entry is
// lost, or may be: a hole can have taken the last entries of any group.
func (s *Salvage) IsNeeded() (bool, error) {
	if len(s.Log.Holes()) > 0 {
		return true, nil
	}
	lost, err := Unreadable(s.Log, s.Group)
	return len(lost) > 0, err
}

// readAround passes each entry in a range of indexes to one of two callbacks.
func readAround(l *log.Log, g entry.GroupID, next, last uint64, good func(log.Entry) error, lost func(index uint64) error) error {
	for next <= last {
		var failure error
		err := l.ReadRange(g, next, last, func(e log.Entry) error {
			next++
			failure = good(e)
			return failure
		})
		if failure != nil {
			return failure
		}
		if errors.Is(err, log.ErrDamaged) {
			err = l.Correct(g, next)
		}
		if errors.Is(err, log.ErrDamaged) || errors.Is(err, log.ErrNotFound) {
			err = lost(next)
			next++
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Run applies all readable entries to State, and writes a checkpoint, which it describes. After a crash it can run again.
func (s *Salvage) Run() (raftgroup.CheckpointInfo, error) {
	s.losses = make(map[string][]apitypes.SetAside)
	_, last, _ := s.Log.Bounds(s.Group)
	if err := readAround(s.Log, s.Group, s.State.Applied()+1, last.Index, s.apply, s.skip); err != nil {
		return raftgroup.CheckpointInfo{}, err
	}
	at, err := extend(s.Log, s.Group, 0)
	if err == nil {
		err = s.finish(at.Index)
	}
	if err != nil {
		return raftgroup.CheckpointInfo{}, err
	}
	head := raftgroup.Head{Members: replicate.Members{Voters: []uint64{s.Self}}}
	err = s.Log.Checkpoint(s.Group, at, raftgroup.WithHead(head, s.State.Checkpoint))
	return raftgroup.CheckpointInfo{At: at, Head: head}, err
}

func (s *Salvage) apply(e log.Entry) error {
	apply := s.State.Apply
	if s.tail != nil {
		apply = s.tail.Apply
	}
	if e.Kind != 0 { // A change of members is not for the state.
		e.Payload = nil
	}
	err := apply(e.Index, e.Payload, &s.effects)
	s.Streams.Apply(s.effects.Streams, e.Index)
	return err
}

// skip passes over a lost entry.
func (s *Salvage) skip(index uint64) error {
	if s.Log.Has(s.Group, index) { // Otherwise it was in a hole, which has its own note.
		kept, err := setAsideLost(s.Log, s.Group, index)
		if err != nil {
			return err
		}
		s.losses[kept] = []apitypes.SetAside{{File: kept}}
	}
	return s.beginTail()
}

// setAsideLost keeps the bytes of an entry that a start could not read, and returns their file.
func setAsideLost(l *log.Log, g entry.GroupID, index uint64) (kept string, err error) {
	if kept, err = l.SetAside(g, index); kept == "" {
		return "", errors.Join(err, fmt.Errorf("entry %d can be read only at times: check the disk", index))
	}
	return kept, nil
}

// beginTail makes the state safe for whatever the lost entries have done. They may have declared queues. They may have
// given out offsets of streams, and a reader that has stored such an offset must miss no later message.
func (s *Salvage) beginTail() error {
	if s.tail != nil {
		return nil
	}
	known, err := readTopology(s.Log)
	if err != nil {
		return err
	}
	for _, q := range known.Registry().All() {
		if q.Group == s.Group && q.Epoch == 0 { // A queue that has moved here comes with an op of its own.
			queue.AddLostStream(s.State, q.ID, queueargs.Defaults{}.Settings(q))
		}
	}
	s.tail = queue.NewTailAfterLoss(s.State)
	s.Streams.Apply(queue.JumpStreams(s.State, s.State.Queues()), s.State.Applied())
	return nil
}

// finish removes the messages whose bodies were in a hole, and brings the state to the given index.
func (s *Salvage) finish(end uint64) error {
	if err := s.beginTail(); err != nil {
		return err
	}
	var ops []byte
	if holes := s.Log.Holes(); len(holes) > 0 {
		// Nothing tells which hole had an entry. So the note goes beside the first hole's bytes.
		kept := filepath.Join(s.Log.DamagedDirectory(), holes[0].Kept)
		for refs := range s.State.References().Changed(queue.Examined{}, math.MaxUint64) {
			if index := refs[0].Index; !s.Log.Has(s.Group, index) {
				s.losses[kept] = append(s.losses[kept], lossesOf(queue.HoldersOf(s.State, queue.Damage{Index: index}), kept)...)
				ops = queue.AppendDiscard(ops, queue.Damage{Index: index})
			}
		}
	}
	for kept, losses := range base.InKeyOrder(s.losses) {
		if err := s.Notes.write(kept, s.Group, losses); err != nil {
			return err
		}
	}
	batch := queue.AppendSubmission(queue.AppendBatch(nil, s.State.Now()), 0, 0, ops)
	if err := s.apply(log.Entry{Index: end - 1, Payload: batch}); err != nil {
		return err
	}
	s.Removed = append(s.Removed, s.effects.Removed...)
	if err := s.apply(log.Entry{Index: end}); err != nil {
		return err
	}
	s.tail.Finish(mqttstate.ProducerPrefix)
	return s.Streams.Sync()
}

// extend commits at least two empty entries in a new term, beyond all that the group may have lost of its end or its
// hard state, and beyond the index "used". It returns the position of the last one.
func extend(l *log.Log, g entry.GroupID, used uint64) (entry.Position, error) {
	_, last, _ := l.Bounds(g)
	hard, _ := l.HardState(g)
	end := entry.Position{Term: max(last.Term, hard.Term) + 1, Index: max(last.Index, hard.Commit, used) + 2}
	var empty []log.Entry
	for index := last.Index + 1; index <= end.Index; index++ {
		empty = append(empty, log.Entry{Term: end.Term, Index: index})
	}
	done := make(chan error, 1)
	l.Append(log.Append{Group: g, Entries: empty, HardState: &log.HardState{Term: end.Term, Commit: end.Index}, Done: func(err error) { done <- err }})
	return end, <-done
}
