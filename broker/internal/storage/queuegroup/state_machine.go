package queuegroup

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file implements raftgroup.StateMachine, which the loop calls, and the methods that write and restore checkpoints.

// AppendBatch begins an entry. It adds the group's own ops to the entry, so that updates of
// high-water marks and reports of unacked messages don't need a separate entry.
func (g *Group) AppendBatch(dst []byte, _ int64) []byte {
	if g.config.Cluster != nil && g.config.Cluster.Alone() {
		g.config.Clock.RecordStep()
	}
	dst = queue.AppendBatch(dst, g.Replica.Time())
	// Streams date their messages by the wall clock, so the entry says how far that is from the group's clock. The
	// session 0 and the sequence number 0 mark ops that come from the group itself.
	if skew := g.streams.skew(); skew != 0 {
		g.streams.skewOp = queue.AppendWallClock(g.streams.skewOp[:0], skew)
		dst = queue.AppendSubmission(dst, 0, 0, g.streams.skewOp)
	}
	// Every replica must agree on whether a full queue refuses a publish. That depends on the number of unacked
	// messages, which only the leader knows, so the leader reports it in the log. A recovering leader doesn't know
	// that number yet.
	if !g.server.Recovering() {
		g.Replica.OwnOps = g.Replica.Dispatcher.AppendUnackedReports(g.Replica.OwnOps)
	}
	// An op Reserve raises a high-water mark, and makes its entry wait for the fsync. If entries are otherwise
	// applied before their fsync ("early"), raise the marks in larger steps, so that fewer entries wait.
	if g.loop.LastWasEarly() {
		g.Replica.Dispatcher.WidenMargins()
	}
	g.Replica.OwnOps = g.Replica.Dispatcher.AppendReserves(g.Replica.OwnOps)
	if len(g.Replica.OwnOps) > 0 {
		dst = queue.AppendSubmission(dst, 0, 0, g.Replica.OwnOps)
	}
	return dst
}

// Proposed clears the group's own ops, because the entry that was just proposed contains them.
func (g *Group) Proposed() { g.Replica.OwnOps = g.Replica.OwnOps[:0] }

// AppendSubmission appends a submission to an entry.
func (g *Group) AppendSubmission(dst []byte, s entry.SessionID, seq uint64, ops []byte) []byte {
	return queue.AppendSubmission(dst, s, seq, ops)
}

// Apply applies a committed entry.
func (g *Group) Apply(term, index uint64, payload []byte) error {
	// The applied bytes decide when a checkpoint is due. An in-memory group has no checkpoints, so it counts them
	// for the Thinner, which frees the bodies of consumed messages.
	if g.config.Checkpoints != nil {
		g.config.Checkpoints.EntryApplied(term, index, len(payload))
	} else if g.config.Thinner != nil {
		g.config.Thinner.Grow(len(payload))
	}
	fx := &g.effects
	// These two fields ask the state for extra lists: new messages for a backup, and discarded messages for traces.
	fx.ListPut = g.Captures.HasFollowers()
	fx.Losses = g.tracer.wantedLosses()
	timeBefore := g.Replica.State.Now()
	if err := g.Replica.State.Apply(index, payload, fx); err != nil {
		return err
	}
	g.setClock(index, timeBefore)
	g.streams.write(fx, index)
	g.Captures.Applied(fx)
	g.tracer.traceLosses(fx)
	g.Bounds.Applied(fx)
	if fx.Enqueued {
		g.config.Counters.Enqueues.Add(1)
	}
	for _, q := range fx.Deleted {
		g.recorder.Forget(q)
		g.Deaths.Forget(q)
	}
	if g.Replica.Dispatcher != nil {
		// Only the leader has a dispatcher. Its method Applied returns the consumers of deleted queues.
		for _, c := range g.Replica.Dispatcher.Applied(fx) {
			g.attachments.cancel(c, slices.Contains(fx.Vacated, c.Queue))
		}
		g.expiry.applied(fx)
		g.autoDelete.applied(fx)
		g.recorder.Applied(fx)
		// fx.Unannotated lists the queues that have dropped a message's annotations, because of a size limit.
		g.memory.warnOfUnannotated(fx.Unannotated)
		g.streams.applied(fx)
		g.measurer.Applied(fx)
		g.Load.Applied(payload, fx)
		g.forecaster.applied(fx.Results)
		g.Moves.applied(fx)
	}
	for i := range fx.Results {
		r := &fx.Results[i]
		forgetFullQueues(r.Ops, g.Replica.Topology)
		g.loop.Complete(r.Session, r.Seq, index, raftgroup.Outcome{Ops: r.Ops, Index: index})
		// A mirror may confirm its own broker's publishes, without waiting for the leader's result.
		if g.Replica.Dispatcher == nil && g.config.Gateway != nil {
			g.config.Gateway.AppliedAtMirror(term, g.config.Node.VoterCount(), r, index)
		}
	}
	g.compaction.applied(fx)
	g.applied.set(index)
	return nil
}

