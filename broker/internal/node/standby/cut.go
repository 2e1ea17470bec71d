package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// This file makes cuts at the active site. The topology's leader asks all leaders three times where their logs end.
// Each such request is called a reading.
//
//  1. A trial reading shows that all leaders answer, and how long that takes. It suspends nothing.
//  2. The first real reading makes each leader suspend its proposals, so that its log stops growing.
//  3. The second real reading lets the leaders resume. Each answers once its log's end is committed.
//
// If both real readings return the same positions, all logs had those ends at one instant. So those positions are a
// cut.

const (
	// Cuts are cutInterval apart. After a slow cut the pause is longer, up to maxCutInterval, so that proposals are
	// suspended for only 1/suspendedShare of the time.
	cutInterval    = 200 * time.Millisecond
	maxCutInterval = 5 * time.Second
	suspendedShare = 25
	// A leader that gets no second reading resumes by itself, for example if a broker is lost in the middle of a cut.
	// It waits three times as long as the trial reading has taken, plus leastSuspension, and at most maxSuspension.
	// Normally the second reading comes sooner.
	leastSuspension = 50 * time.Millisecond
	maxSuspension   = 500 * time.Millisecond
	// readingTime bounds a reading.
	readingTime = time.Second
)

// cutRequest is a standby's request for a cut.
type cutRequest struct {
	// Version is the version of the standby's member list. If the leader has a newer list, the answer includes it.
	//
	// Without that list, a new group would stop the standby for good. The standby would learn of the group only by
	// applying a cut that includes the topology's entry about it. But such a cut also needs the new group's log, and
	// the standby has no replica of a group that it doesn't know.
	Version uint64 `json:"version"`
}

// reading asks a broker for the ends of the logs that it leads.
type reading struct {
	Groups []entry.GroupID `json:"groups"`
	// Suspend is how long the groups then propose nothing, unless another reading comes first.
	Suspend time.Duration `json:"suspend,omitempty"`
	// Proves makes the answer wait until the ends are committed, and a majority has confirmed each leader.
	Proves bool `json:"proves,omitempty"`
}

// cutter lets several standbys share one cut.
type cutter struct {
	begun atomic.Uint64 // counts the attempts
	mu    longlock.Mutex
	cut   *entry.Cut // the latest attempt's result
	err   error
	next  time.Time // the earliest start of the next attempt
}

// answerCutRequest answers a standby's request with a cut whose readings begin after that request.
func (s *Site) answerCutRequest(ctx context.Context, asker string, r cutRequest) (a answer, err error) {
	if err = s.checkLearner(ctx, asker); err == nil {
		a.Cut, err = s.nextCut(ctx)
	}
	if members := s.Layout.Members(); members.Version > r.Version {
		a.Members = members
	}
	return a, err
}

// checkLearner returns an error unless the named broker is a learner of the topology. After a planned switch, a new
// standby may still be a voter. It must get no cut yet, because a voter must apply all committed entries.
func (s *Site) checkLearner(ctx context.Context, name string) error {
	members, err := raftgroup.AskReadOnly(ctx, s.metadata.Loop(), s.metadata.Node().Members)
	if b := s.Layout.Members().Named(name); err == nil && (b == nil || !slices.Contains(members.Learners, b.RaftID())) {
		return fmt.Errorf("%s is no learner of the topology", name)
	}
	return err
}

// nextCut returns the result of an attempt that began after the call. If another caller has begun an attempt while
// this caller waited for the lock, both share the result.
func (s *Site) nextCut(ctx context.Context) (*entry.Cut, error) {
	c := &s.cutter
	before := c.begun.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.begun.Load() == before {
		if err := base.Sleep(ctx, time.Until(c.next)); err != nil {
			return nil, err
		}
		c.begun.Add(1)
		var suspended time.Duration
		c.cut, suspended, c.err = s.makeCut(ctx)
		c.next = time.Now().Add(min(max(cutInterval, suspendedShare*suspended), maxCutInterval))
	}
	return c.cut, c.err
}

