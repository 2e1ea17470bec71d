package standby

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// In a catch-up, a leader transfers a checkpoint that takes one group beyond the standby's cut. That checkpoint
// lacks the messages that were removed after the cut, and a promotion must keep them. So the standby saves the group's
// state in a file before the transfer changes anything.

// errOver refuses work on a broker that is leaving the role of a standby.
var errOver = errors.New("this standby is changing its role")

// HasSaved reports whether a group's state at the cut is saved in a file. The group must then keep the message
// bodies of that state. HasSaved implements queuegroup.Config.KeepsFormerState.
func (s *Site) HasSaved(g entry.GroupID) bool { return slices.Contains(s.record.Load().Saved, g) }

// BeginCatchUp prepares for a transfer to a group, and saves the group's state if the cut includes the group. A
// transfer also copies message bodies into the local log, which is called refilling. BeginCatchUp returns the log
// index up to which interrupted transfers have already done that. It implements snapshot.Standby.
func (s *Site) BeginCatchUp(ctx context.Context, g entry.GroupID) (refilled uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := *s.record.Load()
	if r.Cut.Of(g).Index > 0 {
		if err := s.save(ctx, r, g); err != nil {
			return 0, err
		}
		if err := s.keepEntries(ctx, g, r.Cut.NeedOf(g)); err != nil {
			return 0, err
		}
	}
	// No cut is accepted while a transfer runs. Drop the pending cuts too, because the transfer may take the group
	// beyond them.
	s.transfers.Add(1)
	s.forgetCuts()
	return s.Log.LastRefilled(g), nil
}

// EndCatchUp notes the end of a transfer. It drops the cuts that were requested so far, because they may include
// messages that the transfer has skipped. It implements snapshot.Standby.
func (s *Site) EndCatchUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transfers.Add(-1)
	s.forgetCuts()
}

// save waits until a group has applied the cut. It then writes the group's state to a file, and lists the group in
// the Record that the standby keeps on its disk. It writes nothing if the state was saved before an earlier transfer.
// REQUIRES: mu held.
func (s *Site) save(ctx context.Context, r Record, g entry.GroupID) error {
	loop, checkpointer := s.cluster.Replica(g)
	if loop == nil || s.mu.isOver {
		return errOver
	}
	var write func(io.Writer) error
	err := base.Await(ctx, s.cluster.NextProgress, func() bool {
		write, _ = raftgroup.Ask(ctx, loop, func() func(io.Writer) error { return captureAt(checkpointer, r.Cut.Of(g)) })
		return write != nil
	})
	if err != nil || s.HasSaved(g) {
		return err
	}
	if err := writeFile(s.Data, stateFile(g), write); err != nil {
		return err
	}
	r.Saved = append(slices.Clone(r.Saved), g)
	return s.store(r)
}

// captureAt lets a group apply its log up to a position. It returns nil until the group has done so, and then a
// function that writes the group's state. It runs on the group's loop.
func captureAt(k *raftgroup.Checkpointer, at entry.Position) (write func(io.Writer) error) {
	if !reaches(k, at) {
		return nil
	}
	_, write = k.Capture()
	return write
}

// keepEntries makes a group's entries up to a position outlast a transfer. They hold the bodies of the saved state, and
// the messages that the cut needs. REQUIRES: the group's state is saved, because the group applies those entries.
func (s *Site) keepEntries(ctx context.Context, g entry.GroupID, upto entry.Position) error {
	loop, checkpointer := s.cluster.Replica(g)
	if loop == nil {
		return errOver
	}
	return base.Await(ctx, s.cluster.NextProgress, func() bool {
		isKept, _ := raftgroup.Ask(ctx, loop, func() bool {
			if !reaches(checkpointer, upto) {
				return false
			}
			checkpointer.Node().StoreCommit() // The log discards the entries above its commit index when a checkpoint replaces it.
			return true
		})
		return isKept
	})
}

// reaches lets a group apply its log up to a position, and reports whether it has done so. It runs on the group's loop.
func reaches(k *raftgroup.Checkpointer, at entry.Position) bool {
	k.Node().CommitTo(at)
	return k.Node().Status().Applied.Index >= at.Index
}
