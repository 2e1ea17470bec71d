package damage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// A replica with mirrors may start with damaged entries that it has yet to replay. It hides them from raft, with all
// later entries (replicate/hidden.go). This file repairs them meanwhile, because the group may have no leader that
// could send them again.

const (
	// hiddenPause is the time between two attempts to repair the hidden entries.
	hiddenPause = 250 * time.Millisecond
	// leaderPatience is how long a replica waits for a leader, once all others have answered that they lack an entry.
	// They may have dropped it after a checkpoint, or it was never committed. In both cases a leader makes it needless.
	leaderPatience = 20 * time.Second
)

// ErrNoReplay stops a broker once all replicas of a group have lost an entry that they must replay.
var ErrNoReplay = errors.New("no replica can replay the log")

// Unreadable returns the indexes of a group's damaged or missing entries above its checkpoint. It reads all those
// entries, and corrects what it can.
func Unreadable(l *log.Log, g entry.GroupID) (indexes []uint64, err error) {
	first, last, known := l.Bounds(g)
	if !known {
		return nil, nil
	}
	err = readAround(l, g, first.Index, last.Index, func(log.Entry) error { return nil }, func(index uint64) error {
		indexes = append(indexes, index)
		return nil
	})
	return indexes, err
}

// Hide prepares a replica for its start, and returns replicate.Config.Damaged. REQUIRES: Run has not begun.
func (m *Mender) Hide(g entry.GroupID) (uint64, error) {
	damaged, err := Unreadable(m.Log, g)
	if err != nil || len(damaged) == 0 {
		return 0, err
	}
	m.Logger.Warn("the replica has damaged entries, and waits for another broker's copies", "group", g, "entries", len(damaged), "first", damaged[0])
	base.Put(&m.hidden, g, damaged)
	_, last, _ := m.Log.Bounds(g)
	hard, _ := m.Log.HardState(g)
	state := log.HardState{Term: max(hard.Term, last.Term) + 1, Commit: min(hard.Commit, damaged[0]-1)}
	done := make(chan error, 1)
	m.Log.Append(log.Append{Group: g, HardState: &state, Done: func(err error) { done <- err }})
	return damaged[0], <-done
}

// reveal repairs a replica's hidden entries, until it hides them no more. It stops the broker if nobody can supply one.
func (m *Mender) reveal(ctx context.Context, g entry.GroupID, damaged []uint64) {
	var lost error // why damaged[0] can't be repaired, although all replicas have answered
	var deadline time.Time
	for base.Sleep(ctx, hiddenPause) == nil {
		for len(damaged) > 0 {
			err := m.repairOnce(ctx, key{g, damaged[0]})
			if lost == nil && (errors.Is(err, errNoCopy) || errors.Is(err, errThin)) {
				for _, index := range damaged[1:] { // A recovery from this directory alone would lose them too.
					_ = m.repairOnce(ctx, key{g, index}) // The loop meets any failure again, if it gets that far.
				}
				lost, deadline = err, time.Now().Add(leaderPatience)
			}
			if !isOver(err) {
				break
			}
			damaged, lost = damaged[1:], nil
		}
		var hides, hasLeader bool
		err := m.withNode(ctx, g, func(node *replicate.Node) {
			if len(damaged) == 0 {
				_ = node.Reveal() // The loop's next round meets a failure too.
			}
			hides, hasLeader = node.Hides(), node.Status().Leader != 0
		})
		switch {
		case err != nil || !hides:
			return
		case hasLeader:
			lost = nil
		case lost != nil && time.Now().After(deadline):
			m.Fail(fmt.Errorf("group %d, entry %d: %w: %w", g, damaged[0], ErrNoReplay, lost))
			return
		}
	}
}

func (m *Mender) repairOnce(ctx context.Context, k key) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	_, err := m.repair(ctx, k)
	return err
}

// withNode calls f on the loop of a group's replica, and waits for that.
func (m *Mender) withNode(ctx context.Context, g entry.GroupID, f func(*replicate.Node)) error {
	loop, checkpoints := m.Replica(g)
	if loop == nil {
		return raftgroup.ErrStopping
	}
	_, err := raftgroup.Ask(ctx, loop, func() bool {
		f(checkpoints.Node())
		return true
	})
	return err
}
