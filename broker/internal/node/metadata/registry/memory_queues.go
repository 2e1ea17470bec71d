package registry

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// MemoryQueues owns the cleanup after a broker's process has ended or is lost. The in-memory queues of that
// process are gone, but they are still registered, and requests may still wait for their group.
type MemoryQueues struct {
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	layout   *placement.Layout
	observer Observer
}

// DeleteMemoryQueues unregisters a broker's in-memory queues, except those of the broker process
// with the given boot id. Each of the other queues was lost when the process that held it ended.
func (m *MemoryQueues) DeleteMemoryQueues(ctx context.Context, broker string, boot uint64) error {
	return m.deleteMemoryQueues(ctx, m.layout.VolatileGroup(broker), topology.Fence{}, func(q *topology.Queue) bool { return q.Boot != boot })
}

// DeleteLostQueues unregisters the chosen queues of a lost broker's in-memory group. The topology's leader calls it with
// its own raft term when it can't reach that broker. The ops have no effect in a later term, because the broker may
// have reached that term's leader.
func (m *MemoryQueues) DeleteLostQueues(ctx context.Context, group entry.GroupID, term uint64, isLost func(*topology.Queue) bool) error {
	return m.deleteMemoryQueues(ctx, group, topology.TermFence(term), isLost)
}

// deleteMemoryQueues unregisters the chosen queues of a group while the fence holds. The topology keeps those that a
// move has handed over. It costs O(all queues), unless the group has none.
func (m *MemoryQueues) deleteMemoryQueues(ctx context.Context, group entry.GroupID, fence topology.Fence, isLost func(*topology.Queue) bool) error {
	var gone []*topology.Queue
	var level uint64
	m.topology.View(func(s *topology.State) {
		level = s.FormatLevel()
		if s.Registry().QueuesIn(group) > 0 {
			gone = slices.DeleteFunc(s.Registry().All(), func(q *topology.Queue) bool { return q.Group != group || !isLost(q) })
		}
	})
	for part := range slices.Chunk(gone, maxUnregistered) {
		ops := fencedOps(fence)
		for _, q := range part {
			ops = topology.AppendDeleteLostQueue(ops, q, level)
		}
		// Don't retry in the background: the broker may reconnect meanwhile, and must then keep its queues.
		if err := m.topology.Record(because(ctx, journal.ViaBroker), ops); err != nil {
			return err
		}
	}
	return nil
}

// GiveUpIfEmpty ends the requests that wait for the deleted queues of a lost broker's in-memory group. If no queue is
// left, it gives the whole group up, and returns true.
func (m *MemoryQueues) GiveUpIfEmpty(group entry.GroupID) (isEmpty bool) {
	client := m.gateways.Get(group)
	endRequests := client.EndGone
	// Decide under the topology's lock, so that no queue can be registered after the check.
	m.topology.View(func(s *topology.State) {
		isEmpty = s.Registry().QueuesIn(group) == 0
		if isEmpty {
			client.MarkGone()
		} else {
			endRequests = client.TakeDeleted(func(id entry.QueueID) bool { return s.QueueByID(id) != nil })
		}
	})
	endRequests()
	return isEmpty
}

// Count returns the number of a group's queues that end with their broker.
func (m *MemoryQueues) Count(group entry.GroupID) (n int) {
	m.topology.View(func(s *topology.State) {
		n = s.Registry().QueuesIn(group)
		for _, q := range s.Registry().Relocating() {
			if q.Group == group && !q.EndsWithBroker() {
				n--
			}
		}
	})
	return n
}

// Revive undoes GiveUpIfEmpty for the groups of newly registered queues. Such a queue shows that the lost broker is
// back, so requests must wait for its group again. REQUIRES: the topology's write lock is held.
func (m *MemoryQueues) Revive(added []*topology.Queue) {
	for _, q := range added {
		if client := m.gateways.Get(q.Group); client != nil && client.Revive() {
			m.observer.OnRevived(q.Broker, q.Group)
		}
	}
}
