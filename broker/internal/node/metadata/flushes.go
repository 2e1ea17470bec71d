package metadata

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Flushes owns this broker's part in the steps of a queue's move, and tells the other brokers how far it has come.
//
// When a hold begins, requests may still be in flight to the queue's old group. That group must not freeze the
// queue before it has answered them. So each broker waits for its own requests, and then tells the others. That is a
// flush:
//
//  1. The broker applies the topology's entry with the step. start lists the entry's index as unflushed.
//  2. The local connections submit the publishes that they have already routed.
//  3. The gateways keep all further requests for the queue back, and wait for the earlier ones.
//  4. start takes the index off the list, and the broker announces how far it has flushed (flushedUpTo).
//
// After the handover, a flush waits until the new group has this broker's report of its consumers. Package grouping
// describes the whole move. Histories uses the same steps for a new binding, with its own wait in step 3.
type Flushes struct {
	base.Runtime
	loop     *raftgroup.Loop
	isAlone  func() bool // reports whether this broker is standalone
	others   *peers.AppliedIndexes
	gateways *base.Table[entry.GroupID, *gateway.Client]
	moves    *gateway.Moves
	topology *Store
	observer Observer
	// announce tells the other brokers how far this one has flushed. It must run on the topology's loop.
	announce func()

	// count is the number of flushes that have started.
	count   atomic.Uint64
	counted base.Signal // count has changed
	// unflushed lists the indexes of the entries whose flushes are running. The topology's loop owns it.
	unflushed []uint64
	flushed   base.Signal // an index has left that list
}

// Relocations counts the flushes that this broker has started. Every step of a queue's relocation starts a flush. So
// does a new binding of an exchange that keeps its recent messages: see Histories. When the count changes, each
// connection submits the publishes that it has already routed.
func (m *Store) Relocations() uint64 { return m.Flushes.count.Load() }

// NextRelocation returns a channel that is closed when that counter changes.
func (m *Store) NextRelocation() <-chan struct{} { return m.Flushes.counted.Next() }

// start runs a flush for the entry at index in a goroutine, and then tells the other brokers. The
// callback gets the new value of Store.Relocations.
func (f *Flushes) start(index uint64, flush func(count uint64)) {
	count := f.count.Add(1)
	f.counted.Notify()
	f.unflushed = append(f.unflushed, index)
	f.Spawn(func() {
		flush(count)
		f.loop.Call(func() {
			i := slices.Index(f.unflushed, index) // One entry may start two flushes.
			f.unflushed = slices.Delete(f.unflushed, i, i+1)
			f.flushed.Notify()
			f.announce()
		})
	})
}

// flushedUpTo returns the highest applied index up to which all flushes have ended. If a queue was relocated at or
// before that index, no publish from this broker is still in flight to the queue's old group.
//
// Flushes may end in any order, so only the oldest running one counts. If entry 20 is applied, and the flushes for the
// entries 12 and 17 are running, the result is 11. It stays 11 if the flush for 17 ends first.
func (f *Flushes) flushedUpTo(applied uint64) uint64 {
	if len(f.unflushed) > 0 {
		return f.unflushed[0] - 1
	}
	return applied
}

// follow lets the gateways follow a step of some queues' moves. It runs on the topology's loop, so the gateways get
// the steps in order. Only a hold begins later, in flush.
func (f *Flushes) follow(queues []topology.RelocatedQueue) {
	for _, q := range queues {
		from, to := f.gateways.Get(q.Before.Group), f.gateways.Get(cmp.Or(q.Now.Next, q.Now.Group))
		switch {
		case from == nil || to == nil: // The broker replays its log, and has no clients yet.
		case q.Now.Move.HandedOver:
			f.moves.Transfer(q.Now.ID, from, to)
		case q.Now.Next == 0:
			f.moves.Release(q.Now.ID, from, to)
		}
	}
}

// forget ends the holds of deleted queues. It runs on the topology's loop.
func (f *Flushes) forget(deleted []*topology.Queue) {
	for _, q := range deleted {
		f.moves.Forget(q.ID)
	}
}

