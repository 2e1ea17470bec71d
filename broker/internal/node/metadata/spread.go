package metadata

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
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

// Spread relocates queues between groups to even out the queue counts, while this broker leads the
// topology. After groups are added, as when a standalone broker becomes a cluster, it evens out the
// counts fully. At other times it tolerates the imbalance that comes from assigning queues near
// their clients.
func (m *Store) Spread() {
	pause := spreadInterval
	for base.Sleep(m.Context, pause) == nil {
		pause = spreadInterval
		leader, _ := m.Gateways.Get(entry.Topology).Known()
		if leader == m.Layout.Self() && !m.spreadSome() {
			pause = spreadPause
		}
	}
}

// spreadSome relocates one batch of queues if necessary. It returns false if that failed.
func (m *Store) spreadSome() bool {
	allowed := cluster.MostUneven
	if m.evenly.Load() {
		allowed = 1
	}
	var queues []entry.QueueID
	var to entry.GroupID
	m.View(func(s *topology.State) { queues, to = m.toSpread(s, allowed) })
	if to == 0 {
		m.evenly.Store(false)
	}
	if len(queues) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(m.Context, 2*holdTime)
	defer cancel()
	relocated, err := m.RelocateQueues(ctx, queues, to)
	if err != nil {
		m.Logger.Debug("can't move queues to another group yet", "group", to, "err", err)
		return false
	}
	m.Logger.Info("moving queues to even out the groups", "queues", len(relocated), "to", to)
	return true
}

// toSpread chooses queues to relocate from the fullest group to the emptiest, and returns them with
// the destination group. The destination is 0 if the difference between the queue counts of these
// two groups is within the allowed limit. The list is empty while all candidates are still being
// relocated.
func (m *Store) toSpread(s *topology.State, allowed int) (queues []entry.QueueID, to entry.GroupID) {
	groups := slices.Collect(m.Layout.QueueGroups())
	byQueues := func(a, b entry.GroupID) int { return s.QueuesIn(a) - s.QueuesIn(b) }
	from, to := slices.MaxFunc(groups, byQueues), slices.MinFunc(groups, byQueues)
	more := s.QueuesIn(from) - s.QueuesIn(to)
	if more <= allowed {
		return nil, 0
	}
	for _, q := range s.AllQueues() {
		// A queue that is ordered by key delivers nothing during a relocation, until its slowest consumer has acked.
		stays := queueargs.LeaderLocator(q) == "client-local" || q.GroupHeader() != "" || q.IsStream()
		if q.Group == from && q.Home().IsSettled() && !stays && len(queues) < min(more/2, maxSpread) {
			queues = append(queues, q.ID)
		}
	}
	return queues, to
}
