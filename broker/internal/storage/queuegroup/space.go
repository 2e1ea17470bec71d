package queuegroup

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// freeSpace ends each round. It gives back what the applied entries have left unused.
func (g *Group) freeSpace() {
	isFreeing := g.state.IsFreeing()
	if isFreeing {
		g.released = append(g.released, g.state.Free()...)
		g.loop.Wake()
	}
	g.releaseBodies()
	if isFreeing {
		return // A snapshot would do all the rest in one step.
	}
	if g.config.Checkpoints != nil {
		g.config.Checkpoints.AfterRound(g.loop)
	}
	g.thinEntries()
}

// thinEntries begins a pass if one is due. A backup and a trace read messages that have left, so it waits for them.
func (g *Group) thinEntries() {
	floor := uint64(math.MaxUint64)
	if g.config.Checkpoints != nil {
		floor = g.config.Checkpoints.Floor()
	}
	t := g.config.Thinner
	if t == nil || !t.IsDue(g.state, floor) || g.holds.isOpen() || g.tracing.examining {
		return
	}
	var level uint64
	g.config.Metadata.View(func(s *topology.State) { level = s.FormatLevel() })
	if level >= topology.ThinLevel {
		t.Begin(g.state, floor)
	}
}

// Weight implements raftgroup.Snapshotter.
func (g *Group) Weight() int64 { return g.state.Weight() }
