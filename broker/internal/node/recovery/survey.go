package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// surveyTime is how long a broker may take for its report.
const surveyTime = 3 * time.Second

// report is one broker's answer to peermsg.ReplicaQuestion, in JSON.
type report struct {
	RaftID  uint64                    `json:"raft_id"`
	Reaches []string                  `json:"reaches"` // the brokers that it trusts
	Groups  map[entry.GroupID]replica `json:"groups"`
}

// replica is what a broker knows of a queue group.
type replica struct {
	Last entry.Position `json:"last"` // zero without a replica
	Term uint64         `json:"term"` // the highest that the broker has heard of
	// The other fields are zero unless the replica is open.
	Voters      []uint64 `json:"voters,omitempty"`
	LastApplied int64    `json:"last_applied,omitempty"` // the date of that entry, in Unix nanoseconds
}

// survey is the state of the cluster that a plan rests on.
type survey struct {
	reports map[string]report // of the running members and standbys, by name
	emptied []string          // the brokers that run without their data
}

// Report returns this broker's encoded report, or nil if a group's loop doesn't answer.
func (s *Service) Report() []byte {
	ctx, cancel := context.WithTimeout(s.Context, surveyTime)
	defer cancel()
	c := s.Cluster
	r := report{RaftID: c.Layout.ID(), Reaches: c.Peers.Living(), Groups: map[entry.GroupID]replica{}}
	for id := range c.Layout.QueueGroups() {
		one, err := s.describe(ctx, id)
		if err != nil {
			return nil
		}
		r.Groups[id] = one
	}
	encoded, _ := json.Marshal(r) // It always encodes.
	return encoded
}

func (s *Service) describe(ctx context.Context, id entry.GroupID) (r replica, err error) {
	if g := s.Cluster.Groups.Get(id); g != nil {
		r, err = raftgroup.AskReadOnly(ctx, g.Loop(), func() replica {
			open := replica{Last: g.Node().Status().Last, Voters: g.Node().Members().Voters}
			if at := g.State().Now(); at != 0 {
				open.LastApplied = at + int64(s.Lag(id))
			}
			return open
		})
	}
	if r.Voters == nil { // There is no replica, or a takeover or a rebalancing has just stopped it.
		_, r.Last, _ = s.Log.Bounds(id)
	}
	hard, _ := s.Log.HardState(id)
	_, heard := s.Cluster.Gateways.Get(id).Known()
	r.Term = max(r.Last.Term, hard.Term, s.Promises.Of(id).Term, heard)
	if errors.Is(err, raftgroup.ErrStopping) {
		err = nil
	}
	return r, err
}

// oldReleaseError names a running broker that can't take part in a recovery.
type oldReleaseError string

func (e oldReleaseError) Error() string {
	return fmt.Sprintf("%s runs a release that can't recover single groups: upgrade each running broker first", string(e))
}

// survey asks all running brokers. It fails unless each one answers, because that one may have the most complete replica.
func (s *Service) survey(ctx context.Context) (survey, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	layout, peers := s.Cluster.Layout, s.Cluster.Peers
	running := slices.DeleteFunc(layout.BothSites(), func(name string) bool { return name != layout.Self() && !peers.Trusted(name) })
	reports, errs := make([]report, len(running)), make([]error, len(running))
	var asking sync.WaitGroup
	for i, name := range running {
		asking.Go(func() { reports[i], errs[i] = s.ask(ctx, name) })
	}
	asking.Wait()
	found := survey{reports: map[string]report{}}
	for i, name := range running {
		if errs[i] != nil {
			return survey{}, errs[i]
		}
		found.reports[name] = reports[i]
	}
	for _, p := range s.Cluster.Overview.Peers() {
		if p.Wiped && !p.IsForeign {
			found.emptied = append(found.emptied, p.Name)
		}
	}
	return found, nil
}

func (s *Service) ask(ctx context.Context, name string) (r report, err error) {
	var answer []byte
	switch {
	case name == s.Cluster.Layout.Self():
		answer = s.Report()
	case max(s.Metadata.FormatLevel(), s.Cluster.Peers.LevelOf(name)) < topology.RecoveryLevel:
		return r, oldReleaseError(name)
	default:
		answer, err = s.Cluster.Questions.AskForReplicas(ctx, name)
	}
	if err != nil || json.Unmarshal(answer, &r) != nil {
		return r, fmt.Errorf("%s has not reported its replicas: try again, or stop it if it hangs", name)
	}
	return r, nil
}