// makeCut makes one attempt. It also returns for about how long the groups have proposed nothing.
func (s *Site) makeCut(ctx context.Context) (cut *entry.Cut, suspended time.Duration, err error) {
	// Layout.Groups counts only the queue groups. The topology, group 0, needs one more element.
	leaders := make([]string, s.Layout.Groups()+1)
	for g := range leaders {
		leaders[g] = s.leaderOf(entry.GroupID(g))
	}
	if leaders[entry.Topology] != s.Layout.Self() {
		return nil, 0, raftgroup.ErrNotLeader
	}
	// The trial reading finds a silent leader before the other leaders are suspended for it.
	began := time.Now()
	if _, err := s.readAll(ctx, leaders, reading{}); err != nil {
		return nil, 0, err
	}
	limit := min(leastSuspension+3*time.Since(began), maxSuspension)

	at, began := s.Clock(), time.Now()
	first, firstError := s.readAll(ctx, leaders, reading{Suspend: limit})
	suspended = min(time.Since(began), limit)
	// Send the second reading even if the first has failed, because it lets the suspended leaders resume.
	second, secondError := s.readAll(ctx, leaders, reading{Proves: true})
	if err := cmp.Or(firstError, secondError); err != nil {
		return nil, suspended, err
	}
	if !slices.Equal(first, second) || s.Layout.Groups()+1 != len(leaders) {
		return nil, suspended, errors.New("the groups have changed during the cut")
	}
	return &entry.Cut{At: at.UTC(), Positions: second}, suspended, nil
}

// readAll sends a reading to all leaders at once, and returns the ends of their logs. The leaders and the result
// are indexed by group.
func (s *Site) readAll(ctx context.Context, leaders []string, r reading) ([]entry.Position, error) {
	ctx, cancel := context.WithTimeout(ctx, readingTime)
	defer cancel()
	led := make(map[string][]entry.GroupID)
	for g, leader := range leaders {
		led[leader] = append(led[leader], entry.GroupID(g))
	}
	ends, errs := make([]entry.Position, len(leaders)), make([]error, len(leaders))
	var asking sync.WaitGroup
	for leader, groups := range base.InKeyOrder(led) {
		own := r
		own.Groups = groups
		asking.Go(func() {
			a, err := s.ask(ctx, leader, question{Reading: &own})
			for _, g := range groups {
				ends[g], errs[g] = a.Ends[g], err
			}
		})
	}
	asking.Wait()
	return ends, cmp.Or(errs...)
}

// readEnds answers a reading.
func (s *Site) readEnds(ctx context.Context, r reading) (map[entry.GroupID]entry.Position, error) {
	ctx, cancel := context.WithTimeout(ctx, readingTime)
	defer cancel()
	results := make([]chan entry.Position, len(r.Groups))
	for i, g := range r.Groups {
		results[i] = make(chan entry.Position, 1)
		l, k := s.cluster.Replica(g)
		if l == nil || !l.CallUrgent(func() { readEnd(l, k.Node(), r, results[i]) }) {
			close(results[i])
		}
	}
	ends := make(map[entry.GroupID]entry.Position)
	for i, g := range r.Groups {
		select {
		case ends[g] = <-results[i]:
		case <-ctx.Done():
		}
		// The position is zero if the channel was closed without a result, or if the time is up.
		if ends[g].Index == 0 {
			return nil, fmt.Errorf("group %d has no settled leader", g)
		}
	}
	return ends, nil
}

// readEnd sends the end of one group's log to the channel. It runs on the group's loop. It closes the channel
// without a result if this broker doesn't lead, or if a change of the group's members is not durable yet. If this
// broker loses the lead meanwhile, the channel may also stay open.
func readEnd(l *raftgroup.Loop, node *replicate.Node, r reading, result chan<- entry.Position) {
	// A duration of 0 ends the suspension of an earlier reading.
	l.SuspendProposals(min(r.Suspend, maxSuspension))
	term, end := l.Term(), node.Status().Last
	switch {
	case term == 0 || !node.MembersDurable():
		close(result)
	case !r.Proves:
		result <- end
	default:
		// Wake the loop if it is quiescent, and let a majority confirm this leader.
		l.Rouse()
		l.AfterReadIndex(func() {
			if now := node.Status(); l.Term() == term && l.Err() == nil && now.Term == term && now.Commit >= end.Index {
				result <- end
			}
			close(result)
		})
	}
}
