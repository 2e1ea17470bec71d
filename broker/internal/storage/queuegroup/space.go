package queuegroup

import (
	"math"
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
	g.reportFreed()
}

const (
	// heapPerWeight converts queue.Machine.Weight to bytes in memory.
	heapPerWeight    = 3
	minReportedBytes = 4 << 20
)

// freedMemory describes the state since the last call of Config.OnFreed.
type freedMemory struct {
	peakWeight    int64
	removedBefore uint64
}

func (g *Group) reportFreed() {
	weight, removed := g.state.Weight(), g.state.RemovedBytes()
	g.freed.peakWeight = max(g.freed.peakWeight, weight)
	bytes := heapPerWeight * uint64(g.freed.peakWeight-weight)
	if g.config.Node == nil { // The bodies were in memory too.
		bytes += removed - g.freed.removedBefore
	}
	isHeld := g.config.Checkpoints != nil && g.config.Checkpoints.HoldsState()
	if bytes >= minReportedBytes && !isHeld && g.config.OnFreed != nil {
		g.freed = freedMemory{weight, removed}
		g.config.OnFreed(bytes)
	}
}

// thinEntries begins a pass if one is due. A backup and a trace read messages that have left, so it waits for them.
func (g *Group) thinEntries() {
	floor := uint64(math.MaxUint64)
	if g.config.Checkpoints != nil {
		floor = g.config.Checkpoints.Floor()
	}
	t := g.config.Thinner
	if t == nil || !t.IsDue(g.state, floor) || g.holds.isOpen() || g.tracing.examining || g.keepsFormerState() {
		return
	}
	if g.MayUseFormats() {
		t.Begin(g.state, floor)
	}
}

// Weight implements raftgroup.Snapshotter.
func (g *Group) Weight() int64 { return g.state.Weight() }

// dropUnusedEntries releases the entries that a restored state doesn't need, once.
func (g *Group) dropUnusedEntries() {
	if !g.retained && !g.keepsFormerState() {
		g.retained = true
		g.Bodies.Retain(func(index uint64) bool { return g.state.Live(index) || g.holds.postpone(index) })
	}
}

func (g *Group) keepsFormerState() bool {
	return g.config.KeepsFormerState != nil && g.config.KeepsFormerState()
}
