package metadata

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A queue moves to another group in five steps. Package relocation does the last.
//
//  1. The topology records the destination. The queue is now held: its publishers wait.
//  2. Each broker announces when its clients' earlier publishes have reached the old group (settle).
//  3. The new group adopts the queue, with all its state except the messages.
//  4. The topology records the new group. Publishers and consumers switch to it.
//  5. The existing messages move to the new group.
//
// If the broker that moves the queue fails, the topology's leader undoes step 1.

const (
	// holdTime is the timeout for steps 1 to 4, during which publishers wait. After holdPatience the
	// topology's leader releases the publishers itself.
	holdTime     = 2 * time.Second
	holdPatience = 5 * time.Second
)

// ErrNotNow is returned when a queue can't move at the moment.
var ErrNotNow = errors.New("not now")

// A broker that can't be reached may have clients that publish to the queue.
var (
	errAway   = fmt.Errorf("%w: queues move only while all brokers are there", ErrNotNow)
	errBehind = fmt.Errorf("%w: a broker still has publishes in flight", ErrNotNow)
)

// moves tracks queues that change groups. The topology's loop owns the non-atomic fields.
type moves struct {
	// count is the number of applied entries that moved queues.
	count atomic.Uint64
	// unsettled lists the indexes of such entries while publishes to the old groups may be in flight.
	unsettled []uint64
	// held records when the leader first saw each held queue.
	held map[entry.QueueID]time.Time
}

// Moves returns a counter that changes with every step of a queue's move to another group.
func (m *Store) Moves() uint64 { return m.replica.moves.count.Load() }

// moved is called with the queues whose groups an entry has changed.
func (r *replica) moved(index uint64, queues []topology.MovedQueue) {
	if len(queues) == 0 {
		return
	}
	var before, now []*topology.Queue
	for _, q := range queues {
		before, now = append(before, q.Before), append(now, q.Now)
	}
	r.quorums.change(now, before)
	count := r.moves.count.Add(1)
	r.moves.unsettled = append(r.moves.unsettled, index)
	queues = slices.Clone(queues) // The effects reuse this slice.
	r.store.Spawn(func() {
		r.store.settle(count, queues)
		r.loop.Call(func() {
			r.moves.unsettled = slices.DeleteFunc(r.moves.unsettled, func(i uint64) bool { return i == index })
			r.announce()
		})
	})
}

// settled returns this broker's settled index. For queues moved up to that entry, no local publish
// is still in flight to the old group.
func (r *replica) settled() uint64 {
	if len(r.moves.unsettled) > 0 {
		return r.moves.unsettled[0] - 1
	}
	return r.announced
}

// settle waits until local clients' publishes to the moved queues have reached the old groups.
func (m *Store) settle(count uint64, queues []topology.MovedQueue) {
	m.OnMoved(count, queues)
	groups := make(map[entry.GroupID]bool)
	for _, q := range queues {
		if q.Now.Next != 0 || q.Now.Group != q.Before.Group { // Otherwise publishes keep their destination.
			groups[q.Before.Group] = true
		}
	}
	for g := range groups {
		// This broker's submissions are applied in order, so AwaitAll covers all earlier publishes.
		// Every copy must have them: a publish that is resent after the queue has moved is confirmed
		// like the original, whatever quorum it asks for. A copy may be down for long, so the wait
		// times out and is resubmitted. Otherwise it would retain all later submissions.
		for m.Context.Err() == nil {
			ctx, cancel := context.WithTimeout(m.Context, holdPatience)
			err := m.Gateways.Get(g).AwaitAll(ctx)
			if cancel(); err == nil || base.Sleep(m.Context, raftgroup.TickInterval) != nil {
				break
			}
		}
	}
}

// differences returns the queues whose Home differs between two states.
func differences(before, now *topology.State) (moved []topology.MovedQueue) {
	for _, q := range now.Moving() {
		if old := before.QueueByID(q.ID); old != nil && old.Home() != q.Home() {
			moved = append(moved, topology.MovedQueue{Before: old, Now: q})
		}
	}
	for _, old := range before.UnsortedQueues() {
		if q := now.QueueByID(old.ID); q != nil && q.Home().IsSettled() && old.Home() != q.Home() {
			moved = append(moved, topology.MovedQueue{Before: old, Now: q})
		}
	}
	return moved
}

// releaseHeld releases the publishers of queues that have been held for holdPatience. The broker
// that was moving those queues has presumably failed.
func (r *replica) releaseHeld() {
	moving := r.mu.state.Moving()
	if r.loop.Term() == 0 || len(moving) == 0 {
		r.moves.held = nil
		return
	}
	if r.proposing.Load() {
		return
	}
	now, held, ops := r.loop.Now(), make(map[entry.QueueID]time.Time), []byte(nil)
	for _, q := range moving {
		if q.Next == 0 {
			continue
		}
		since, known := r.moves.held[q.ID]
		if !known {
			since = now
		}
		if held[q.ID] = since; now.Sub(since) >= holdPatience {
			ops = topology.AppendMoveQueue(ops, q.ID, q.Home(), topology.Home{Group: q.Group})
		}
	}
	if r.moves.held = held; len(ops) > 0 {
		r.propose(append(raftgroup.TakeOps(), ops...), func() { r.store.Logger.Warn("queues stay where they are, since their move was not finished") })
	}
}

