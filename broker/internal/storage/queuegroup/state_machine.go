package queuegroup

import (
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file implements raftgroup.StateMachine, which the loop calls.

// AppendBatch begins an entry. It adds the group's own ops to the entry, so that updates of
// high-water marks and reports of unacked messages don't need a separate entry.
func (g *Group) AppendBatch(dst []byte, _ int64) []byte {
	dst = queue.AppendBatch(dst, g.time())
	if skew := g.skew(); skew != 0 {
		dst = queue.AppendSubmission(dst, 0, 0, queue.AppendWallClock(nil, skew))
	}
	if !g.server.Recovering() {
		g.ownOps = g.dispatcher.AppendUnackedReports(g.ownOps)
	}
	if g.loop.LastWasEarly() {
		g.dispatcher.WidenMargins()
	}
	if g.ownOps = g.dispatcher.AppendReserves(g.ownOps); len(g.ownOps) > 0 {
		dst = queue.AppendSubmission(dst, 0, 0, g.ownOps)
	}
	return dst
}

// Proposed clears the group's own ops, because the entry that was just proposed contains them.
func (g *Group) Proposed() { g.ownOps = g.ownOps[:0] }

// AppendSubmission appends a submission to an entry.
func (g *Group) AppendSubmission(dst []byte, s entry.SessionID, seq uint64, ops []byte) []byte {
	return queue.AppendSubmission(dst, s, seq, ops)
}

// proposeOwn proposes the group's own ops now, ahead of other pending submissions.
func (g *Group) proposeOwn() {
	ops := append(raftgroup.TakeOps(), g.ownOps...)
	g.ownOps = g.ownOps[:0]
	g.loop.SubmitInternal(&raftgroup.Submission{Ops: ops})
}

// Apply applies a committed entry.
func (g *Group) Apply(term, index uint64, payload []byte) error {
	if g.config.Checkpoints != nil {
		g.config.Checkpoints.EntryApplied(term, index, len(payload))
	} else if g.config.Thinner != nil {
		g.config.Thinner.Grow(len(payload))
	}
	fx := &g.effects
	fx.ListPut = len(g.followers) > 0
	fx.Losses = g.wantedLosses()
	if err := g.state.Apply(index, payload, fx); err != nil {
		return err
	}
	g.setClock(index, payload)
	g.applyToStreams(fx, index)
	g.followEntry(fx)
	g.traceLosses(fx)
	g.checkBounds(fx)
	if fx.Enqueued {
		g.config.Counters.Enqueues.Add(1)
	}
	for _, q := range fx.Deleted {
		delete(g.traffic, q)
		g.forgetDeadLettering(q)
		delete(g.inherited, q)
	}
	if g.dispatcher != nil {
		for _, c := range g.dispatcher.Applied(fx) {
			g.cancel(c)
		}
		g.changes.applied(fx)
		g.updateTTL(fx)
		g.countAdopted(fx)
		g.countRemoved(fx)
		g.countDuplicates(fx)
		g.countRetries(fx)
		g.warnOfUnannotated(fx.Unannotated)
		g.noteNewStreams(fx.Created)
		g.warnOfStaleOffsets(fx.StaleOffsets)
		g.warnOfForgottenOffsets(fx.ForgottenOffsets)
		g.forecast.applied(fx.Results)
		g.arrived(fx)
	}
	for i := range fx.Results {
		r := &fx.Results[i]
		g.loop.Complete(r.Session, r.Seq, index, raftgroup.Outcome{Ops: r.Ops, Index: index})
		if g.dispatcher == nil && g.config.Gateway != nil {
			g.config.Gateway.AppliedAtMirror(term, g.config.Node.VoterCount(), r, index)
		}
	}
	g.released = append(g.released, fx.Released...)
	g.applied.set(index)
	return nil
}

// Lead starts serving consumers. Nothing is delivered until the gateways of the living brokers have
// reported their unacked messages.
func (g *Group) Lead(term uint64) {
	g.dispatcher, g.sessions, g.requeues = queue.NewDispatcher(g.state), newSessionLog(g.state.Recipients()), make(requeues)
	g.hasStreams = len(g.state.Streams()) > 0
	g.dispatcher.Inherit(g.config.Inherited)
	g.limitPending()
	g.dispatcher.SweepIf(g.MayUseFormats)
	g.releaseBodies()
	g.startTTL()
	g.beginAbsenceGrace()
	g.startCounting()
	g.inheritDeadLettering()
	g.config.Metadata.TakeLead(g)
	g.server.Lead()
	g.config.AnnounceLead(term)
}

// Follow drops the leader-only state.
func (g *Group) Follow() {
	g.server.Follow()
	g.deposed.Notify()
	g.config.Tap.LostLead()
	g.cancelDeadLettering()
	g.dispatcher, g.sessions, g.inherited, g.ttl = nil, nil, nil, queueTTL{}
	g.unconsumed, g.changes = queueTTL{}, changes{}
	g.pendingBytes.Store(0)
	g.consumers.clear()
	clear(g.onArrival)
	g.lateRejections = nil
	clear(g.departing)
	g.closing, g.demandCalls, g.forecast, g.afterDispatch = nil, nil, nil, nil
	clear(g.receivers)
	g.receivers, g.ownOps = g.receivers[:0], g.ownOps[:0]
}

// AfterRound runs after all committed entries are applied. A leader then dispatches messages,
// removes dead messages and deletes unused queues.
func (g *Group) AfterRound() {
	if g.state.UsesDelays() {
		g.delays.Store(true)
		g.prepareEntries()
	}
	if g.dispatcher != nil {
		g.finishClosing()
		g.dispatcher.AdvanceClock(g.time())
		g.repeatLateRejections()
		if !g.server.Recovering() {
			g.dispatch()
			g.warnOfLimited()
			g.pendingBytes.Store(g.dispatcher.PendingBytes())
			g.removeDead()
			g.proposeDue()
			g.proposeTrim()
			g.deleteUnused()
			g.deleteUnconsumed()
			g.endOrphans()
			g.answerDemandCalls()
			g.passTurns()
			if g.dispatcher.NeedsReserve() {
				g.ownOps = g.dispatcher.AppendReserves(g.ownOps)
			}
		}
		g.sendDeliveries()
		g.finishDispatch()
		g.startDeadLettering()
		if len(g.ownOps) > 0 {
			g.proposeOwn()
		}
		g.server.AfterRound()
	}
	g.dropUnusedEntries()
	g.freeSpace()
}

// NextDue returns when the next message is due, or the next message or queue may expire. Only a leader has such deadlines.
func (g *Group) NextDue() (due time.Time, idle bool) {
	if g.dispatcher == nil {
		return time.Time{}, true
	}
	if !g.server.Idle() || len(g.ownOps) > 0 || len(g.deadLettering.due) > 0 {
		return time.Time{}, false
	}
	note := func(at int64, any bool) {
		if !any {
			return
		}
		now := g.time()
		if next := g.loop.Now().Add(time.Duration(max(at, now) - now)); due.IsZero() || next.Before(due) {
			due = next
		}
	}
	note(g.dispatcher.NextExpiry())
	note(g.dispatcher.NextDue())
	note(g.nextTrim())
	note(g.turnsHeldUntil, len(g.consumers.teams.changed) > 0) // Also once it has passed: a quiescent leader starts no turn.
	for _, checks := range [...]checkHeap{g.ttl.checks, g.unconsumed.checks} {
		if len(checks) > 0 && (due.IsZero() || checks[0].check.Before(due)) {
			due = checks[0].check
		}
	}
	if len(g.absence.orphans) > 0 && (due.IsZero() || g.absence.graceEnd.Before(due)) {
		due = g.absence.graceEnd
	}
	return due, true
}

// LoopEnded is called when the loop ends. It does not notify consumers; they find out when their
// connections end.
func (g *Group) LoopEnded(err error) {
	g.applied.end()
	g.deposed.Notify()
	if g.config.Streams != nil {
		g.config.Streams.Close()
	}
	g.cancelDeadLettering()
	g.loop.Logger().Debug("group ended", slog.Uint64("group", uint64(g.config.ID)), slog.Any("err", err))
}

// Snapshot returns a function that writes the current state. The function may run on another
// goroutine while the state keeps changing.
func (g *Group) Snapshot() func(io.Writer) error {
	return g.afterStreamsSynced(g.state.Snapshot().Checkpoint)
}

// Restore reads a checkpoint that the leader has sent, and fetches the segments of its streams. It returns a
// function that replaces the state with the checkpoint; call that function on the loop's goroutine.
func (g *Group) Restore(at entry.Position, r io.Reader) (adopt func(), err error) {
	state, err := queue.Restore(r)
	if err == nil && state.Applied() != at.Index {
		err = fmt.Errorf("%w: its state has a different applied index, %d", queue.ErrMalformed, state.Applied())
	}
	if err == nil && g.config.Streams != nil {
		err = g.config.Streams.CatchUp(state.Streams(), at.Index)
	}
	if err != nil {
		return nil, fmt.Errorf("checkpoint of group %d at %v: %w", g.config.ID, at, err)
	}
	return func() {
		g.dropFollowers()
		g.state = state
		if g.config.Streams != nil {
			g.config.Streams.Reset(state.Streams(), at.Index)
		}
	}, nil
}

// Installed is called when the log has stored the checkpoint from Restore. Only then do the
// checkpoint's entries count as applied. Until the checkpoint is stored, the log may still hold an
// uncommitted entry at the index of a checkpoint's entry, and a reader would mistake the uncommitted
// entry for the committed one.
func (g *Group) Installed() {
	g.retained = false
	g.dropUnusedEntries()
	g.applied.set(g.state.Applied())
}
