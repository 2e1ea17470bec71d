package standby

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file is the standby's side of cuts. One goroutine keeps asking the active site for cuts. A cut is pending
// until the local disk has all its entries. A second goroutine then stores the cut in the record (a file, see
// Record), and lets the groups apply their logs up to it.

const (
	// maxPending bounds the cuts that wait for their entries. At the bound, every second pending cut is dropped.
	maxPending = 64
	// idleWriteInterval is how often the record is written while only the cut's time changes.
	idleWriteInterval = 10 * time.Second
	// listeningTime is how long the brokers of a living active site may need to connect to a standby that has just
	// started. Until then, the standby could take that site for lost by mistake, so it refuses its promotion.
	listeningTime = 3 * time.Second
)

// CommitLimit returns the highest index that a group may apply. It implements replicate.Config.CommitLimit.
func (s *Site) CommitLimit(g entry.GroupID) uint64 {
	// The groups have no limit on an active broker, and on a new standby until it has first caught up (see
	// advance).
	if !s.isLimited.Load() {
		return math.MaxUint64
	}
	return s.record.Load().Cut.Of(g).Index
}

// StandBy follows the active site. It returns nil once a planned switch has made this broker a part of that site.
func (s *Site) StandBy(ctx context.Context) error {
	following, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	s.applyUpTo(s.record.Load().Cut)
	s.drought.Store(&drought{since: time.Now()})
	workers.Go(func() { s.askForCuts(following) })
	workers.Go(func() { s.completeCuts(following) })
	workers.Go(func() { s.sendReports(following) })
	workers.Go(func() { s.watchFullDisk(following) })
	workers.Go(func() { s.hasListened.Store(base.Sleep(following, listeningTime) == nil) })
	err := base.Await(ctx, s.cluster.NextChange, func() bool {
		self := s.Layout.Members().Named(s.Layout.Self())
		// Switches means that a planned switch is about to change this broker's role. Serves means that the broker
		// belongs to the active site already.
		return self != nil && (self.Switches || self.Serves())
	})
	stop()
	workers.Wait()
	if err != nil {
		return err
	}
	return s.joinActiveSite(ctx)
}

// askForCuts runs until ctx ends. It needs no pause after a cut, because the topology's leader delays its answers.
func (s *Site) askForCuts(ctx context.Context) {
	for ctx.Err() == nil {
		s.mu.Lock()
		round := s.mu.round
		s.mu.Unlock()
		a, err := s.ask(ctx, s.leaderOf(entry.Topology), question{Cut: &cutRequest{Version: s.Layout.Members().Version}})
		if a.Members != nil { // Use the newer member list before the topology's log brings it: see cutRequest.
			s.metadata.AnticipateMembers(a.Members)
		}
		if a.Cut != nil {
			s.drought.Store(&drought{since: time.Now()})
			s.addPending(a.Cut, round)
		} else {
			s.drought.Store(&drought{since: s.drought.Load().since, cause: err})
			s.Logger.Debug("the active site has named no cut", "err", err)
			_ = base.Sleep(ctx, cutInterval)
		}
	}
}

// drought describes the time since the active site has last named a cut, or since this standby's start.
type drought struct {
	since time.Time
	cause error // of the latest failure, if any
}

// addPending adds a cut to the pending ones. mu.round counts the calls of forgetCuts, and the argument round is its
// value when the cut was requested. The cut is dropped if forgetCuts was called since, or if a checkpoint is being
// transferred.
func (s *Site) addPending(cut *entry.Cut, round uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if round != s.mu.round || s.transfers.Load() > 0 {
		return
	}
	if len(s.mu.pending) == maxPending {
		for i := range maxPending / 2 {
			s.mu.pending[i] = s.mu.pending[2*i]
		}
		s.mu.pending = s.mu.pending[:maxPending/2]
	}
	s.mu.pending = append(s.mu.pending, cut)
	s.cutAdded.Notify()
}

// forgetCuts drops the cuts that were asked for so far. REQUIRES: mu held.
func (s *Site) forgetCuts() {
	s.mu.round++
	s.mu.pending = nil
}

// completeCuts calls advance whenever a cut arrives or a replica makes progress, until ctx ends.
func (s *Site) completeCuts(ctx context.Context) {
	for {
		cutAdded, progress := s.cutAdded.Next(), s.cluster.NextProgress()
		s.advance(ctx)
		select {
		case <-cutAdded:
		case <-progress:
		case <-ctx.Done():
			return
		}
	}
}

// advance moves to the newest cut that the disk has.
func (s *Site) advance(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var cut *entry.Cut
	for len(s.mu.pending) > 0 && s.stores(ctx, s.mu.pending[0]) {
		cut, s.mu.pending = s.mu.pending[0], s.mu.pending[1:]
	}
	former := s.record.Load()
	switch {
	case cut == nil || s.mu.isOver:
		// No pending cut is complete, or this broker is leaving the role of a standby.
	case !s.isLimited.Load():
		// A new standby has no cut to stay at, so its groups have applied all committed entries, perhaps beyond this
		// cut. So this cut is useless. Stop the groups now, and wait for a cut that is requested from now on, because
		// that cut includes all that they have applied.
		s.isLimited.Store(true)
		s.forgetCuts()
	case former.isAt(cut) && time.Since(s.mu.written) < idleWriteInterval:
		// Only the cut's time has changed, so update the record in memory alone.
		s.record.Store(&Record{Cut: cut})
	case s.store(Record{Cut: cut}) == nil:
		// The new cut is on disk, so the groups may apply it. If store fails instead, it stops the broker. The new
		// record needs no saved states: the cut was requested after the last catch-up, so no group is beyond it.
		s.applyUpTo(cut)
		wasCatchingUp := former.Cut == nil || len(former.Saved) > 0
		if wasCatchingUp {
			s.Logger.Info("this standby has caught up", "complete up to", cut.At)
		}
	}
}

// isAt reports whether the record already has a cut's positions, and no catch-up has taken a group beyond them.
func (r *Record) isAt(cut *entry.Cut) bool {
	return r.Cut != nil && len(r.Saved) == 0 && slices.Equal(r.Cut.Positions, cut.Positions)
}

// stores reports whether the disk has all that a cut needs.
func (s *Site) stores(ctx context.Context, cut *entry.Cut) bool {
	for g := range entry.GroupID(len(cut.Positions)) {
		if !s.storesEntry(ctx, g, cut.NeedOf(g)) {
			return false
		}
	}
	return true
}

// storesEntry reports whether the disk has a group's log up to a position.
func (s *Site) storesEntry(ctx context.Context, g entry.GroupID, at entry.Position) bool {
	l, k := s.cluster.Replica(g)
	if l == nil {
		return false
	}
	has, _ := raftgroup.AskReadOnly(ctx, l, func() bool { return k.Node().Stores(at) })
	return has
}

// applyUpTo makes the groups apply a cut, which may be nil.
func (s *Site) applyUpTo(cut *entry.Cut) {
	for g := range entry.GroupID(s.Layout.Groups() + 1) {
		if loop, checkpointer := s.cluster.Replica(g); loop != nil {
			loop.Call(func() { checkpointer.Node().CommitTo(cut.Of(g)) })
		}
	}
}
