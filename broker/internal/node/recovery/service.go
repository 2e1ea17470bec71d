package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
)

const (
	command       = "mirrormq recover"
	forcedCommand = command + " --force"
)

// Config holds a Service's dependencies on the rest of the broker.
type Config struct {
	base.Runtime
	Cluster  *cluster.Cluster
	Metadata *metadata.Store
	Data     datadir.Directory
	Log      *log.Log
	Promises *datadir.Promises
	// Lag returns how far the time of a group with an open replica is behind the date.
	Lag func(entry.GroupID) time.Duration
}

// Service owns an operator's recoveries, and the advice that leads to them. It is safe for concurrent use.
type Service struct {
	Config
	Takeovers Takeovers
	Doubt     *Doubt
}

// New returns a service. It starts no goroutine.
func New(c Config) *Service {
	return &Service{Config: c, Takeovers: Takeovers{c}, Doubt: &Doubt{Config: c}}
}

// HasLeader reports whether this broker knows a running leader of a group.
func (s *Service) HasLeader(g entry.GroupID) bool {
	leader, _ := s.Cluster.Gateways.Get(g).Known()
	return leader == s.Cluster.Layout.Self() || s.Cluster.Peers.Trusted(leader)
}

// Advise returns nil unless a recovery would help. It asks the other brokers only if a group has no leader.
func (s *Service) Advise(ctx context.Context) *apitypes.LostGroups {
	layout := s.Cluster.Layout
	leaderless := slices.DeleteFunc(slices.Collect(layout.QueueGroups()), s.HasLeader)
	if len(leaderless) == 0 || layout.Members().Version == 0 || layout.StandsBy() || s.Cluster.Elections.LacksMajority(entry.Topology) {
		return nil
	}
	p, err := s.plan(ctx, layout.Members())
	if old, is := errors.AsType[oldReleaseError](err); is && slices.ContainsFunc(leaderless, s.Cluster.Elections.LacksMajority) {
		return &apitypes.LostGroups{Command: command, Advice: fmt.Sprintf("%s: if the missing brokers are lost for good, run %s; %v", noMajority(leaderless), command, old)}
	}
	if err != nil || len(p.lost) == 0 {
		return nil
	}
	return p.advice()
}

func (p *plan) advice() *apitypes.LostGroups {
	var groups []entry.GroupID
	for _, g := range p.lost {
		groups = append(groups, g.id)
	}
	if objection := p.objection(); objection != "" {
		const text = "%s: %s. To go on without that, make sure that the lost brokers are switched off, and run %s"
		return &apitypes.LostGroups{Command: forcedCommand, Advice: fmt.Sprintf(text, noMajority(groups), objection, forcedCommand)}
	}
	return &apitypes.LostGroups{Command: command, Advice: noMajority(groups) + ", because brokers have lost their data: run " + command}
}

func noMajority(groups []entry.GroupID) string {
	names := make([]string, len(groups))
	for i, g := range groups {
		names[i] = fmt.Sprint(g)
	}
	if len(names) == 1 {
		return "group " + names[0] + " has no majority"
	}
	return "groups " + strings.Join(names, ", ") + " have no majority"
}

func (s *Service) plan(ctx context.Context, members *memberlist.Members) (*plan, error) {
	found, err := s.survey(ctx)
	if err != nil {
		return nil, err
	}
	return newPlan(members, found)
}

// Recover lets the groups without a majority go on, and waits for their leaders. A call that finds a recovery under
// way waits for that one. It returns apitypes.ErrRefused if nothing was changed for a reason that it names.
func (s *Service) Recover(ctx context.Context, request apitypes.RecoverRequest) (*apitypes.Recovery, error) {
	if s.Cluster.Layout.StandsBy() {
		return nil, apitypes.Refused("%s is a standby: ask a broker of the active site", s.Cluster.Layout.Self())
	}
	if s.Cluster.Elections.LacksMajority(entry.Topology) {
		return nil, apitypes.Refused("most of the cluster's brokers are missing: start them; "+
			"if they are lost for good, stop the survivors, and run %s --data DIR", command)
	}
	if err := s.Metadata.Refresh(ctx); err != nil {
		return nil, fmt.Errorf("no majority has confirmed the list of members: %w", err)
	}
	var outcome *apitypes.Recovery
	err := s.Metadata.ChangeMembers(ctx, func(m *memberlist.Members) (next *memberlist.Members, err error) {
		outcome, next, err = s.decide(ctx, m, request)
		return next, err
	})
	if err != nil || request.DryRun {
		return outcome, err
	}
	return outcome, s.awaitLeaders(ctx, outcome.Groups)
}

