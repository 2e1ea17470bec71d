package balance

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// comfort is the share of a loop's time, and of its leader's processors, up to which a group takes strays.
const comfort = 0.6

// Strays are the queues of one vhost that are outside the group with most of its queues.
type Strays struct {
	Home   entry.GroupID
	Queues []Stray
}

// Stray is a queue with its present group.
type Stray struct {
	ID    entry.QueueID
	Group entry.GroupID
}

// gather brings the strays of each vhost home, unless they would strain that group. It leaves out those that are
// large, and keeps floods and quiet queues apart.
func (m *model) gather(vhosts []Strays) (moves []Move) {
	groups, families := make(map[entry.GroupID]*group), make(map[entry.QueueID]load.Family)
	for _, g := range m.groups {
		groups[g.ID] = g
		for _, f := range g.Families {
			for _, q := range f.Queues {
				families[q] = f
			}
		}
	}
	addedLoop, addedCores := make(map[*group]float64), make(map[*Report]float64)
	for _, vhost := range vhosts {
		home := groups[vhost.Home]
		coming := slices.DeleteFunc(slices.Clone(vhost.Queues), func(q Stray) bool {
			f, from := families[q.ID], groups[q.Group]
			isLight := m.mayMove(f) && f.Bytes <= maxBacklog && !nearsFlood(f)
			return home == nil || from == nil || from.isPinned || m.stays[q.ID] || !isLight || !home.suits(f)
		})
		if len(coming) == 0 {
			continue
		}
		loop, cores := addedLoop[home], addedCores[home.leader]
		for _, q := range coming {
			if f, from := families[q.ID], groups[q.Group]; f.Work > 0 {
				part := f.Work / float64(len(f.Queues)) / from.work
				loop += part * from.Loop
				cores += part * from.leader.Cores * home.leaderShareOf(from)
			}
		}
		if home.Loop+loop > comfort || (home.leader.Cores+cores)/home.leader.Processors > comfort {
			continue
		}
		addedLoop[home], addedCores[home.leader] = loop, cores
		for _, q := range coming {
			moves = withMove(moves, Move{[]entry.QueueID{q.ID}, q.Group, home.ID, "the other queues of the vhost are there"})
		}
	}
	return moves
}

// leaderShareOf returns which part of another leader's cost this group's leader would add, if it took that work over.
func (g *group) leaderShareOf(other *group) float64 {
	switch {
	case other.leader == g.leader:
		return 0
	case slices.Contains(other.brokers, g.leader):
		return 1 - mirrorShare
	}
	return 1
}
