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

var errOver = errors.New("this standby is changing its role")

// HasSaved implements queuegroup.Config.KeepsFormerState.
func (s *Site) HasSaved(g entry.GroupID) bool { return slices.Contains(s.record.Load().Saved, g) }

// BeginCatchUp implements snapshot.Standby.
func (s *Site) BeginCatchUp(ctx context.Context, g entry.GroupID) (refilled uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := *s.record.Load()
	if r.Cut.Of(g).Index > 0 {
		if err := s.save(ctx, r, g); err != nil {
			return 0, err
		}
	}
	s.transfers.Add(1)
	s.forgetCuts()
	return s.Log.LastRefilled(g), nil
}

// EndCatchUp implements snapshot.Standby.
func (s *Site) EndCatchUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transfers.Add(-1)
	s.forgetCuts()
}

// save keeps a group's state at the cut, unless an earlier transfer has. REQUIRES: mu held.
func (s *Site) save(ctx context.Context, r Record, g entry.GroupID) error {
	l, k := s.cluster.Replica(g)
	if l == nil || s.mu.isOver {
		return errOver
	}
	var write func(io.Writer) error
	err := base.Await(ctx, s.cluster.NextProgress, func() bool {
		write, _ = raftgroup.Ask(ctx, l, func() func(io.Writer) error { return captureAt(k, r.Cut.Of(g)) })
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

// captureAt returns nil until the group has applied a position. It runs on the group's loop.
func captureAt(k *raftgroup.Checkpointer, at entry.Position) (write func(io.Writer) error) {
	k.Node().CommitTo(at)
	if k.Node().Status().Applied.Index < at.Index {
		return nil
	}
	k.Node().StoreCommit() // The log discards the entries above its commit index when a checkpoint replaces it.
	_, write = k.Capture()
	return write
}
