package metadata

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// removalInterval is the time between attempts; removalTimeout is the timeout of one attempt.
	removalInterval = time.Second
	removalTimeout  = 3 * time.Second
	// maxQueryTime limits the time spent asking a group which queues it still has. Queues that the
	// group lacks must be unregistered soon afterwards, because its answers go stale.
	maxQueryTime = 300 * time.Millisecond
	// maxOwners limits how many closed connections are remembered. It applies only to connections that
	// own no queue in the local topology. Such a connection may still own a queue that was registered
	// while this broker was partitioned.
	maxOwners = 1 << 16
)

// removals holds the queues that wait to be unregistered until the topology has a majority again.
// There are two kinds: queues that may have been deleted in their group, and the exclusive queues
// of closed connections.
//
// The ops that unregister these queues must not wait in a gateway for a new leader. By the time a
// leader is elected, a queue may have been recreated (see Store.Reconcile) and may have messages.
// So each attempt asks the group again whether it has the queue. A fence stops an attempt that arrives late.
type removals struct {
	mu sync.Mutex
	// The queues map cannot outgrow the queue registry. Each queue in the map was still registered
	// when it was added, or during the last attempt that reached the topology's leader.
	queues map[entry.QueueID]*topology.Queue
	owners map[string]struct{}
	// running is true while finishRemovals runs.
	running bool
}

// unregister removes a queue from the registry after its group has deleted it. On failure it
// retries in the background. A queue that was recreated meanwhile stays registered.
// REQUIRES: the caller took the fence from repairFence before the deletion.
func (m *Store) unregister(ctx context.Context, q *topology.Queue, fence topology.Fence) error {
	err := m.tryUnregister(ctx, fence, q)
	if mayRepeat(err) {
		err = m.unregisterMissing(ctx, q)
	}
	if err != nil {
		m.unregisterLater(q)
	}
	return err
}

// UnregisterMissing removes a queue from the registry if its group no longer has it. The caller has only found
// the queue missing, so the journal doesn't name it as the author.
func (m *Store) UnregisterMissing(ctx context.Context, q *topology.Queue) error {
	return m.unregisterMissing(because(ctx, journal.ViaBroker), q)
}

func (m *Store) unregisterMissing(ctx context.Context, q *topology.Queue) error {
	for {
		fence := m.repairFence()
		if _, err := m.counted(ctx, q); !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
		err := m.tryUnregister(ctx, fence, q)
		if !mayRepeat(err) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// tryUnregister makes one attempt to remove queues from the registry. It returns topology.ErrFenced if
// a repair has come between, so that the groups must be asked again.
func (m *Store) tryUnregister(ctx context.Context, fence topology.Fence, queues ...*topology.Queue) error {
	if journal.RequesterOf(ctx) == nil {
		ctx = because(ctx, journal.ViaBroker)
	}
	ops := fencedOps(fence)
	for _, q := range queues {
		ops = topology.AppendDeleteQueue(ops, q.Vhost, q.Name, q.ID)
	}
	if err := m.tryChange(ctx, ops); err != nil {
		return err
	}
	if slices.ContainsFunc(queues, func(q *topology.Queue) bool { return m.queueByID(q.ID) != nil }) {
		return topology.ErrFenced
	}
	return nil
}

// mayRepeat reports whether another attempt may follow an error of tryUnregister.
func mayRepeat(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, topology.ErrFenced)
}

// unregisterLater is like UnregisterMissing but works in the background, with retries.
func (m *Store) unregisterLater(q *topology.Queue) {
	m.removeLater(func(r *removals) { r.queues[q.ID] = q })
}

// DeleteOwned deletes the exclusive queues of a closed connection. On failure it retries in the
// background.
func (m *Store) DeleteOwned(ctx context.Context, owner string) error {
	_, err := m.Change(ctx, topology.AppendDeleteOwned(raftgroup.TakeOps(), owner))
	if err != nil {
		var has bool
		m.View(func(s *topology.State) { has = len(s.QueuesOwnedBy(owner)) > 0 })
		m.removeLater(func(r *removals) {
			if has || len(r.owners) < maxOwners {
				r.owners[owner] = struct{}{}
			}
		})
	}
	return err
}

func (m *Store) removeLater(add func(*removals)) {
	r := &m.removals
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queues == nil {
		r.queues, r.owners = make(map[entry.QueueID]*topology.Queue), make(map[string]struct{})
	}
	add(r)
	if !r.running {
		r.running = m.Spawn(m.finishRemovals)
	}
}

// finishRemovals retries until no removal is pending.
func (m *Store) finishRemovals() {
	ticker := time.NewTicker(removalInterval)
	defer ticker.Stop()
	for m.tryRemovals() {
		select {
		case <-ticker.C:
		case <-m.Context.Done():
			return
		}
	}
}

// tryRemovals makes one attempt and reports whether removals remain, including newly added ones.
func (m *Store) tryRemovals() bool {
	if m.tryChange(m.Context, raftgroup.TakeOps()) != nil {
		return true // The topology is unavailable; answers from the groups would go stale.
	}
	r := &m.removals
	r.mu.Lock()
	queues, owners := r.queues, r.owners
	r.queues, r.owners = make(map[entry.QueueID]*topology.Queue), make(map[string]struct{})
	r.mu.Unlock()
	m.View(func(s *topology.State) {
		maps.DeleteFunc(queues, func(id entry.QueueID, _ *topology.Queue) bool { return s.QueueByID(id) == nil })
	})
	inGroup := make(map[entry.GroupID][]*topology.Queue)
	for _, q := range queues {
		inGroup[q.Group] = append(inGroup[q.Group], q)
	}
	for _, of := range inGroup {
		for len(of) > 0 {
			n, err := m.removeMissing(of)
			if err != nil {
				break // This group may have no leader. Try the other groups.
			}
			for _, q := range of[:n] {
				delete(queues, q.ID)
			}
			of = of[n:]
		}
	}
	for part := range slices.Chunk(slices.Collect(maps.Keys(owners)), maxUnregistered) {
		ops := raftgroup.TakeOps()
		for _, owner := range part {
			ops = topology.AppendDeleteOwned(ops, owner)
		}
		if m.tryChange(m.Context, ops) != nil {
			break
		}
		for _, owner := range part {
			delete(owners, owner)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.queues, queues)
	maps.Copy(r.owners, owners)
	r.running = len(r.queues)+len(r.owners) > 0
	return r.running
}

// removeMissing checks the first few of the given queues, which all belong to one group, and
// unregisters those that the group lacks. It returns the number of queues that it checked.
func (m *Store) removeMissing(queues []*topology.Queue) (n int, err error) {
	ctx, cancel := context.WithTimeout(m.Context, removalTimeout)
	defer cancel()
	fence := m.repairFence()
	var missing []*topology.Queue
	for began := time.Now(); n < min(len(queues), maxUnregistered) && (n == 0 || time.Since(began) < maxQueryTime); n++ {
		q := queues[n]
		_, err := m.counted(ctx, q)
		switch {
		case errors.Is(err, queue.ErrNoQueue):
			missing = append(missing, q)
		case err != nil:
			return 0, err
		}
	}
	if len(missing) == 0 {
		return n, nil
	}
	return n, m.tryUnregister(m.Context, fence, missing...)
}

// tryChange is Change with a timeout of removalTimeout, for callers that retry.
func (m *Store) tryChange(ctx context.Context, ops []byte) error {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	_, err := m.Change(ctx, ops)
	return err
}
