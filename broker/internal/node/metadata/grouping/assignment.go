package grouping

import (
	"math"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Assigner owns the choice of a group for each new queue. It is safe for concurrent use.
type Assigner struct {
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	layout   *placement.Layout
	missing  func() []string
	isEven   bool // no queue joins the others of its vhost

	mu sync.Mutex
	// declaring holds the choice for each queue that this broker is declaring. Such a queue may not be registered
	// yet. Without this record, queues that are declared concurrently would all go to the same group.
	declaring map[entry.QueueID]assigned
}

type assigned struct {
	vhostGroup
	isStream bool
}

type vhostGroup struct {
	vhost string
	group entry.GroupID
}

func assignedTo(g entry.GroupID, q *topology.Queue) assigned {
	return assigned{vhostGroup{q.Vhost, g}, q.IsStream()}
}

// NewAssigner returns an Assigner that chooses among the layout's queue groups. The function missing returns the brokers
// that are out of reach. With isEven, the groups get about equally many queues.
func NewAssigner(
	t Topology, gateways *base.Table[entry.GroupID, *gateway.Client], layout *placement.Layout, missing func() []string, isEven bool,
) *Assigner {
	return &Assigner{
		topology: t, gateways: gateways, layout: layout, missing: missing, isEven: isEven, declaring: make(map[entry.QueueID]assigned),
	}
}

// Assign chooses the group of a new queue. The caller must call the returned function once the queue is registered
// or the declare has failed. A queue that needs no disk goes to this broker's in-memory group. For a queue on disk,
// the queue's leader locator (a setting known from RabbitMQ) decides:
//   - "client-local": the emptiest group whose preferred leader is this broker
//   - "balanced", "least-leaders", "min-masters", "random": the emptiest of all groups
//   - no locator: the group with the other queues of its vhost (together.go)
//
// A stream without a locator, and any such queue if the placement is even, is treated like "client-local", unless
// that group has too many more queues than the emptiest group.
//
// Unless a stream is "client-local", only the brokers that lead the fewest streams are considered. A stream never
// changes its group, so a bad choice would last. Besides, the partitions of a super stream are meant to spread its
// load over the brokers.
//
// Two brokers that declare at the same time may take the same group for the emptiest. Preventing that would cost each
// declare a round trip to the topology's leader. The method takes O(groups + pending declares) time.
func (a *Assigner) Assign(q *topology.Queue) (chosen entry.GroupID, done func()) {
	if !q.WantsStorage() {
		return a.layout.VolatileGroup(a.layout.Self()), func() {}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.eachAssigned([]*topology.Queue{q}, func(_ *topology.Queue, group entry.GroupID) { chosen = group })
	a.declaring[q.ID] = assignedTo(chosen, q)
	return chosen, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.declaring, q.ID)
	}
}

// AssignAll sets the field Group of each queue, by the rules of Assign. REQUIRES: all the queues need a disk.
func (a *Assigner) AssignAll(queues []*topology.Queue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.eachAssigned(queues, func(q *topology.Queue, group entry.GroupID) { q.Group = group })
}

