package balance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
)

const (
	// NearLimit is the share of a loop's time, or of a broker's processors, from which it is strained.
	NearLimit = 0.8
	// leastStored is the size of the queues below which no disk counts as strained.
	leastStored = 256 << 20
	// mirrorShare is about what a mirror spends on a unit of work, if the leader spends 1.
	mirrorShare = 0.5
	// maxUnitTime is more CPU time than a unit of work ever takes, in seconds. A broker that is busy beside much less
	// work is busy with something else, such as logins.
	maxUnitTime = 400e-6
	// movableShare is the part of a strained broker's usage that counts as the queues'. Its clients cause the rest.
	movableShare = 0.5
	// A plan must take leastGain of the strained load away. It stops once a move would change less than leastStep.
	leastGain, leastStep = 0.1, 0.05
	// maxMoved bounds the queues of one remedy. They move in about half a minute.
	maxMoved = 512
)

// FillsDisk reports whether a broker's queues have taken half of the space that they may use.
func FillsDisk(stored, room int64) bool { return stored >= leastStored && stored >= room }

// strain describes a resource that is short. Its users are brokers, or the loops of groups.
type strain struct {
	user   string
	broker string // the user, or the leader of that group
	reason string
	usage  map[string]float64 // as measured, for each user; 1 is the limit
	// size returns how much of the resource a family takes.
	size func(load.Family) float64
	// shares returns the load that a size of 1 in a group puts on each user.
	shares func(*group) map[string]float64
	// allows reports whether a family may go to a group, apart from this resource.
	allows func(load.Family, *group) bool
}

// strains returns what is short at a group's brokers.
func (m *model) strains(g *group) (all []strain) {
	if s, isShort := m.diskStrain(g); isShort {
		all = append(all, s)
	}
	if g.Loop >= NearLimit && g.work*maxUnitTime >= g.Loop {
		all = append(all, m.loopStrain(g))
	}
	if g.leader.usage() >= NearLimit && g.work*maxUnitTime >= g.leader.Cores {
		all = append(all, m.processorStrain(g))
	}
	return all
}

// usage returns the share of its processors that a broker uses.
func (r *Report) usage() float64 { return r.Cores / r.Processors }

func workOf(f load.Family) float64 { return f.Work }

func percent(share float64) string { return fmt.Sprintf("%.0f %%", 100*min(share, 1)) }

func (m *model) processorStrain(from *group) strain {
	s := strain{
		user: from.leader.Broker, broker: from.leader.Broker, usage: make(map[string]float64), size: workOf,
		reason: fmt.Sprintf("%s used %s of its processors", from.leader.Broker, percent(from.leader.usage())),
		allows: func(f load.Family, to *group) bool { return f.Bytes <= maxBacklog && to.Loop < NearLimit },
	}
	s.shares = func(g *group) map[string]float64 {
		shares := make(map[string]float64)
		for _, b := range g.brokers {
			shares[b.Broker] = mirrorShare / b.Processors
		}
		shares[g.leader.Broker] = 1 / g.leader.Processors
		return shares
	}
	for _, g := range m.groups {
		for _, b := range g.brokers {
			s.usage[b.Broker] = b.usage()
		}
	}
	return s
}

func (m *model) loopStrain(from *group) strain {
	s := strain{
		user: fmt.Sprint(from.ID), broker: from.leader.Broker, usage: make(map[string]float64), size: workOf,
		reason: fmt.Sprintf("group %d was busy %s of the time", from.ID, percent(from.Loop)),
		shares: func(g *group) map[string]float64 { return map[string]float64{fmt.Sprint(g.ID): 1} },
		allows: func(f load.Family, to *group) bool { return f.Bytes <= maxBacklog && to.leader.usage() < NearLimit },
	}
	for _, g := range m.groups {
		s.usage[fmt.Sprint(g.ID)] = g.Loop
	}
	return s
}

// storedAt returns the bytes of the queues that a broker has a replica of.
func (m *model) storedAt(b *Report) (bytes int64) {
	for _, g := range m.groups {
		if slices.Contains(g.brokers, b) {
			bytes += int64(g.bytes)
		}
	}
	return bytes
}