// MoveQueues moves queues to group to, and returns the ids of the queues it moved. Their messages
// follow later. One call moves queues from only one source group. It skips queues that are in
// memory, already moving, or already at the destination.
func (m *Store) MoveQueues(ctx context.Context, ids []entry.QueueID, to entry.GroupID) ([]entry.QueueID, error) {
	if m.FormatLevel() < 1 {
		return nil, ErrNoMembers
	}
	select {
	case m.moving <- struct{}{}:
		defer func() { <-m.moving }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := m.Learn(ctx); err != nil {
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
			if q == nil || q.Group == to || q.Group >= entry.Volatile || !q.Home().IsSettled() || from != 0 && q.Group != from {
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
	number := base.RandomID()
	var moved []entry.QueueID
	waiting, index, err := m.rehome(ctx, some, here, held)
	if err == nil {
		waiting, err = m.adopt(ctx, waiting, from, to, index, number)
	}
	if err == nil {
		moved, _, err = m.rehome(ctx, waiting, held, there)
	}
	if rest := slices.DeleteFunc(some, func(id entry.QueueID) bool { return slices.Contains(moved, id) }); len(rest) > 0 {
		moved = append(moved, m.release(rest, held, number)...)
	}
	if len(moved) > 0 {
		err = nil
	}
	return moved, err
}

// rehome changes the queues' Home in the topology. It returns the changed queues and the entry's
// index.
func (m *Store) rehome(ctx context.Context, ids []entry.QueueID, from, to topology.Home) (changed []entry.QueueID, index uint64, err error) {
	if len(ids) == 0 {
		return nil, 0, nil
	}
	ops := raftgroup.TakeOps()
	for _, id := range ids {
		ops = topology.AppendMoveQueue(ops, id, from, to)
	}
	o, err := m.Gateways.Get(entry.Topology).SubmitAndWait(ctx, ops)
	if err != nil {
		return nil, 0, err // The change may still have been applied.
	}
	for i, r := range o.Topology { // Empty if an earlier leader applied the ops; MoveQueues then undoes the hold.
		if r.Code == topology.OK {
			changed = append(changed, ids[i])
		}
	}
	return changed, o.Index, m.replica.await(ctx, o.Index)
}

// adopt makes the destination group adopt held queues. since is the index of the entry that held
// them.
func (m *Store) adopt(ctx context.Context, ids []entry.QueueID, from, to entry.GroupID, since, number uint64) (adopted []entry.QueueID, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	if !m.Cluster.Alone() && !m.Cluster.AwaitSettled(ctx, since) || m.Cluster.Alone() && !m.replica.awaitSettled(ctx, since) {
		return nil, errBehind
	}
	ops, missing, err := m.Gateways.Get(from).Adopt(ctx, ids, number)
	if err != nil {
		return nil, err
	}
	adopted = slices.DeleteFunc(slices.Clone(ids), func(id entry.QueueID) bool { return slices.Contains(missing, id) })
	next := m.Gateways.Get(to)
	// Drop any remnant from a queue's earlier stay in that group. It has no messages.
	left, err := next.CountNow(ctx, adopted)
	if err != nil {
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

// release undoes step 1 for the given queues. It returns any that turn out to have moved anyway.
func (m *Store) release(ids []entry.QueueID, held topology.Home, number uint64) (moved []entry.QueueID) {
	ctx, cancel := context.WithTimeout(m.Context, holdTime)
	defer cancel()
	released, _, err := m.rehome(ctx, ids, held, topology.Home{Group: held.Group})
	if err != nil {
		return nil // The topology's leader will release them, and the sweep removes adopted queues.
	}
	ops := raftgroup.TakeOps()
	m.View(func(s *topology.State) {
		for _, id := range ids {
			if q := s.QueueByID(id); slices.Contains(released, id) || q == nil {
				ops = queue.AppendAbandon(ops, id, number)
			} else if q.Group == held.Next {
				moved = append(moved, id)
			}
		}
	})
	if len(ops) > 0 {
		m.Gateways.Get(held.Next).Submit(&raftgroup.Submission{Ops: ops, Done: func(raftgroup.Outcome) {}})
	}
	return moved
}

// awaitSettled waits until local publishes from before the entry at index have reached their
// groups.
func (r *replica) awaitSettled(ctx context.Context, index uint64) bool {
	for ctx.Err() == nil {
		settled, err := raftgroup.Ask(ctx, r.loop, func() bool { return len(r.moves.unsettled) == 0 || r.moves.unsettled[0] > index })
		if settled || err != nil {
			return settled
		}
		_ = base.Sleep(ctx, time.Millisecond)
	}
	return false
}

// IsSettled reports whether no broker has a publish in flight that was routed before the entry at
// index.
func (m *Store) IsSettled(index uint64) bool {
	if m.Cluster.Alone() {
		return m.replica.awaitSettled(m.Context, index)
	}
	return m.Cluster.SettledEverywhere(index)
}

// FinishMove records that a queue's former group has none of its messages left and will get no
// more.
func (m *Store) FinishMove(ctx context.Context, q *topology.Queue) error {
	_, _, err := m.rehome(ctx, []entry.QueueID{q.ID}, q.Home(), topology.Home{Group: q.Group})
	return err
}

// now returns the current record of q, which may have changed groups.
func (m *Store) now(q *topology.Queue) *topology.Queue {
	m.View(func(s *topology.State) {
		if known := s.QueueByID(q.ID); known != nil {
			q = known
		}
	})
	return q
}
