package queuegroup

import (
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/capture"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/thinning"
	"github.com/mirrormq/mirrormq/queue"
)

// The bodies of messages stay in the log entries that brought them. The state "releases" an entry when the entry's
// last message has left its queue. This file then drops the entry (Bodies.Release), which frees its space. But three
// readers may still need a released entry: a backup (a capture), the tracer while it examines discarded messages,
// and a standby that may fall back to an earlier state. So an entry is dropped only when none of them needs it.

// compaction owns the log entries that no message needs any more, and decides when their space is freed.
type compaction struct {
	replica       *replica.Replica
	captures      *capture.Set
	tracer        *tracer
	checkpoints   *raftgroup.Checkpointer // nil for an in-memory group
	thinner       *thinning.Thinner       // may be nil
	onFreed       func(bytes uint64)      // may be nil
	hasSavedState func() bool             // answers keepsFormerState; may be nil

	// released holds the released entries that are not dropped yet. They are normally dropped at the end of the
	// round.
	released []uint64
	// droppedUnused is set once dropUnusedEntries has done its work, after a restart or a new checkpoint.
	droppedUnused bool
	freed         freedMemory
}

// applied notes the entries that have lost their last message.
func (c *compaction) applied(fx *queue.Effects) { c.released = append(c.released, fx.Released...) }

// installed drops the entries that the state of a new checkpoint doesn't need.
func (c *compaction) installed() {
	c.droppedUnused = false
	c.dropUnusedEntries()
}

// freeSpace runs at the end of each round. It frees the memory and the entries of removed messages, and lets the
// checkpointer write a checkpoint if one is due.
func (c *compaction) freeSpace() {
	// After a large removal, the state frees the messages in small steps, one in each round. Wake asks for the next
	// round.
	isFreeing := c.replica.State.IsFreeing()
	if isFreeing {
		c.released = append(c.released, c.replica.State.Free()...)
		c.replica.Loop.Wake()
	}
	c.releaseBodies()
	if isFreeing {
		return // Starting a checkpoint would free all remaining messages at once, and stall the loop.
	}
	if c.checkpoints != nil {
		c.checkpoints.AfterRound(c.replica.Loop)
	}
	c.thinEntries()
	c.reportFreed()
}

const (
	// heapPerWeight converts queue.Machine.Weight, the estimated size of a checkpoint, to bytes in memory.
	heapPerWeight = 3
	// minReportedBytes is the least amount that Config.OnFreed is told about.
	minReportedBytes = 4 << 20
)

// freedMemory describes the state since the last call of Config.OnFreed.
type freedMemory struct {
	peakWeight    int64  // the state's highest Weight since that call
	removedBefore uint64 // the state's RemovedBytes at that call
}

// reportFreed calls Config.OnFreed once the state has shrunk by minReportedBytes, and no checkpoint still holds that memory.
func (c *compaction) reportFreed() {
	weight, removed := c.replica.State.Weight(), c.replica.State.RemovedBytes()
	c.freed.peakWeight = max(c.freed.peakWeight, weight)
	bytes := heapPerWeight * uint64(c.freed.peakWeight-weight)
	if c.replica.InMemory { // The bodies were in memory too.
		bytes += removed - c.freed.removedBefore
	}
	isHeld := c.checkpoints != nil && c.checkpoints.HoldsState()
	if bytes >= minReportedBytes && !isHeld && c.onFreed != nil {
		c.freed = freedMemory{weight, removed}
		c.onFreed(bytes)
	}
}

// thinEntries begins a pass of package thinning if one is due. An entry can't be released while one of its messages
// is still in a queue, so a pass drops the bodies of its other messages. Backups, traces and a standby may still
// read those bodies, so the pass waits for them.
func (c *compaction) thinEntries() {
	// On disk, only the entries up to the newest checkpoint are thinned, because no restart applies those again.
	floor := uint64(math.MaxUint64)
	if c.checkpoints != nil {
		floor = c.checkpoints.Floor()
	}
	t := c.thinner
	if t == nil || !t.IsDue(c.replica.State, floor) || c.captures.AnyOpen() || c.tracer.examining || c.keepsFormerState() {
		return
	}
	// A starting broker may lead a group before it has raised the cluster to a format level that this release writes.
	// Until then, an older broker might be unable to read what a pass writes, so no pass begins.
	if c.replica.MayUseFormats() {
		t.Begin(c.replica.State, floor)
	}
}

// dropUnusedEntries drops the entries that a restored state doesn't need. It does so once after a restart, and once
// after each installed checkpoint.
func (c *compaction) dropUnusedEntries() {
	if !c.droppedUnused && !c.keepsFormerState() {
		c.droppedUnused = true
		// Keep an entry if it has a message in a queue, or if a backup holds it. That backup drops it later.
		c.replica.Bodies.Retain(func(index uint64) bool { return c.replica.State.Live(index) || c.captures.Postpone(index) })
	}
}

// keepsFormerState reports whether this broker is a standby that still needs the bodies of an earlier state. A
// takeover needs all groups at the same cut, and a checkpoint from the leader may move this group past that cut. So
// a standby saves its state before it receives a checkpoint, and keeps that state's bodies.
func (c *compaction) keepsFormerState() bool {
	return c.hasSavedState != nil && c.hasSavedState()
}

// releaseBodies drops the released entries, unless traces, a standby or a backup may still need them.
func (c *compaction) releaseBodies() {
	c.examineWaiting()
	if len(c.released) > 0 && !c.tracer.examining && !c.keepsFormerState() {
		c.replica.Bodies.Release(c.captures.Releasable(c.released))
		c.released = c.released[:0]
	}
}

// examineWaiting starts a run of the tracer if discarded messages wait for it. A run reads their bodies on another
// goroutine, so no entry may be dropped meanwhile. But under a steady flow of traced messages, one run follows
// another, and releaseBodies would never drop an entry. So each run takes along the entries that were released before
// it began, and drops them when it ends. No later run needs them, because their messages had all left their queues
// before this run.
func (c *compaction) examineWaiting() {
	if !c.tracer.mayStart() {
		return
	}
	released := slices.Clone(c.released)
	if c.tracer.startExamining(func() { c.replica.Bodies.Release(c.captures.Releasable(released)) }) {
		c.released = c.released[:0]
	}
}
