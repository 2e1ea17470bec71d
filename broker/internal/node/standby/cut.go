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
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// This file makes cuts at the active site. The topology's leader asks all leaders twice where their logs end. Each such
// request is called a reading.
//
//  1. The first reading gives the cut's positions.
//  2. The second reading begins once the first has ended. Each leader answers when its log's end is committed, and a
//     majority has confirmed that it still leads. This reading gives the positions that the cut needs.
//
// An ack may depend on any earlier confirm, through a client. That confirm came before the ack's entry, and so before
// the second reading. So the second reading includes the stores behind all removals of the first.

const (
	// cutInterval is the pause between two cuts.
	cutInterval = 200 * time.Millisecond
	// readingTime bounds a reading. It allows for a leader with slow links, whose answer takes two round trips.
	readingTime = 3 * time.Second
	// maxSuspension bounds reading.Suspend.
	maxSuspension = 500 * time.Millisecond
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
	// Suspend is how long the groups then propose nothing, unless another reading comes first. Only release 0.7.0 asks
	// for that, while its cluster is below topology.LowestLevel.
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
		c.cut, c.err = s.makeCut(ctx)
		c.next = time.Now().Add(cutInterval)
	}
	return c.cut, c.err
}

// makeCut makes one attempt.
func (s *Site) makeCut(ctx context.Context) (*entry.Cut, error) {
	// A starting broker may lead before it has raised the level. A standby of release 0.6.0 could then still ask, and
	// would drop the later entries that the cut needs.
	if s.metadata.FormatLevel() < topology.LowestLevel {
		return nil, errors.New("the brokers have yet to agree on the format level")
	}
	// Layout.Groups counts only the queue groups. The topology, group 0, needs one more element.
	leaders := make([]string, s.Layout.Groups()+1)
	for g := range leaders {
		leaders[g] = s.leaderOf(entry.GroupID(g))
	}
	if leaders[entry.Topology] != s.Layout.Self() {
		return nil, raftgroup.ErrNotLeader
	}
	cut, err := s.readMovingLogs(ctx, leaders)
	if err == nil && s.Layout.Groups()+1 != len(leaders) {
		return nil, errors.New("a group was added during the cut")
	}
	return cut, err
}

// readMovingLogs takes the two readings.
func (s *Site) readMovingLogs(ctx context.Context, leaders []string) (*entry.Cut, error) {
	at := s.Clock.Date()
	positions, err := s.readAll(ctx, leaders, reading{})
	if err != nil {
		return nil, err
	}
	needs, err := s.readAll(ctx, leaders, reading{Proves: true})
	if err != nil {
		return nil, err
	}
	for g := range needs {
		// Within one term, a leader's log only grows. So the proof of the second end covers the first.
		if positions[g].Term != needs[g].Term {
			return nil, fmt.Errorf("group %d has had an election during the cut", g)
		}
	}
	return &entry.Cut{At: at.UTC(), Positions: positions, Needs: needs}, nil
}

// readAll sends a reading to all leaders at once, and returns the ends of their logs. The leaders and the result
// are indexed by group.
func (s *Site) readAll(ctx context.Context, leaders []string, r reading) ([]entry.Position, error) {
	ctx, cancel := context.WithTimeout(ctx, readingTime)
	defer cancel()
	led := make(map[string][]entry.GroupID)
	for g, leader := range leaders {
		if leader == "" {
			return nil, fmt.Errorf("group %d has no leader", g)
		}
		led[leader] = append(led[leader], entry.GroupID(g))
	}
	ends, errs := make([]entry.Position, len(leaders)), make([]error, len(leaders))
	var asking sync.WaitGroup
	for leader, groups := range base.InKeyOrder(led) {
		own := r
		own.Groups = groups
		asking.Go(func() {
			a, err := s.ask(ctx, leader, question{Reading: &own})
			if err != nil {
				err = fmt.Errorf("%s, the leader of group %d, names no end of its log: %w", leader, groups[0], err)
			}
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
		if l == nil || !l.CallUrgent(func() { s.readEnd(l, k.Node(), r, results[i]) }) {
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
func (s *Site) readEnd(l *raftgroup.Loop, node *replicate.Node, r reading, result chan<- entry.Position) {
	// A duration of 0 ends the suspension of an earlier reading.
	l.SuspendProposals(max(min(r.Suspend, maxSuspension), s.haltLeft()))
	term, end := l.Term(), node.Status().Last
	switch {
	case term == 0 || !node.MemberChanges().Durable():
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
