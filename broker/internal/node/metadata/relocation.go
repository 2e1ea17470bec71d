package metadata

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A queue is relocated to another group in five steps. The package "relocation" performs step 5.
//
//  1. The topology records the destination. The queue is now held: its publishers wait.
//  2. Each broker waits until its clients' earlier publishes have reached the old group, and then
//     announces that they have arrived. This step is called the flush.
//  3. The old group seals the queue. The new group adopts it, with all its state except the messages.
//  4. The topology records the new group. Publishers and consumers switch to it.
//  5. The existing messages are carried to the new group.
//
// If the broker that relocates the queue fails, the topology's leader undoes step 1.
//
// The hold has an epoch, and every later step names it. The topology and the groups refuse the steps of a
// hold that was replaced, so the timeouts below only bound the publishers' wait. hold.go has the steps.

const (
	// holdTime is the timeout for steps 1 to 4, during which publishers wait. Once their wait has
	// reached the duration releaseAfter, the topology's leader lets them continue.
	holdTime     = 2 * time.Second
	releaseAfter = 5 * time.Second
)

// ErrNotNow is returned when a queue can't be relocated at the moment.
var ErrNotNow = errors.New("not now")

// errAway refuses a relocation while a broker is unreachable, because that broker may have clients
// that publish to the queue.
var (
	errAway   = fmt.Errorf("%w: queues move only while all brokers are reachable", ErrNotNow)
	errBehind = fmt.Errorf("%w: a broker still has publishes in flight", ErrNotNow)
)

// relocations tracks queues that change groups. The topology's loop owns the non-atomic fields.
type relocations struct {
	// count is the number of flushes that applied entries have started: see startFlush.
	count   atomic.Uint64
	counted base.Signal
	// unflushed lists the indexes of those entries, for as long as publishes to the old groups may be
	// in flight.
	unflushed []uint64
	flushed   base.Signal // an index has left that list
	// held records when the topology's leader first saw each queue in the held state (step 1).
	held map[heldQueue]time.Time
	// cancelling is set while the topology's leader cancels holds.
	cancelling atomic.Bool
}

type heldQueue struct {
	id    entry.QueueID
	epoch uint64
}

// Relocations returns a counter that changes with every step of a queue's relocation to another group.
// It also changes when an exchange with a history gets a binding.
func (m *Store) Relocations() uint64 { return m.replica.relocations.count.Load() }

// NextRelocation returns a channel that is closed when that counter changes.
func (m *Store) NextRelocation() <-chan struct{} { return m.replica.relocations.counted.Next() }

// relocated is called when the entry at index has changed the groups of queues.
func (r *replica) relocated(index uint64, queues []topology.RelocatedQueue) {
	if len(queues) == 0 {
		return
	}
	var before, now []*topology.Queue
	for _, q := range queues {
		before, now = append(before, q.Before), append(now, q.Now)
	}
	r.quorums.change(now, before)
	queues = slices.Clone(queues) // The caller's topology.Effects reuses this slice.
	r.startFlush(index, func(count uint64) { r.store.flush(count, queues) })
}

// startFlush runs a flush for the entry at index in a goroutine, and then tells the other brokers. The
// callback gets the new value of Store.Relocations.
func (r *replica) startFlush(index uint64, flush func(count uint64)) {
	count := r.relocations.count.Add(1)
	r.relocations.counted.Notify()
	r.relocations.unflushed = append(r.relocations.unflushed, index)
	r.store.Spawn(func() {
		flush(count)
		r.loop.Call(func() {
			i := slices.Index(r.relocations.unflushed, index) // One entry may start two flushes.
			r.relocations.unflushed = slices.Delete(r.relocations.unflushed, i, i+1)
			r.relocations.flushed.Notify()
			r.announce()
		})
	})
}

// flushed returns an index in the topology's log. If a queue was relocated at or before that index,
// no publish from this broker is still in flight to the queue's old group.
func (r *replica) flushed() uint64 {
	if len(r.relocations.unflushed) > 0 {
		return r.relocations.unflushed[0] - 1
	}
	return r.announced
}