// eachAssigned chooses a group for each queue on disk, and calls fn with the queue and the group. Each
// choice takes the earlier choices into account. REQUIRES: mu held.
func (a *Assigner) eachAssigned(queues []*topology.Queue, fn func(*topology.Queue, entry.GroupID)) {
	// A group is a candidate only if it has had a leader, and has a majority. Otherwise the declare would wait.
	missing := a.missing()
	healthy, queuesIn := make(map[entry.GroupID]bool), make(map[entry.GroupID]int)
	for id := range a.layout.QueueGroups() {
		_, term := a.gateways.Get(id).Known()
		healthy[id] = term > 0 && a.hasMajority(id, missing)
	}
	streams, ofVhost := make(map[entry.GroupID]int), make(map[vhostGroup]int)
	count := func(choice assigned) {
		queuesIn[choice.group]++
		if choice.isStream {
			streams[choice.group]++
		} else {
			ofVhost[choice.vhostGroup]++
		}
	}
	a.topology.View(func(s *topology.State) {
		for id := range healthy {
			queuesIn[id], streams[id] = s.Registry().QueuesIn(id), s.Registry().StreamsIn(id)
			for _, q := range queues {
				ofVhost[vhostGroup{q.Vhost, id}] = s.Registry().VhostQueuesIn(q.Vhost, id)
			}
		}
		for other, choice := range a.declaring {
			if s.QueueByID(other) == nil { // Registered queues are counted above.
				count(choice)
			}
		}
	})
	inAll := func(id entry.GroupID) int { return queuesIn[id] }
	for _, q := range queues {
		var chosen entry.GroupID
		if a.joinsVhost(q) {
			chosen = homeAmong(a.among(healthy), func(id entry.GroupID) int { return ofVhost[vhostGroup{q.Vhost, id}] }, inAll)
		} else {
			candidates := a.candidatesFor(q, healthy, streams)
			chosen = a.layout.ChooseGroup(queueargs.LeaderLocator(q), func(id entry.GroupID) bool { return candidates[id] }, inAll)
		}
		count(assignedTo(chosen, q))
		fn(q, chosen)
	}
}

// among returns the healthy groups, or all groups if none is healthy.
func (a *Assigner) among(healthy map[entry.GroupID]bool) []entry.GroupID {
	if groups := slices.DeleteFunc(byLeader(a.layout), func(id entry.GroupID) bool { return !healthy[id] }); len(groups) > 0 {
		return groups
	}
	return byLeader(a.layout)
}

// candidatesFor narrows the healthy groups for a stream.
func (a *Assigner) candidatesFor(q *topology.Queue, healthy map[entry.GroupID]bool, streams map[entry.GroupID]int) map[entry.GroupID]bool {
	if !q.IsStream() || queueargs.LeaderLocator(q) == "client-local" {
		return healthy
	}
	// withFewestStreams compares brokers, by the streams in all groups that each should lead. While a broker is
	// drained, other brokers lead its groups, but only until it is back. That comparison would then judge those
	// groups by their temporary leaders. So first narrow the candidates to the groups that have the fewest
	// streams themselves.
	if a.hasDrainedBroker() {
		healthy = emptiestOf(healthy, func(id entry.GroupID) int { return streams[id] })
	}
	return a.withFewestStreams(healthy, streams)
}

// hasMajority reports whether most of a group's voters are in reach. A joining broker has no vote yet.
func (a *Assigner) hasMajority(g entry.GroupID, missing []string) bool {
	if len(missing) == 0 {
		return true
	}
	voters := slices.DeleteFunc(slices.Clone(a.layout.BrokersOf(g)), a.layout.IsJoining)
	return placement.IsMajority(voters, func(name string) bool { return !slices.Contains(missing, name) })
}

func (a *Assigner) hasDrainedBroker() bool {
	members := a.layout.Members()
	return members != nil && slices.ContainsFunc(members.Brokers, func(b memberlist.Member) bool { return b.State == memberlist.Draining })
}

// withFewestStreams returns those of the candidates whose preferred leader has the fewest streams.
func (a *Assigner) withFewestStreams(candidates map[entry.GroupID]bool, streams map[entry.GroupID]int) map[entry.GroupID]bool {
	leaders, ofBroker := make(map[entry.GroupID]string), make(map[string]int)
	for id, n := range streams {
		if brokers := a.layout.BrokersOf(id); len(brokers) > 0 {
			leaders[id] = brokers[0] // The preferred leader comes first.
			ofBroker[brokers[0]] += n
		}
	}
	return emptiestOf(candidates, func(id entry.GroupID) int { return ofBroker[leaders[id]] })
}

// emptiestOf returns those of the candidates that have the lowest count.
func emptiestOf(candidates map[entry.GroupID]bool, count func(entry.GroupID) int) map[entry.GroupID]bool {
	fewest := math.MaxInt
	for id, isCandidate := range candidates {
		if isCandidate {
			fewest = min(fewest, count(id))
		}
	}
	emptiest := make(map[entry.GroupID]bool)
	for id, isCandidate := range candidates {
		emptiest[id] = isCandidate && count(id) == fewest
	}
	return emptiest
}
