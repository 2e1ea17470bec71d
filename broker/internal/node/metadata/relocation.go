package metadata

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A queue is relocated to another group in five steps. The package "relocation" performs step 5.
//
//  1. The topology records the destination. The queue is now held: its publishers wait.
//  2. Each broker waits until its clients' earlier publishes have reached the old group, and then
//     announces that they have arrived. This step is called the flush.
//  3. The new group adopts the queue, with all its state except the messages.
//  4. The topology records the new group. Publishers and consumers switch to it.
//  5. The existing messages are carried to the new group.
//
// If the broker that relocates the queue fails, the topology's leader undoes step 1.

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
	count atomic.Uint64
	// unflushed lists the indexes of those entries, for as long as publishes to the old groups may be
	// in flight.
	unflushed []uint64
	// held records when the topology's leader first saw each queue in the held state (step 1).
	held map[entry.QueueID]time.Time
}

// Relocations returns a counter that changes with every step of a queue's relocation to another group.
// It also changes when an exchange with a history gets a binding.
func (m *Store) Relocations() uint64 { return m.replica.relocations.count.Load() }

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
	r.relocations.unflushed = append(r.relocations.unflushed, index)
	r.store.Spawn(func() {
		flush(count)
		r.loop.Call(func() {
			i := slices.Index(r.relocations.unflushed, index) // One entry may start two flushes.
			r.relocations.unflushed = slices.Delete(r.relocations.unflushed, i, i+1)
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
	groups := make(map[entry.GroupID]bool)
	for _, q := range queues {
		if q.Now.Next != 0 || q.Now.Group != q.Before.Group { // In the other steps, publishes keep their destination.
			groups[q.Before.Group] = true
		}
	}
	for g := range groups {
		// This broker's submissions are applied in order, so AwaitAll covers all earlier publishes.
		// Every copy must have those publishes. The reason: if one of them is resent after the relocation,
		// the duplicate is confirmed like the original, whatever quorum it asks for. A copy may be down for
		// a long time, so the wait times out and starts again. Without the timeout, the wait would keep all
		// later submissions in memory.
		for m.Context.Err() == nil {
			ctx, cancel := context.WithTimeout(m.Context, releaseAfter)
			err := m.Gateways.Get(g).AwaitAll(ctx)
			if cancel(); err == nil || base.Sleep(m.Context, raftgroup.TickInterval) != nil {
				break
			}
		}
	}
}

// differences returns the queues whose Home differs between two states.
func differences(before, now *topology.State) (relocated []topology.RelocatedQueue) {
	for _, q := range now.Relocating() {
		if old := before.QueueByID(q.ID); old != nil && old.Home() != q.Home() {
			relocated = append(relocated, topology.RelocatedQueue{Before: old, Now: q})
		}
	}
	for _, old := range before.UnsortedQueues() {
		if q := now.QueueByID(old.ID); q != nil && q.Home().IsSettled() && old.Home() != q.Home() {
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
	if r.proposing.Load() {
		return
	}
	now, held, ops := r.loop.Now(), make(map[entry.QueueID]time.Time), []byte(nil)
	for _, q := range relocating {
		if q.Next == 0 {
			continue
		}
		since, known := r.relocations.held[q.ID]
		if !known {
			since = now
		}
		if held[q.ID] = since; now.Sub(since) >= releaseAfter {
			ops = topology.AppendRelocateQueue(ops, q.ID, q.Home(), topology.Home{Group: q.Group})
		}
	}
	if r.relocations.held = held; len(ops) > 0 {
		r.propose(append(raftgroup.TakeOps(), ops...), func() { r.store.Logger.Warn("queues stay where they are, since their move was not finished") })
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
	if c := m.Cluster; !c.Alone() && len(c.Living()) < len(m.Layout.Names()) {
		return nil, errAway
	}
	from := entry.GroupID(0)
	var some []entry.QueueID
	m.View(func(s *topology.State) {
		for _, id := range ids {
			q := s.QueueByID(id)
			if q == nil || q.Group == to || q.Group >= entry.Volatile || q.IsStream() || !q.Home().IsSettled() || from != 0 && q.Group != from {
				continue
			}
			from, some = q.Group, append(some, id)
		}
	})
	if len(some) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	here, held, there := topology.Home{Group: from}, topology.Home{Group: from, Next: to}, topology.Home{Group: to, Former: from}
	number, began := base.RandomID(), time.Now()
	var adopted, relocated []entry.QueueID
	ours, index, err := m.setHome(ctx, some, here, held)
	if err == nil {
		adopted, err = m.adopt(ctx, ours, from, to, index, number)
	}
	if err == nil {
		relocated, _, err = m.setHome(ctx, adopted, held, there)
	}
	// Another broker may hold the other queues. If this broker released one, a third relocation could hold it
	// again. Both would then go on, and the later one would drop the queue that the earlier one has put in use.
	// After a stall, this broker's own holds may have ended in the same way. The topology's leader ends those that haven't.
	rest := slices.DeleteFunc(ours, func(id entry.QueueID) bool { return slices.Contains(relocated, id) })
	if len(rest) > 0 && time.Since(began) < releaseAfter-holdTime {
		relocated = append(relocated, m.release(rest, held, number)...)
	}
	if len(relocated) > 0 {
		err = nil
	}
	return relocated, err
}

// setHome changes the queues' Home in the topology. It returns the changed queues and the entry's
// index.
func (m *Store) setHome(ctx context.Context, ids []entry.QueueID, from, to topology.Home) (changed []entry.QueueID, index uint64, err error) {
	if len(ids) == 0 {
		return nil, 0, nil
	}
	ops := raftgroup.TakeOps()
	for _, id := range ids {
		ops = topology.AppendRelocateQueue(ops, id, from, to)
	}
	o, err := m.Gateways.Get(entry.Topology).SubmitAndWait(ctx, ops)
	if err != nil {
		return nil, 0, err // The change may still have been applied.
	}
	for i, r := range o.Topology { // The list is empty if an earlier leader applied the ops. In that case, the topology's leader undoes step 1.
		if r.Code == topology.OK {
			changed = append(changed, ids[i])
		}
	}
	return changed, o.Index, m.replica.await(ctx, o.Index)
}

// adopt makes the destination group adopt held queues (step 3). It first waits until all brokers have
// flushed (step 2) up to the given index, which is the index of the entry that recorded step 1.
func (m *Store) adopt(ctx context.Context, ids []entry.QueueID, from, to entry.GroupID, since, number uint64) (adopted []entry.QueueID, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	if !m.Cluster.Alone() && !m.Cluster.AwaitFlushed(ctx, since) || m.Cluster.Alone() && !m.replica.awaitFlushed(ctx, since) {
		return nil, errBehind
	}
	ops, missing, err := m.Gateways.Get(from).Adopt(ctx, ids, number)
	if err != nil {
		return nil, err
	}
	adopted = slices.DeleteFunc(slices.Clone(ids), func(id entry.QueueID) bool { return slices.Contains(missing, id) })
	next := m.Gateways.Get(to)
	// The destination group may have had the queue before. Drop any remnant of the queue from that time.
	// A remnant has no messages.
	left, err := next.CountNow(ctx, adopted)
	if err = cmp.Or(err, ctx.Err()); err != nil { // A late answer may describe a queue that another relocation has put in use.
		return nil, err
	}
	all := raftgroup.TakeOps()
	for i := range left {
		all = queue.AppendAbandon(all, adopted[i], left[i].Number)
	}
	o, err := next.SubmitAndWait(ctx, append(all, ops...))
	if err != nil {
		return nil, err
	}
	if len(o.Ops) > 0 {
		return nil, fmt.Errorf("%w: group %d still has remnants from an earlier queue move", ErrNotNow, to)
	}
	return adopted, nil
}

// release undoes step 1 for the given queues. It returns the queues that turn out to have been
// relocated after all.
func (m *Store) release(ids []entry.QueueID, held topology.Home, number uint64) (relocated []entry.QueueID) {
	ctx, cancel := context.WithTimeout(m.Context, holdTime)
	defer cancel()
	released, _, err := m.setHome(ctx, ids, held, topology.Home{Group: held.Group})
	if err != nil {
		return nil // The topology's leader will release the queues, and Sweep will remove them from the group that adopted them.
	}
	ops := raftgroup.TakeOps()
	m.View(func(s *topology.State) {
		for _, id := range ids {
			if q := s.QueueByID(id); slices.Contains(released, id) || q == nil {
				ops = queue.AppendAbandon(ops, id, number)
			} else if q.Group == held.Next {
				relocated = append(relocated, id)
			}
		}
	})
	if len(ops) > 0 {
		m.Gateways.Get(held.Next).Submit(&gateway.Submission{Ops: ops, Done: func(raftgroup.Outcome) {}})
	}
	return relocated
}

// awaitFlushed waits until the local publishes that were routed before the entry at the given index
// have reached their groups.
func (r *replica) awaitFlushed(ctx context.Context, index uint64) bool {
	for ctx.Err() == nil {
		flushed, err := raftgroup.Ask(ctx, r.loop, func() bool { return len(r.relocations.unflushed) == 0 || r.relocations.unflushed[0] > index })
		if flushed || err != nil {
			return flushed
		}
		_ = base.Sleep(ctx, time.Millisecond)
	}
	return false
}

// IsFlushed reports whether, on all brokers, the publishes that were routed before the entry at index
// are no longer in flight.
func (m *Store) IsFlushed(index uint64) bool {
	if m.Cluster.Alone() {
		return m.replica.awaitFlushed(m.Context, index)
	}
	return m.Cluster.FlushedEverywhere(index)
}

// FinishRelocation records that a queue's former group holds none of the queue's messages, and will
// get no more of them.
func (m *Store) FinishRelocation(ctx context.Context, q *topology.Queue) error {
	_, _, err := m.setHome(ctx, []entry.QueueID{q.ID}, q.Home(), topology.Home{Group: q.Group})
	return err
}

// current returns the current record of q, which may have changed groups.
func (m *Store) current(q *topology.Queue) *topology.Queue { return cmp.Or(m.queueByID(q.ID), q) }