// flush waits until local clients' publishes to the relocated queues have reached the old groups.
func (m *Store) flush(count uint64, queues []topology.RelocatedQueue) {
	m.Observer.OnRelocated(m.Context, count, queues)
	// A queue may return to a group. A carrier of its earlier relocation may still have messages in flight
	// to the present group, and then settles them in that other group. So the destinations come last.
	var groups []entry.GroupID
	for _, q := range queues {
		if q.Now.Next != 0 || q.Now.Group != q.Before.Group { // In the other steps, publishes keep their destination.
			groups = append(groups, q.Before.Group)
		}
	}
	for _, q := range queues {
		if q.Now.Next != 0 {
			groups = append(groups, q.Now.Next)
		}
	}
	for _, g := range slices.Compact(groups) {
		// This broker's submissions are applied in order, so AwaitAll covers all earlier publishes.
		// Every replica must have those publishes. The reason: if one of them is resent after the relocation,
		// the duplicate is confirmed like the original, whatever quorum it asks for. A replica may be down for
		// a long time, so the wait times out and starts again. Without the timeout, the wait would keep all
		// later submissions in memory.
		for m.Context.Err() == nil {
			ctx, cancel := context.WithTimeout(m.Context, releaseAfter)
			err := m.Gateways.Get(g).AwaitAll(ctx)
			cancel()
			if err == nil || base.Sleep(m.Context, raftgroup.TickInterval) != nil {
				break
			}
		}
	}
}

// differences returns the queues whose Home or epoch differs between two states.
func differences(before, now *topology.State) (relocated []topology.RelocatedQueue) {
	for _, q := range now.Relocating() {
		if old := before.QueueByID(q.ID); old != nil && (old.Home() != q.Home() || old.Epoch != q.Epoch) {
			relocated = append(relocated, topology.RelocatedQueue{Before: old, Now: q})
		}
	}
	for _, old := range before.UnsortedQueues() {
		if q := now.QueueByID(old.ID); q != nil && q.Home().IsSettled() && (old.Home() != q.Home() || old.Epoch != q.Epoch) {
			relocated = append(relocated, topology.RelocatedQueue{Before: old, Now: q})
		}
	}
	return relocated
}

// releaseHeld lets the publishers of a queue continue once the queue has been held for the duration
// releaseAfter. The broker that was relocating the queue has presumably failed.
func (r *replica) releaseHeld() {
	relocating := r.mu.state.Relocating()
	if r.loop.Term() == 0 || len(relocating) == 0 {
		r.relocations.held = nil
		return
	}
	now, held := r.loop.Now(), make(map[heldQueue]time.Time)
	var overdue []*topology.Queue
	for _, q := range relocating {
		if q.Next == 0 {
			continue
		}
		key := heldQueue{q.ID, q.Epoch}
		held[key] = cmp.Or(r.relocations.held[key], now)
		// The stored time survives a change of leader. The local time serves if the former leader's clock was ahead.
		if now.Sub(held[key]) >= releaseAfter || (q.Stepped != 0 && now.Sub(time.Unix(0, q.Stepped)) >= releaseAfter) {
			overdue = append(overdue, q)
		}
	}
	r.relocations.held = held
	if len(overdue) == 0 || r.relocations.cancelling.Swap(true) {
		return
	}
	r.store.Spawn(func() {
		defer r.relocations.cancelling.Store(false)
		r.store.cancelOverdue(overdue)
	})
}

// cancelOverdue cancels the holds of the given queues. The next round of the topology's leader retries.
func (m *Store) cancelOverdue(queues []*topology.Queue) {
	for len(queues) > 0 {
		h := hold{from: queues[0].Group, to: queues[0].Next, epoch: queues[0].Epoch}
		var others []*topology.Queue
		for _, q := range queues {
			if q.Home() == h.home() && q.Epoch == h.epoch {
				h.queues = append(h.queues, q.ID)
			} else {
				others = append(others, q)
			}
		}
		queues = others
		if err := m.cancelHold(h); err != nil {
			m.Logger.Debug("can't cancel an unfinished move of queues yet", "from", h.from, "to", h.to, "err", err)
			_ = base.Sleep(m.Context, raftgroup.TickInterval)
			continue
		}
		m.Logger.Warn("queues stay where they are, since their move was not finished")
	}
}

