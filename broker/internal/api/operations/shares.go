package operations

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ClusterWithShares implements httpserver.Source. It queries the leaders of all groups concurrently.
func (s *Source) ClusterWithShares() apitypes.Cluster {
	v := s.Cluster()
	if !s.isOpen.Load() {
		return v
	}
	members := s.Layout.Members()
	reaches := s.Membership.Peers.Reaches
	then, steps := placement.PredictBalanced(members, reaches)
	v.RebalancesLeft = steps
	v.GroupsBy = string(members.GroupsBy)
	v.Spreading, v.QueuesToSpread = members.Spreading, s.Metadata.Assigner.Strays()
	v.QueuesMoved = latestMoves(s.Metadata, s.Membership.Clock.Date())
	v.Lost = s.Recovery.Advise(s.Life.Context())
	leaders, needed := s.needed(len(members.Groups))
	for i := range members.Brokers {
		b := &members.Brokers[i]
		at := slices.IndexFunc(v.Brokers, func(shown apitypes.Broker) bool { return shown.Name == b.Name })
		if at < 0 || b.State == memberlist.Removed {
			continue
		}
		share := &v.Brokers[at]
		share.Replicas, share.ReplicasAhead, share.MayStop = replicasOn(members, b.Number), replicasOn(then, b.Number), true
		for g, p := range members.Groups {
			if leaders[g] == b.Name {
				share.Leads++
			}
			if slices.Contains(needed[g], b.Name) || (needed[g] == nil && slices.Contains(p.Replicas(), b.Number)) {
				share.MayStop = false
			}
			if standsInForSick(v.Brokers, p.Replicas(), b.Number) {
				share.MayStop = false
			}
		}
	}
	return v
}

// latestMoves returns the last few entries of the past day about queues that the cluster has moved.
func latestMoves(store *metadata.Store, now time.Time) (moves []apitypes.MovedQueues) {
	const shown, period = 3, 24 * time.Hour
	var history journal.Journal
	store.View(func(state *topology.State) { history = state.Journal() })
	since := now.Add(-period)
	for e := range history.OnShelf(journal.ActionsShelf) {
		at := time.Unix(0, e.Time)
		if at.Before(since) || len(moves) == shown {
			break
		}
		if e.Kind == grouping.MovedKind {
			moves = append(moves, apitypes.MovedQueues{Time: at.UTC(), Vhost: e.Vhost, Queues: e.Name, Details: e.Details})
		}
	}
	return moves
}

// standsInForSick reports whether a group needs a broker because another of its members sits out or is stalled. The
// group's leader may take such a member for caught up, since it lacks nothing while the group is idle. "replicas" and
// "number" are numbers of brokers.
func standsInForSick(brokers []apitypes.Broker, replicas []uint64, number uint64) bool {
	fit, hasSick := 0, false
	for _, b := range brokers {
		switch {
		case b.Number == number || !slices.Contains(replicas, b.Number):
		case b.Health != nil && (b.Health.SitsOut || b.Health.State == apitypes.Stalled):
			hasSick = true
		case b.Running && b.State != string(memberlist.Draining):
			fit++
		}
	}
	return hasSick && slices.Contains(replicas, number) && 2*fit <= len(replicas)
}

// needed returns each group's leader, and for each group the brokers that must keep running. A group's
// list is nil if its leader did not answer.
func (s *Source) needed(groups int) (leaders []string, needed [][]string) {
	leaders, needed = make([]string, groups), make([][]string, groups)
	ctx, cancel := context.WithTimeout(s.Life.Context(), answerTime)
	defer cancel()
	living := s.Membership.Peers.Living()
	var asking sync.WaitGroup
	for g := range groups {
		w := s.Gateways.Get(entry.GroupID(g))
		if w == nil {
			continue
		}
		leaders[g], _ = w.Known()
		if !slices.Contains(living, leaders[g]) {
			continue
		}
		asking.Go(func() {
			ids, err := w.Requests.Needed(ctx)
			if err != nil {
				return
			}
			needed[g] = []string{leaders[g]}
			for _, id := range ids {
				needed[g] = append(needed[g], s.Layout.Name(id))
			}
		})
	}
	asking.Wait()
	return leaders, needed
}

// replicasOn counts the queue groups that a broker has a replica of. While a group is being rebalanced,
// its replicas are counted on the brokers that had them before the rebalance.
func replicasOn(m *memberlist.Members, number uint64) (replicas int) {
	for _, p := range m.Groups[1:] {
		has := p.Brokers
		if len(p.Before) > 0 {
			has = p.Before
		}
		if slices.Contains(has, number) {
			replicas++
		}
	}
	return replicas
}

// withPlacement adds the group's members, and the brokers that are gaining or losing a replica.
func (s *Source) withPlacement(group apitypes.Group) apitypes.ClusterGroup {
	id, members := entry.GroupID(group.ID), s.Layout.Members()
	brokers := s.Layout.BrokersOf(id)
	if group.Leader != s.Name && !s.Membership.Peers.Trusted(group.Leader) { // A replica without a vote never forgets its leader.
		group.Leader = ""
	}
	g := apitypes.ClusterGroup{Group: group, Kind: "queues", Preferred: brokers[0], Members: brokers}
	if id == entry.Topology {
		g.Kind = "topology"
	}
	if int(id) >= len(members.Groups) {
		return g
	}
	p, change := members.Groups[id], apitypes.Rebalance{From: []string{}, To: []string{}}
	g.Fixed = p.Fixed
	if len(p.Before) == 0 {
		return g
	}
	for _, number := range p.Replicas() {
		name := members.Member(number).Name
		switch {
		case !slices.Contains(p.Brokers, number):
			change.From = append(change.From, name)
		case !slices.Contains(p.Before, number):
			change.To = append(change.To, name)
		}
	}
	if len(change.From)+len(change.To) > 0 {
		g.Rebalance = &change
	}
	return g
}