// Lead starts serving consumers. Nothing is delivered until the gateways of the living brokers have
// reported their unacked messages.
func (g *Group) Lead(term uint64) {
	g.Replica.Dispatcher = queue.NewDispatcher(g.Replica.State)
	g.sessions.lead()
	g.requeues.lead()
	g.streams.lead()
	g.measurer.Lead()
	// After a takeover, the lost site may have delivered any message up to the index Inherited. So the dispatcher marks
	// those messages as redelivered.
	g.Replica.Dispatcher.Inherit(g.config.Inherited)
	g.memory.lead()
	// A sweep is an op that drops expired deduplication keys. That op needs a format level that a starting broker
	// may not have raised yet, so sweeps wait until it has.
	g.Replica.Dispatcher.SweepIf(g.Replica.MayUseFormats)
	g.compaction.releaseBodies()
	g.startTimers()
	g.absence.beginGrace()
	g.recorder.Lead()
	g.Deaths.Lead()
	g.config.Metadata.TakeLead(g)
	g.server.Lead()
	g.config.AnnounceLead(term)
}

// startTimers starts the timers for x-expires and for auto-delete. One pass over the queues serves both. It selects the
// queues with x-expires (UnusedFor), and the auto-delete queues that have had a consumer (HadConsumer).
func (g *Group) startTimers() {
	g.ttl.start(g.loop.Now)
	g.autoDelete.unconsumed.start(g.loop.Now)
	for _, q := range g.Replica.State.QueuesWith(func(s *queue.Settings) bool { return s.UnusedFor != 0 || s.HadConsumer }) {
		g.expiry.watchQueue(q)
		g.autoDelete.watchQueue(q)
	}
}

// Follow drops the leader-only state.
func (g *Group) Follow() {
	g.server.Follow()
	g.Operator.deposed.Notify()
	// Only a leader reports discarded messages to traces, so tell the traces that they may miss the last ones.
	g.config.Tap.LostLead()
	g.Deaths.CancelJobs()
	g.Replica.Dispatcher, g.Replica.OwnOps = nil, g.Replica.OwnOps[:0]
	g.sessions.follow()
	g.recorder.Follow()
	g.ttl.stop()
	g.autoDelete.unconsumed.stop()
	g.memory.follow()
	g.measurer.Follow()
	g.Moves.opening = nil
	g.consumers.clear()
	g.rejections.Follow()
	g.closings.follow()
	g.demand.follow()
	g.forecaster.follow()
	g.sequences.follow()
	g.deliveries.follow()
}

// AfterRound runs after all committed entries are applied. A leader then dispatches messages,
// removes dead messages and deletes unused queues.
func (g *Group) AfterRound() {
	g.Delays.afterRound()
	if g.Replica.Dispatcher != nil {
		g.closings.finishClosing()
		g.Replica.Dispatcher.AdvanceClock(g.Replica.Time())
		g.rejections.RepeatLate()
		if !g.server.Recovering() {
			g.deliveries.dispatch()
			g.memory.afterDispatch()
			g.Deaths.RemoveDead()
			g.Delays.proposeDue()
			g.streams.proposeTrim()
			g.expiry.deleteUnused()
			g.autoDelete.deleteUnconsumed()
			g.absence.endOrphans()
			g.demand.answerCalls()
			g.turns.passTurns()
			if g.Replica.Dispatcher.NeedsReserve() {
				g.Replica.OwnOps = g.Replica.Dispatcher.AppendReserves(g.Replica.OwnOps)
			}
		}
		g.deliveries.sendDeliveries()
		g.deliveries.finishDispatch()
		g.Deaths.StartJobs()
		if len(g.Replica.OwnOps) > 0 {
			g.Replica.ProposeOwn()
		}
		g.server.AfterRound()
	}
	g.compaction.dropUnusedEntries()
	g.compaction.freeSpace()
	if g.config.Node != nil {
		g.config.Node.ForgetUnneeded(g.Replica.State.Live)
	}
}

