package damage

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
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
	// Now is clustertime.Group.Now. It may be nil.
	Now func(last int64) int64
	// Removed gets the lost messages that Run has counted.
	Removed []queue.Removed

	tail    *queue.Tail // applies the entries after the first lost one
	effects queue.Effects
	tally   queue.Tally
	damaged map[uint64]string // the entries of which it has applied the remains, with the files that keep their bytes
	dated   uint64            // the index at which timeAfter has stopped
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
	_, last, _ := s.Log.Bounds(s.Group)
	if err := readAround(s.Log, s.Group, s.State.Applied()+1, last.Index, s.applySound, s.applyRemains); err != nil {
		return raftgroup.CheckpointInfo{}, err
	}
	if err := s.nameLosses(); err != nil {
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
	if err = s.Log.Checkpoint(s.Group, at, raftgroup.WithHead(head, s.State.Checkpoint)); err == nil {
		err = s.keepSound()
	}
	return raftgroup.CheckpointInfo{At: at, Head: head}, err
}

// keepSound makes the messages of the damaged entries readable. It must follow the checkpoint, because a replay can't use
// thin entries. After a crash in between, the Mender does the same.
func (s *Salvage) keepSound() error {
	references := s.State.References()
	for index := range base.InKeyOrder(s.damaged) {
		sound := references.Of(index)
		if len(sound) == 0 {
			continue
		}
		remains, err := s.Log.Remains(s.Group, index)
		if err != nil {
			return err
		}
		copies := log.Copies{remains}
		if slices.ContainsFunc(sound, copies.Lacks) {
			continue // The damage has grown, and the Mender must remove more messages.
		}
		if err := keepOnly(s.Log, s.Group, copies, sound); err != nil {
			return err
		}
	}
	return nil
}

func (s *Salvage) applySound(e log.Entry) error {
	if e.Kind == 0 {
		s.tally.AddSound(e.Payload, s.Log.PositionOf(s.Group, e.Index))
	}
	return s.apply(e)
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

// applyRemains applies the sound ops of a damaged entry.
func (s *Salvage) applyRemains(index uint64) error {
	if err := s.beginTail(); err != nil || !s.Log.Has(s.Group, index) { // A hole has its own note.
		return err
	}
	kept, err := setAsideLost(s.Log, s.Group, index)
	if err != nil {
		return err
	}
	remains, err := s.Log.Remains(s.Group, index)
	if err != nil {
		return err
	}
	batch := queue.DamagedBatch{Remains: remains, Index: index, Payload: remains.Payload, Position: s.Log.PositionOf(s.Group, index)}
	if err := s.tail.ApplyRemains(batch, &s.tally, func() int64 { return s.timeAfter(index) }, &s.effects); err != nil {
		return err
	}
	s.Streams.Apply(s.effects.Streams, index)
	base.Put(&s.damaged, index, kept)
	return nil
}

// nameLosses writes a note for each damaged entry that may have lost messages.
func (s *Salvage) nameLosses() error {
	if len(s.damaged) > 0 {
		s.Notes.logger.Warn("the broker goes on behind damaged entries, whose acks are lost: check the disk", "group", s.Group, "entries", len(s.damaged))
	}
	for _, hit := range s.tally.Hits(s.State) {
		for _, h := range hit.Holders {
			s.Removed = append(s.Removed, queue.Removed{Queue: h.Queue, Why: figures.Damaged, N: h.Count})
		}
		remains, err := s.Log.Remains(s.Group, hit.Index)
		if err != nil {
			return err
		}
		kept := s.damaged[hit.Index]
		if err := s.Notes.write(kept, s.Group, lossesOfHit(hit, kept), rowsOf(hit.Holders, remains.Find)...); err != nil {
			return err
		}
	}
	return nil
}

// lossesOfHit is like lossesOf, and adds the messages that can't be counted.
func lossesOfHit(hit queue.Hit, kept string) []apitypes.SetAside {
	losses := lossesOf(hit.Holders, kept)
	for i := range losses {
		losses[i].AtLeast = hit.HasUnknown
	}
	if hit.HasUnknown {
		losses = append(losses, apitypes.SetAside{File: kept})
	}
	return losses
}

// timeAfter returns a time for an entry that has lost its own. An earlier one could make its messages expire at once.
func (s *Salvage) timeAfter(index uint64) int64 {
	_, last, _ := s.Log.Bounds(s.Group)
	for s.dated = max(s.dated, index+1); s.dated <= last.Index; s.dated++ {
		var batch queue.Batch
		if e, err := s.Log.ReadEntry(s.Group, s.dated, nil); err == nil && batch.Open(e.Payload) == nil && batch.Now > 0 {
			return batch.Now
		}
	}
	if s.Now == nil {
		return s.State.Now()
	}
	return s.Now(s.State.Now())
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
	ops, err := s.discardsForHoles()
	if err != nil {
		return err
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

// discardsForHoles names the messages whose bodies were in a hole, and returns the ops that remove them.
func (s *Salvage) discardsForHoles() (ops []byte, err error) {
	holes := s.Log.Holes()
	if len(holes) == 0 {
		return nil, nil
	}
	var holders []queue.Holder
	for refs := range s.State.References().Changed(queue.Examined{}, math.MaxUint64) {
		if lost := (queue.Damage{Index: refs[0].Index}); !s.Log.Has(s.Group, lost.Index) {
			holders = append(holders, queue.HoldersOf(s.State, lost)...)
			ops = queue.AppendDiscard(ops, lost)
		}
	}
	if len(holders) == 0 {
		return ops, nil
	}
	// Nothing tells which hole had an entry. So the note goes beside the first hole's bytes.
	kept := filepath.Join(s.Log.DamagedDirectory(), holes[0].Kept)
	unknown := func(entry.Ref) (int, []byte) { return 0, nil }
	return ops, s.Notes.write(kept, s.Group, lossesOf(holders, kept), rowsOf(holders, unknown)...)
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
