package balance

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// maxStateBytes bounds the state of a queue that may move. Its clients then pause for about 0.2 s at most.
	maxStateBytes = 256 << 10
	// maxBacklog bounds the messages of a family that may move, unless the move is for their sake.
	maxBacklog = 256 << 20
)

// Report is what one broker has measured. Brokers send it as JSON.
type Report struct {
	Broker, Release string
	HasAlarm        bool
	// IsStarved is set if the broker has mostly waited for a processor.
	IsStarved bool
	// Cores is the CPU time that the broker has used in a second, and Processors the most that it may use.
	Cores, Processors float64
	// DiskRoom is how many bytes the broker may write before its disk alarm.
	DiskRoom int64
	Groups   []load.Group // those that it leads
}

// Cluster is all that Plan knows.
type Cluster struct {
	// Reports has one element for each broker, in a fixed order.
	Reports []Report
	// Replicas lists the brokers of each queue group. Pinned has the groups whose brokers an operator has chosen.
	// No queue enters or leaves those.
	Replicas map[entry.GroupID][]string
	Pinned   map[entry.GroupID]bool
	// Stays has the queues that must not move.
	Stays map[entry.QueueID]bool
	// Strained is a broker that has been strained for a while. Only its own strains count, so that no two brokers
	// take the same moves. With "", all strains count.
	Strained string
	// Strays lists the queues to gather, if no broker is strained.
	Strays []Strays
}

// Move takes queues from one group to another.
type Move struct {
	Queues   []entry.QueueID
	From, To entry.GroupID
	Reason   string // a sentence for operators
}

// Plan returns the moves that remedy one strain, or else those that gather the strays. It returns none during an alarm
// or an upgrade, or if a report is missing. It takes O(families · groups) time.
func Plan(c Cluster) []Move {
	if !c.IsFit() {
		return nil
	}
	m := newModel(c)
	for _, g := range m.groups {
		if g.isPinned {
			continue
		}
		if moves := m.relieve(g, c.Strained); len(moves) > 0 {
			return moves
		}
	}
	return m.gather(c.Strays)
}

// IsFit reports whether all brokers and groups are measured, all brokers run one release, and none has an alarm.
func (c Cluster) IsFit() bool {
	reported, leaders := make(map[string]bool), make(map[entry.GroupID]int)
	for _, r := range c.Reports {
		if r.HasAlarm || r.Release != c.Reports[0].Release || r.Processors <= 0 {
			return false
		}
		reported[r.Broker] = true
		for _, g := range r.Groups {
			leaders[g.ID]++
		}
	}
	for id, brokers := range c.Replicas {
		if leaders[id] != 1 || slices.ContainsFunc(brokers, func(name string) bool { return !reported[name] }) {
			return false
		}
	}
	return len(leaders) == len(c.Replicas)
}

// model is a Cluster with its groups in order.
type model struct {
	groups []*group
	stays  map[entry.QueueID]bool
}

type group struct {
	load.Group
	leader   *Report
	brokers  []*Report // including the leader
	isPinned bool
	// These fields sum the families up.
	work, bytes        float64
	hasFlood, hasQuiet bool
}

// newModel REQUIRES: c.IsFit.
func newModel(c Cluster) *model {
	m, reports := &model{stays: c.Stays}, make(map[string]*Report)
	for i := range c.Reports {
		reports[c.Reports[i].Broker] = &c.Reports[i]
	}
	for i := range c.Reports {
		for _, measured := range c.Reports[i].Groups {
			g := &group{Group: measured, leader: &c.Reports[i], isPinned: c.Pinned[measured.ID]}
			g.Loop = min(g.Loop, g.leader.Cores)
			for _, name := range c.Replicas[g.ID] {
				g.brokers = append(g.brokers, reports[name])
			}
			for _, f := range g.Families {
				g.work += f.Work
				g.bytes += float64(f.Bytes)
				g.admit(f)
			}
			m.groups = append(m.groups, g)
		}
	}
	slices.SortFunc(m.groups, func(a, b *group) int { return cmp.Compare(a.ID, b.ID) })
	return m
}

// relieve returns the moves of the first remedy that helps a group. The broker is Cluster.Strained.
func (m *model) relieve(g *group, broker string) []Move {
	counts := func(strained string) bool { return broker == "" || broker == strained }
	if moves := m.endFlood(g); len(moves) > 0 && counts(g.leader.Broker) {
		return moves
	}
	for _, s := range m.strains(g) {
		if !counts(s.broker) {
			continue
		}
		if moves := m.evenOut(g, s); len(moves) > 0 {
			return moves
		}
	}
	return nil
}

// mayMove reports whether a family can move without a long pause.
func (m *model) mayMove(f load.Family) bool {
	return f.StateBytes <= maxStateBytes && !slices.ContainsFunc(f.Queues, func(q entry.QueueID) bool { return m.stays[q] })
}

// withMove adds queues to the move that has the same groups and the same reason, or to a new one.
func withMove(moves []Move, add Move) []Move {
	i := slices.IndexFunc(moves, func(m Move) bool { return m.From == add.From && m.To == add.To && m.Reason == add.Reason })
	if i < 0 {
		add.Queues = slices.Clone(add.Queues)
		return append(moves, add)
	}
	moves[i].Queues = append(moves[i].Queues, add.Queues...)
	return moves
}