// holdAll holds the queues that were held before this broker started. REQUIRES: it has no clients yet.
func (f *Flushes) holdAll(moving []*topology.Queue) {
	for _, q := range moving {
		if at := f.gateways.Get(q.Group); at != nil && q.Next != 0 {
			f.moves.Hold(q.ID, at)
		}
	}
}

// flush waits for this broker's part in a step of some queues' moves.
func (f *Flushes) flush(count uint64, queues []topology.RelocatedQueue) {
	beginsHold := func(q topology.RelocatedQueue) bool { return q.Now.Next != 0 && !q.Now.Move.HandedOver }
	if slices.ContainsFunc(queues, beginsHold) {
		// This call returns once the connections have submitted the publishes that they had already routed.
		f.observer.OnRelocated(f.Context, count)
	}
	// The topology's lock orders each hold before the step that ends it.
	f.topology.View(func(s *topology.State) {
		for _, q := range queues {
			if at := f.gateways.Get(q.Now.Group); at != nil && isStillHeld(s, q.Now) {
				f.moves.Hold(q.Now.ID, at)
			}
		}
	})
	for _, q := range queues {
		f.whileHeld(q.Now, f.waitOf(q.Now))
	}
}

// waitOf returns the wait of a flush for a held queue.
func (f *Flushes) waitOf(q *topology.Queue) func(context.Context) error {
	if q.Move.HandedOver { // The result follows the gateway's report.
		return func(ctx context.Context) error {
			_, err := f.gateways.Get(q.Next).SubmitAndWait(ctx, raftgroup.TakeOps())
			return err
		}
	}
	// A majority is not enough for the earlier publishes, because one may have a higher ack quorum.
	return func(ctx context.Context) error { return f.gateways.Get(q.Group).AwaitRequests(ctx, q.ID) }
}

// isStillHeld reports whether a queue's record shows a hold, and the queue is held now too. A hold that is being
// cancelled counts, because a slow broker can still freeze the queue until its old group has got the op Unseal.
func isStillHeld(s *topology.State, q *topology.Queue) bool {
	now := s.QueueByID(q.ID)
	return q.Next != 0 && now != nil && now.Next != 0 && now.Group == q.Group
}

// whileHeld repeats a wait until it succeeds, the queue's hold ends, or the broker stops.
//
// A replica may be down for a long time, so the wait times out and starts again. It may be a submission, and the
// gateway keeps a slot for every submission since its oldest pending one. So a single long wait would use more and
// more memory.
func (f *Flushes) whileHeld(q *topology.Queue, wait func(context.Context) error) {
	for f.Context.Err() == nil {
		var isHeld bool
		f.topology.View(func(s *topology.State) { isHeld = isStillHeld(s, q) })
		if !isHeld || f.gateways.Get(q.Group) == nil || f.gateways.Get(q.Next) == nil {
			return
		}
		ctx, cancel := context.WithTimeout(f.Context, grouping.ReleaseAfter)
		err := wait(ctx)
		cancel()
		if err == nil {
			return
		}
		_ = base.Sleep(f.Context, raftgroup.TickInterval) // The loop checks the context.
	}
}

// awaitEverywhere waits until all brokers have flushed for the entry at the given index.
func (f *Flushes) awaitEverywhere(ctx context.Context, index uint64) bool {
	if f.isAlone() {
		return f.awaitHere(ctx, index)
	}
	return f.others.AwaitFlushed(ctx, index)
}

// awaitHere waits until the local publishes that were routed before the entry at the given index
// have reached their groups.
func (f *Flushes) awaitHere(ctx context.Context, index uint64) (flushed bool) {
	isFlushed := func() bool { return len(f.unflushed) == 0 || f.unflushed[0] > index }
	_ = base.Await(ctx, f.flushed.Next, func() bool {
		var err error
		flushed, err = raftgroup.Ask(ctx, f.loop, isFlushed)
		return flushed || err != nil
	})
	return flushed
}
