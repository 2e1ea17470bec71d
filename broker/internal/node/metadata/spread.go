package metadata

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// spreadInterval is how often the topology's leader checks whether queues should change groups.
	// spreadPause is the delay after a failed attempt.
	spreadInterval = time.Second
	spreadPause    = 10 * time.Second
	// maxSpread limits how many queues are relocated together, because their publishers must wait meanwhile.
	maxSpread = 32
)

// Spread evens out the groups' queue counts after an operator has added groups, while this broker leads the
// topology. At other times it moves nothing, however uneven the groups become.
func (m *Store) Spread() {
	pause := spreadInterval
	for base.Sleep(m.Context, pause) == nil {
		pause = spreadInterval
		leader, _ := m.Gateways.Get(entry.Topology).Known()
		if leader == m.Layout.Self() && !m.SpreadSome() {
			pause = spreadPause
		}
	}
}

// SpreadSome relocates one batch of queues if necessary. It returns false if that failed.
func (m *Store) SpreadSome() bool {
	members := m.Members()
	if members == nil || !members.Spreading {
		return true
	}
	var queues []entry.QueueID
	var to entry.GroupID
	m.View(func(s *topology.State) { queues, to = toSpread(s, len(members.Groups)-1) })
	ctx, cancel := context.WithTimeout(m.Context, 2*holdTime)
	defer cancel()
	if to == 0 {
		return m.endSpreading(ctx, members) == nil
	}
	if len(queues) == 0 {
		return true
	}
	relocated, err := m.RelocateQueues(ctx, queues, to)
	if err != nil {
		m.Logger.Debug("can't move queues to another group yet", "group", to, "err", err)
		return false
	}
	m.Logger.Info("moving queues to even out the groups", "queues", len(relocated), "to", to)
	return true
}

// endSpreading records that the queues are spread, unless the members have changed meanwhile.
func (m *Store) endSpreading(ctx context.Context, known *topology.Members) error {
	next := known.NextVersion()
	next.Spreading = false
	_, err := m.Change(ctx, topology.AppendPutMembers(raftgroup.TakeOps(), next))
	return err
}

// toSpread chooses queues of one group for the emptiest of the given number of groups, and returns them with
// that group. The fullest group that has movable queues gives them. The destination is 0 if no move would make
// the groups more even. The list is empty while all candidates are still being relocated.
func toSpread(s *topology.State, groups int) (queues []entry.QueueID, to entry.GroupID) {
	emptiest := entry.GroupID(1)
	for g := emptiest; int(g) <= groups; g++ {
		if s.QueuesIn(g) < s.QueuesIn(emptiest) {
			emptiest = g
		}
	}
	from, surplus := entry.GroupID(0), 1
	candidates := slices.DeleteFunc(s.AllQueues(), staysInItsGroup)
	for _, q := range candidates {
		if more := s.QueuesIn(q.Group) - s.QueuesIn(emptiest); more > surplus {
			from, surplus = q.Group, more
		}
	}
	if from == 0 {
		return nil, 0
	}
	for _, q := range candidates {
		if q.Group == from && q.Home().IsSettled() && len(queues) < min(surplus/2, maxSpread) {
			queues = append(queues, q.ID)
		}
	}
	return queues, emptiest
}

// staysInItsGroup reports whether spreading leaves a queue alone. A queue that is ordered by key delivers nothing
// during a relocation, until its slowest consumer has acked. One that deduplicates without a window can move
// only while it is empty.
func staysInItsGroup(q *topology.Queue) bool {
	if q.Group >= entry.Volatile || q.IsStream() || queueargs.LeaderLocator(q) == "client-local" || q.GroupHeader() != "" {
		return true
	}
	d := queueargs.Settings(q).Deduplication
	return d.Header != "" && d.Size == 0
}
