package operations

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// Groups queries all groups concurrently. It omits a group whose loop does not answer.
func (s *Source) Groups() []apitypes.ClusterGroup {
	if !s.isOpen.Load() {
		return nil
	}
	replicas := maps.Collect(s.QueueGroups.All())
	answers := make(chan apitypes.ClusterGroup, len(replicas)+1)
	waiting := 0
	ask := func(l *raftgroup.Loop, id entry.GroupID, node *replicate.Node) {
		if l.Call(func() { answers <- s.describeGroup(id, l, node) }) {
			waiting++
		}
	}
	ask(s.Metadata.Loop(), entry.Topology, s.Metadata.Node())
	for id, g := range replicas {
		if g.Node() != nil {
			ask(g.Loop(), id, g.Node())
		}
	}
	groups := make([]apitypes.ClusterGroup, 0, s.Layout.Groups()+1)
	for id := range s.Layout.QueueGroups() {
		if replicas[id] == nil {
			leader, term := s.Gateways.Get(id).Known()
			groups = append(groups, s.withPlacement(apitypes.Group{ID: uint32(id), Role: apitypes.RoleNone, Leader: leader, Term: term}))
		}
	}
	timeout := time.NewTimer(answerTime)
	defer timeout.Stop()
	for range waiting {
		select {
		case g := <-answers:
			groups = append(groups, g)
		case <-timeout.C:
			return groups
		}
	}
	return groups
}

// describeGroup is called on the group's loop.
func (s *Source) describeGroup(id entry.GroupID, loop *raftgroup.Loop, node *replicate.Node) apitypes.ClusterGroup {
	status := node.Status()
	g := s.withPlacement(apitypes.Group{
		ID: uint32(id), Role: status.Role.String(), Leader: s.Layout.Name(status.Leader),
		Term: status.Term, Commit: status.Commit, Applied: status.Applied.Index, Last: status.Last.Index,
	})
	g.LastTerm, g.Floor, g.Latency = status.Last.Term, status.Floor, loop.Latency()
	if status.Role == replicate.Leader {
		for _, m := range node.Mirrors(nil) {
			if node.Distant().Has(m.ID) {
				continue // A standby has one lag for all groups.
			}
			g.Mirrors = append(g.Mirrors, apitypes.Mirror{
				Name: s.Layout.Name(m.ID), Match: m.Match, Lag: lag(m.Match, status.Last.Index), Heard: m.Heard, Behind: m.NeedsSnapshot,
				Learner: m.Learner,
			})
		}
	} else {
		g.Lag = lag(status.Last.Index, s.Membership.Elections.LeaderPosition(id).Index)
	}
	return g
}

// lag returns the number of entries by which an index is behind a target index, or 0 if it is ahead.
func lag(index, target uint64) uint64 { return target - min(index, target) }

// Cluster implements httpserver.Source.
func (s *Source) Cluster() apitypes.Cluster {
	v := apitypes.Cluster{Name: s.Name, ClusterName: s.Name, AckQuorum: s.AckQuorum, Paused: s.Life.Paused()}
	self := apitypes.Broker{Name: s.Name, Address: s.addressOf(s.Name), Running: s.Healthy() == nil, Since: s.Started, Alarm: s.Alarms.Resources().Alarm}
	self.AlarmKinds = self.Alarm.Kinds()
	v.Brokers = append(v.Brokers, self)
	if !s.isOpen.Load() {
		return v
	}
	v.FormatLevel, v.Replicas = s.Metadata.FormatLevel(), s.Layout.Replicas()
	s.View(func(state *topology.State) {
		v.QueuesRelocating, v.ClusterName = len(state.Registry().Relocating()), cmp.Or(state.ClusterName(), s.Name)
	})
	members := s.Metadata.Members()
	if members != nil {
		v.ID = members.Cluster
	}
	v.Brokers[0].Number, v.Brokers[0].State, v.Brokers[0].Leaves = memberOf(members, s.Name)
	for _, p := range s.Membership.Overview.Peers() {
		if p.Since.IsZero() {
			p.Since = s.Started // The peer has been down since this broker started.
		}
		number, state, leaves := memberOf(members, p.Name)
		v.Brokers = append(v.Brokers, apitypes.Broker{
			Name: p.Name, Number: number, State: state, Leaves: leaves, Address: s.addressOf(p.Name), Running: p.Up, Since: p.Since,
			DataLost: p.Wiped, OtherCluster: p.IsForeign || p.HasOtherFounders, DeadLane: p.DeadLane, Detour: p.Detour,
			Alarm: p.Alarm, AlarmKinds: p.Alarm.Kinds(),
		})
	}
	for i := range v.Brokers {
		v.Brokers[i].Zone = members.ZoneOf(v.Brokers[i].Name)
		v.Brokers[i].Health = s.Membership.Health.Of(v.Brokers[i].Name)
		if v.Brokers[i].Running {
			v.Brokers[i].ClockAhead = s.Membership.Clock.Wrong(v.Brokers[i].Name).Milliseconds()
		}
	}
	v.Sites = s.Site.Describe()
	v.Upgrade = describeUpgrade(s, v.FormatLevel)
	v.ZoneRisks = placement.ZoneRisks(members)
	var promotions []elect.Promotion
	promotions, v.PromotionsTotal, v.PromotionsUnclean = s.Membership.Promotions.Recent()
	for _, p := range slices.Backward(promotions) {
		shown := apitypes.Promotion{
			Group: uint32(p.Group), When: p.When, From: p.From, To: p.To, Term: p.Term,
			Reason: p.Reason.String(), Clean: p.Clean, Leaderless: float64(p.Leaderless.Microseconds()) / 1000, Positions: []apitypes.Position{},
		}
		for _, at := range p.Positions {
			shown.Positions = append(shown.Positions, apitypes.Position{
				Broker: at.Broker, Term: at.Position.Term, Index: at.Position.Index, Promise: at.Fenced, Unfit: at.Unfit,
			})
		}
		v.Promotions = append(v.Promotions, shown)
	}
	return v
}

// describeUpgrade returns apitypes.Cluster.Upgrade. A cluster that is being founded has the level 0.
func describeUpgrade(s *Source, level uint64) *apitypes.Upgrade {
	isHeld := s.Metadata.IsLevelHeld()
	switch {
	case level > 0 && level < topology.FormatLevel:
		return &apitypes.Upgrade{Held: isHeld, Brokers: s.Membership.Peers.BelowFormatLevel(), Features: topology.AwaitingFeatures}
	case isHeld:
		return &apitypes.Upgrade{Held: true}
	}
	return nil
}

// addressOf returns the backbone address of the named broker.
func (s *Source) addressOf(name string) string {
	if !s.isOpen.Load() {
		return s.Addresses[name]
	}
	return s.Membership.Roster.Address(name)
}

// memberOf returns a broker's number, its membership state, and whether it will be removed.
func memberOf(members *memberlist.Members, name string) (number uint64, state string, leaves bool) {
	if m := members.Named(name); m != nil {
		return m.Number, string(m.State), m.Leaves
	}
	return 0, "", false
}