// decide returns the member list to commit, or nil if there is none.
func (s *Service) decide(ctx context.Context, m *memberlist.Members, request apitypes.RecoverRequest) (*apitypes.Recovery, *memberlist.Members, error) {
	p, err := s.plan(ctx, m)
	if err != nil {
		return nil, nil, apitypes.Refused("%w", err)
	}
	if len(p.lost)+len(p.pending) == 0 {
		return nil, nil, apitypes.Refused("no group has lost its majority; mirrormq replace lets in a broker that has lost its data")
	}
	next, err := p.decide()
	if err != nil {
		return nil, nil, apitypes.Refused("%w", err)
	}
	outcome := s.describePlan(p, next)
	if request.DryRun || len(p.lost) == 0 {
		return outcome, nil, nil
	}
	if outcome.Objection != "" && !request.Force {
		return nil, nil, apitypes.Refused("%s", p.advice().Advice)
	}
	for _, name := range p.givenUp {
		if request.Brokers != nil && !slices.Contains(request.Brokers, name) {
			return nil, nil, apitypes.Refused("the recovery would also give up %s, so nothing was changed: run it again", name)
		}
	}
	return outcome, next, s.reachLevel(ctx, p)
}

// reachLevel raises the format level. The cluster can't do that by itself, because it waits for the lost brokers' word.
// Only a broker that is given up may be passed over. The survey has checked the releases of the running ones.
func (s *Service) reachLevel(ctx context.Context, p *plan) error {
	if s.Metadata.FormatLevel() >= topology.RecoveryLevel {
		return nil
	}
	if s.Metadata.IsLevelHeld() {
		return apitypes.Refused("the recovery needs format level %d, which ends the way back to the former release: run mirrormq upgrade finish first",
			topology.RecoveryLevel)
	}
	for _, name := range s.Cluster.Layout.BothSites() {
		if _, runs := p.reports[name]; !runs && !slices.Contains(p.givenUp, name) && !slices.Contains(p.emptied, name) {
			return apitypes.Refused("%s is down, and may have a release that can't recover single groups: start it with this one, or remove it", name)
		}
	}
	_, err := s.Metadata.Commit(ctx, topology.AppendRaiseFormatLevel(raftgroup.TakeOps(), topology.RecoveryLevel))
	return err
}

// describePlan takes the plan's member list.
func (s *Service) describePlan(p *plan, next *memberlist.Members) *apitypes.Recovery {
	outcome := &apitypes.Recovery{GivenUp: append([]string{}, p.givenUp...), Objection: p.objection()}
	groups := slices.Clone(p.lost)
	for _, id := range p.pending {
		groups = append(groups, p.mostComplete(id))
	}
	var queues []*topology.Queue
	s.Metadata.View(func(t *topology.State) { queues = t.Registry().All() })
	for _, g := range groups {
		shown := apitypes.RecoveredGroup{
			ID: uint32(g.id), Broker: p.runnerOf(next.Groups[g.id].Recovery.Survivor), HasReplica: g.survivor != "", Queues: []string{},
			Replicas: len(next.Groups[g.id].Brokers),
		}
		if g.replica.LastApplied != 0 {
			shown.LastApplied = time.Unix(0, g.replica.LastApplied)
		}
		for _, q := range queues {
			if q.Group == g.id {
				shown.Queues = append(shown.Queues, q.Name+" in "+q.Vhost)
			}
		}
		outcome.Groups = append(outcome.Groups, shown)
	}
	return outcome
}

func (s *Service) awaitLeaders(ctx context.Context, groups []apitypes.RecoveredGroup) error {
	for _, g := range groups {
		id := entry.GroupID(g.ID)
		err := base.Await(ctx, s.Cluster.Peers.NextChange, func() bool {
			_, term := s.Cluster.Gateways.Get(id).Known()
			return term >= s.Metadata.Members().Groups[id].Recovery.Begins.Term
		})
		if err != nil {
			return fmt.Errorf("the recovery is decided, and goes on, but group %d has no leader yet: see the log of %s: %w", id, g.Broker, err)
		}
	}
	return nil
}