// diskStrain describes the fullest disk among a group's brokers.
func (m *model) diskStrain(from *group) (s strain, isShort bool) {
	s = strain{
		usage: make(map[string]float64), size: func(f load.Family) float64 { return float64(f.Bytes) },
		allows: func(_ load.Family, to *group) bool { return to.Loop < NearLimit && to.leader.usage() < NearLimit },
	}
	space := make(map[string]float64)
	for _, g := range m.groups {
		for _, b := range g.brokers {
			stored := m.storedAt(b)
			space[b.Broker] = float64(stored + max(b.DiskRoom, 1))
			s.usage[b.Broker] = float64(stored) / space[b.Broker]
		}
	}
	s.shares = func(g *group) map[string]float64 {
		shares := make(map[string]float64)
		for _, b := range g.brokers {
			shares[b.Broker] = 1 / space[b.Broker]
		}
		return shares
	}
	fullest := slices.MaxFunc(from.brokers, func(a, b *Report) int { return cmp.Compare(s.usage[a.Broker], s.usage[b.Broker]) })
	s.user, s.broker = fullest.Broker, fullest.Broker
	s.reason = fmt.Sprintf("the queues filled %s of the disk space of %s", percent(s.usage[s.user]), s.user)
	return s, FillsDisk(m.storedAt(fullest), fullest.DiskRoom)
}

// evening is the state of evenOut.
type evening struct {
	strain
	before, now map[string]float64 // each user's load, counted from the families
	changes     []change
}

// change holds how the users' loads change if a size of 1 moves to a group.
type change struct {
	to    *group
	users map[string]float64
}

// evenOut moves a group's families away, the largest first, for as long as each move lowers the highest load that it
// touches. It returns nothing unless the strained user gains enough.
func (m *model) evenOut(from *group, s strain) (moves []Move) {
	e := m.newEvening(from, s)
	families := from.side(func(f load.Family) bool { return s.size(f) > 0 && m.mayMove(f) })
	slices.SortStableFunc(families, func(a, b load.Family) int { return cmp.Compare(s.size(b), s.size(a)) })
	left, least, moved := s.sum(families), leastStep*s.sum(from.Families), 0
	for _, f := range families {
		if left < least {
			break
		}
		left -= s.size(f)
		best := e.bestChange(f)
		if best == nil || moved+len(f.Queues) > maxMoved {
			continue
		}
		for user, share := range best.users {
			e.now[user] += share * s.size(f)
		}
		best.to.admit(f)
		moved += len(f.Queues)
		moves = withMove(moves, Move{f.Queues, from.ID, best.to.ID, s.reason})
	}
	if e.now[s.user] > (1-leastGain)*e.before[s.user] && moved < maxMoved {
		return nil
	}
	return moves
}

func (s strain) sum(families []load.Family) (size float64) {
	for _, f := range families {
		size += s.size(f)
	}
	return size
}

func (m *model) newEvening(from *group, s strain) *evening {
	e := &evening{strain: s, before: make(map[string]float64)}
	for _, g := range m.groups {
		users, size := s.shares(g), s.sum(g.Families)
		for user, share := range users {
			e.before[user] += share * size
		}
		for user, share := range s.shares(from) {
			users[user] -= share
		}
		if users[s.user] < 0 {
			e.changes = append(e.changes, change{g, users})
		}
	}
	e.now = maps.Clone(e.before)
	return e
}

// bestChange returns the change after which the users that gain a family have the lowest load, or nil if none helps.
func (e *evening) bestChange(f load.Family) (best *change) {
	lowest := (1 - leastStep) * e.now[e.user]
	for i := range e.changes {
		c := &e.changes[i]
		if peak, fits := e.peak(c, e.size(f)); fits && peak < lowest && c.to.suits(f) && e.allows(f, c.to) {
			best, lowest = c, peak
		}
	}
	return best
}

// peak returns the highest load among the users that gain from a change. It also reports whether they all have the
// room: each must be expected to stay below the usage of the strained one.
func (e *evening) peak(c *change, size float64) (peak float64, fits bool) {
	usagePerLoad := movableShare * e.usage[e.user] / e.before[e.user]
	for user, share := range c.users {
		if share <= 0 {
			continue
		}
		after := e.now[user] + share*size
		if e.usage[user]+(after-e.before[user])*usagePerLoad >= e.usage[e.user] {
			return 0, false
		}
		peak = max(peak, after)
	}
	return peak, true
}