// NextDue returns the group's earliest deadline, such as the end of a message's delay, or the expiry of a message or
// a queue. Only a leader has such deadlines. The result "idle" is false if the group has work for the next round
// anyway.
func (g *Group) NextDue() (due time.Time, idle bool) {
	if g.Replica.Dispatcher == nil {
		return time.Time{}, true
	}
	if !g.server.Idle() || len(g.Replica.OwnOps) > 0 || g.Deaths.HasDue() || !g.Replica.Clock.Runs() {
		return time.Time{}, false
	}
	// note keeps the earliest deadline. noteGroupTime first converts one from the group's clock to the loop's.
	note := func(at time.Time, exists bool) {
		if exists && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	noteGroupTime := func(at int64, exists bool) {
		if exists {
			now := g.Replica.Time()
			note(g.loop.Now().Add(time.Duration(max(at, now)-now)), true)
		}
	}
	noteGroupTime(g.Replica.Dispatcher.NextExpiry())
	noteGroupTime(g.Replica.Dispatcher.NextDue())
	noteGroupTime(g.streams.nextTrim())
	noteGroupTime(g.turns.nextPass())
	note(g.ttl.nextCheck())
	note(g.autoDelete.unconsumed.nextCheck())
	note(g.absence.nextCheck())
	return due, true
}

// LoopEnded is called when the loop ends. It does not notify consumers; they find out when their
// connections end.
func (g *Group) LoopEnded(err error) {
	g.applied.end()
	g.Operator.deposed.Notify()
	if g.config.Streams != nil {
		g.config.Streams.Close()
	}
	g.Deaths.CancelJobs()
	g.loop.Logger().Debug("group ended", slog.Uint64("group", uint64(g.config.ID)), slog.Any("err", err))
}

// Snapshot returns a function that writes the current state. The function may run on another
// goroutine while the state keeps changing.
func (g *Group) Snapshot() func(io.Writer) error {
	return g.streams.afterStreamsSynced(g.Replica.State.Snapshot().Checkpoint)
}

// Restore reads a checkpoint that the leader has sent, and fetches the segments of its streams. It returns a
// function that replaces the state with the checkpoint; call that function on the loop's goroutine.
func (g *Group) Restore(at entry.Position, r io.Reader) (adopt func(), err error) {
	state, err := queue.Restore(r)
	if err == nil && state.Applied() != at.Index {
		err = fmt.Errorf("%w: its state has a different applied index, %d", queue.ErrMalformed, state.Applied())
	}
	if err == nil && g.config.Streams != nil {
		err = g.config.Streams.CatchUp(state.Streams().Segments(), at.Index)
	}
	if err != nil {
		return nil, fmt.Errorf("checkpoint of group %d at %v: %w", g.config.ID, at, err)
	}
	return func() {
		g.Captures.DropFollowers()
		g.Replica.State = state
		if g.config.Streams != nil {
			g.config.Streams.Reset(state.Streams().Segments(), at.Index)
		}
	}, nil
}

// Installed is called when the log has stored the checkpoint from Restore. Only then do the checkpoint's entries
// count as applied. Until then, the log may still hold an old, uncommitted entry at an index that the checkpoint
// covers. If that index counted as applied, a reader would take a message's body from the wrong entry.
func (g *Group) Installed() {
	g.compaction.installed()
	g.applied.set(g.Replica.State.Applied())
}

// setClock sets a mirror's copy of the group's clock to the time in the entry that was just applied. An old entry would
// set the clock too far back, so setClock uses only the leader's latest entry. It skips an entry that hasn't advanced
// the time: raft's own entries carry none, and a leader that has just started may not know it yet.
func (g *Group) setClock(index uint64, timeBefore int64) {
	now := g.Replica.State.Now()
	if now == timeBefore || g.Replica.Dispatcher != nil || g.config.Cluster == nil {
		return
	}
	if last := g.config.Cluster.LeaderPosition(g.ID()); last.Index > 0 && index >= last.Index {
		g.Replica.Clock.Follow(last.Term, now)
	}
}

// Weight returns the estimated size of a checkpoint. It implements raftgroup.Snapshotter.
func (g *Group) Weight() int64 { return g.Replica.State.Weight() }

// forgetFullQueues clears queue.OpResult.Queue while a broker may be unable to read it.
func forgetFullQueues(results []queue.OpResult, known replica.Topology) {
	for i := range results {
		if results[i].Queue != 0 && known.FormatLevel() < topology.FullQueueLevel {
			results[i].Queue = 0
		}
	}
}
