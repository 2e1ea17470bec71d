package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A standby with a disk alarm takes no entries, because its alarm blocks no publisher. So it misses the acks that would
// free its disk too. It therefore keeps asking the leaders how much they hold, and catches up despite the alarm once
//
//   - the messages that it lacks fit into the space below the alarm, and
//   - it holds so many removed messages that its alarm will end.
//
// The leaders then send checkpoints, because their logs also have the messages that came and went meanwhile.

const (
	// reliefInterval is how often a standby with a disk alarm asks the leaders.
	reliefInterval = 2 * time.Second
	// A standby keeps 1/reservedShare of the limit of its disk alarm free for a promotion.
	reservedShare = 4
)

// backlogRequest asks a group's leader how much the group holds.
type backlogRequest struct {
	Group entry.GroupID `json:"group"`
	// After is the last index that the standby has.
	After uint64 `json:"after"`
	// SkipsLog asks for a checkpoint in place of the entries after that index.
	SkipsLog bool `json:"skips_log,omitempty"`
}

// backlog holds sizes in bytes.
type backlog struct {
	// Total covers the live entries and the streams. Newer covers the live entries after backlogRequest.After.
	Total int64 `json:"total"`
	Newer int64 `json:"newer"`
}

// IsRelieving reports whether this standby takes entries and checkpoints despite its disk alarm. It implements
// cluster.Standby.
func (s *Site) IsRelieving() bool {
	if !s.isRelieving.Load() {
		return false
	}
	free, limit := s.Disk()
	return free > limit/reservedShare
}

// watchFullDisk runs until ctx ends.
func (s *Site) watchFullDisk(ctx context.Context) {
	for base.Sleep(ctx, reliefInterval) == nil {
		relieves := s.cluster.OwnAlarm().Has(apitypes.DiskAlarm) && s.wouldEndAlarm(ctx)
		if relieves && !s.isRelieving.Load() {
			s.Logger.Info("the active site's backlog has shrunk, so this standby catches up despite its disk alarm")
			_, err := s.askBacklog(ctx, true)
			relieves = err == nil
		}
		s.isRelieving.Store(relieves)
	}
}

// wouldEndAlarm reports whether a catch-up fits on the disk, and frees enough of it.
func (s *Site) wouldEndAlarm(ctx context.Context) bool {
	active, err := s.askBacklog(ctx, false)
	if err != nil {
		s.Logger.Debug("the active site has not told its backlog", "err", err)
		return false
	}
	var own int64
	for g := range s.Layout.QueueGroups() {
		own += s.Log.LiveBytes(g, 0) + s.StreamBytes(ctx, g)
	}
	free, limit := s.Disk()
	return free-active.Newer > limit/reservedShare && free+own-active.Total >= limit
}

// askBacklog returns the sum of the backlogs of all queue groups.
func (s *Site) askBacklog(ctx context.Context, skipsLog bool) (sum backlog, err error) {
	for g := range s.Layout.QueueGroups() {
		_, last, _ := s.Log.Bounds(g)
		request := backlogRequest{Group: g, After: max(last.Index, s.Log.LastRefilled(g)), SkipsLog: skipsLog}
		a, err := s.ask(ctx, s.leaderOf(g), question{Backlog: &request})
		if err != nil {
			return sum, fmt.Errorf("group %d: %w", g, err)
		}
		sum.Total += a.Backlog.Total
		sum.Newer += a.Backlog.Newer
	}
	return sum, nil
}

// tellBacklog answers the named standby's backlogRequest.
func (s *Site) tellBacklog(ctx context.Context, asker string, r backlogRequest) (backlog, error) {
	l, k := s.cluster.Replica(r.Group)
	standby := s.Layout.Members().Named(asker)
	if l == nil || standby == nil {
		return backlog{}, raftgroup.ErrNotLeader
	}
	leads, _ := raftgroup.Ask(ctx, l, func() bool {
		if r.SkipsLog {
			k.Node().Distant().SkipLog(standby.RaftID())
			l.Rouse() // Only a tick begins the transfer.
		}
		return l.Term() != 0
	})
	if !leads {
		return backlog{}, raftgroup.ErrNotLeader
	}
	return backlog{Total: s.Log.LiveBytes(r.Group, 0) + s.StreamBytes(ctx, r.Group), Newer: s.Log.LiveBytes(r.Group, r.After)}, nil
}
