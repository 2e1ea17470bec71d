package link

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// fencedMetadata is the topology for the attempts of one assignment. The lease can't stop the write of a
// paused broker, so the state machine checks the assignment.
type fencedMetadata struct {
	Metadata
	fence topology.Fence
}

// Change returns topology.ErrFenced if the link has another assignment now. The ops then took effect
// before that assignment, or not at all.
func (m fencedMetadata) Change(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	results, err := m.Metadata.Change(ctx, append(topology.AppendFence(nil, m.fence), ops...))
	if err != nil {
		return nil, err
	}
	var holds bool
	m.View(func(s *topology.State) { holds = s.Holds(m.fence) })
	if !holds {
		return nil, topology.ErrFenced
	}
	return results, nil
}

// fenced returns a copy of c whose Metadata writes only while the fence holds.
func (c Config) fenced(fence topology.Fence) *Config {
	c.Metadata = fencedMetadata{c.Metadata, fence}
	return &c
}

// Fence returns the fence of the attempt's assignment, for writes that bypass Config.Metadata.
func (a *Attempt) Fence() topology.Fence { return a.fence }

// CheckFence asks the topology's leader, and returns topology.ErrFenced if the link has another assignment now.
// After a success, no other broker takes the link away for over 10 s: see reassignAfter and inheritedLease.
func (a *Attempt) CheckFence(ctx context.Context) error {
	if err := a.Config.Watcher.CatchUp(ctx); err != nil {
		return err
	}
	var holds bool
	a.Config.Metadata.View(func(s *topology.State) { holds = s.Holds(a.fence) })
	if !holds {
		return topology.ErrFenced
	}
	return nil
}