// RelocateQueues relocates queues to the given group, and returns the ids of the relocated queues. Their
// messages follow later. One call relocates queues from only one source group. It skips streams, and queues that
// are in memory, already being relocated, or already at the destination.
func (m *Store) RelocateQueues(ctx context.Context, ids []entry.QueueID, to entry.GroupID) ([]entry.QueueID, error) {
	select {
	case m.relocating <- struct{}{}:
		defer func() { <-m.relocating }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := m.CatchUp(ctx); err != nil {
		return nil, err
	}
	if c := m.Cluster; !c.Alone() && len(c.Peers.Living()) < len(m.Layout.Names()) {
		return nil, errAway
	}
	from := entry.GroupID(0)
	var some []entry.QueueID
	m.View(func(s *topology.State) {
		for _, id := range ids {
			q := s.QueueByID(id)
			if q == nil || q.Group == to || q.Group >= entry.Volatile || q.IsStream() || !q.Home().IsSettled() || (from != 0 && q.Group != from) {
				continue
			}
			from, some = q.Group, append(some, id)
		}
	})
	if len(some) == 0 {
		return nil, nil
	}
	copied := room.Message{From: room.Source{Group: from}, To: []*topology.Queue{{Group: to}}}
	if lacks := m.Room.Obstacle(&copied); lacks != figures.LacksNothing {
		return nil, fmt.Errorf("%w: a broker of group %d is low on %s", ErrNotNow, to, lacks)
	}
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	return m.relocate(ctx, some, from, to)
}

// submitSteps submits one op for each of the given queues to the topology. It returns the changed queues
// and the entry's index.
func (m *Store) submitSteps(ctx context.Context, ids []entry.QueueID, appendOp func([]byte, entry.QueueID) []byte) (changed []entry.QueueID, index uint64, err error) {
	if len(ids) == 0 {
		return nil, 0, nil
	}
	o, err := m.commit(ctx, opsFor(ids, appendOp))
	for i, r := range o.Topology { // If the results are lost, the topology's leader undoes step 1.
		if r.Code == topology.OK {
			changed = append(changed, ids[i])
		}
	}
	return changed, o.Index, err
}

// opsFor returns a submission with one op for each queue.
func opsFor(ids []entry.QueueID, appendOp func([]byte, entry.QueueID) []byte) []byte {
	ops := raftgroup.TakeOps()
	for _, id := range ids {
		ops = appendOp(ops, id)
	}
	return ops
}

// without returns the ids that are not in the second list.
func without(ids, excluded []entry.QueueID) []entry.QueueID {
	return slices.DeleteFunc(slices.Clone(ids), func(id entry.QueueID) bool { return slices.Contains(excluded, id) })
}

// awaitFlushedEverywhere waits until all brokers have flushed (step 2) for the entry at the given index.
func (m *Store) awaitFlushedEverywhere(ctx context.Context, index uint64) bool {
	if m.Cluster.Alone() {
		return m.replica.awaitFlushed(ctx, index)
	}
	return m.Cluster.Applied.AwaitFlushed(ctx, index)
}

// awaitFlushed waits until the local publishes that were routed before the entry at the given index
// have reached their groups.
func (r *replica) awaitFlushed(ctx context.Context, index uint64) (flushed bool) {
	isFlushed := func() bool { return len(r.relocations.unflushed) == 0 || r.relocations.unflushed[0] > index }
	_ = base.Await(ctx, r.relocations.flushed.Next, func() bool {
		var err error
		flushed, err = raftgroup.Ask(ctx, r.loop, isFlushed)
		return flushed || err != nil
	})
	return flushed
}

// IsFlushed reports whether, on all brokers, the publishes that were routed before the entry at index
// are no longer in flight.
func (m *Store) IsFlushed(index uint64) bool {
	if m.Cluster.Alone() {
		return m.replica.awaitFlushed(m.Context, index)
	}
	return m.Cluster.Applied.FlushedEverywhere(index)
}

// FinishRelocation records that a queue's former group holds none of the queue's messages, and will
// get no more of them.
func (m *Store) FinishRelocation(ctx context.Context, q *topology.Queue) error {
	_, _, err := m.step(ctx, []entry.QueueID{q.ID}, q.Epoch, q.Home(), topology.Home{Group: q.Group})
	return err
}

// FormerGroupHas reports whether the group q.Former is known to have the queue still. If so, that group will pass on
// all messages that it has got so far, because it never drops a queue with messages.
func (m *Store) FormerGroupHas(ctx context.Context, q *topology.Queue) bool {
	if _, err := m.Gateways.Get(q.Former).Requests.Count(ctx, q.ID); err != nil {
		return false
	}
	moved, err := m.HasRelocated(ctx, q)
	return err == nil && !moved
}

// current returns the current record of q, which may have changed groups.
func (m *Store) current(q *topology.Queue) *topology.Queue { return cmp.Or(m.queueByID(q.ID), q) }
