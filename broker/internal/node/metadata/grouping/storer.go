package grouping

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// The pause after a failed attempt doubles between these bounds, because each attempt may copy all messages again.
const (
	firstStorePause = 250 * time.Millisecond
	maxStorePause   = 30 * time.Second
)

// Storer owns the requests that move this process's queues out of its memory, once a policy mirrors them. It repeats
// a request until the queue has arrived. Set all its exported fields.
type Storer struct {
	Relocator *Relocator
	Assigner  *Assigner
	// Boot identifies this process: see topology.Queue.Boot.
	Boot        uint64
	FormatLevel func() uint64

	noted base.Signal
	mu    struct {
		sync.Mutex
		// queues has a record from the time in memory for each queue that Run must look at.
		queues map[entry.QueueID]*topology.Queue
	}
}

// Note takes the queues whose policies may have changed. A rise of the format level counts as such a change for all
// queues. Note never blocks.
func (s *Storer) Note(queues []*topology.Queue) {
	if s.FormatLevel() < topology.StoreLevel {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range queues {
		if s.mustStore(q) {
			base.Put(&s.mu.queues, q.ID, q)
			s.noted.Notify()
		}
	}
}

// mustStore includes a queue that has lost its policy during the move.
func (s *Storer) mustStore(q *topology.Queue) bool {
	return q != nil && q.InMemory() && q.Boot == s.Boot && (q.WantsStorage() || q.IsMoving())
}

// Run moves the noted queues until ctx ends.
func (s *Storer) Run(ctx context.Context) {
	var waiting []*topology.Queue
	hasWork := func() bool {
		waiting = s.takeStock(ctx)
		return len(waiting) > 0
	}
	var pause time.Duration // 0 unless the last attempt has failed
	for base.Await(ctx, s.noted.Next, hasWork) == nil && ctx.Err() == nil {
		err := s.store(ctx, waiting)
		if err == nil {
			pause = 0
			continue
		}
		if pause == 0 && ctx.Err() == nil {
			s.Relocator.Logger.Warn("some queues under ha-mode are still in this broker's memory, and it tries again to mirror them", "err", err)
		}
		pause = min(max(2*pause, firstStorePause), maxStorePause)
		if waitsForBroker(err) { // Such an attempt costs little.
			pause = min(pause, time.Second)
		}
		_ = base.Sleep(ctx, pause) // The loop checks the context.
	}
}

// takeStock returns the current records of the noted queues that must still move, and forgets the others.
func (s *Storer) takeStock(ctx context.Context) (waiting []*topology.Queue) {
	s.mu.Lock()
	noted := s.mu.queues
	s.mu.queues = nil
	s.mu.Unlock()
	var left []*topology.Queue
	for _, id := range slices.Sorted(maps.Keys(noted)) {
		switch q := s.Relocator.Topology.QueueByID(id); {
		case s.mustStore(q):
			waiting = append(waiting, q)
		case q == nil || !q.InMemory():
			left = append(left, noted[id])
		}
	}
	s.Note(waiting)
	s.vacate(ctx, left)
	return waiting
}

// vacate drops the frozen queues that finished moves have left in memory. The new group's leader can't do that, because
// it may not reach this broker, and no registry.Reconciler looks after a group in memory.
func (s *Storer) vacate(ctx context.Context, queues []*topology.Queue) {
	if len(queues) == 0 {
		return
	}
	var index uint64
	s.Relocator.Topology.View(func(state *topology.State) { index = state.Applied() })
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	s.Relocator.AwaitFlushed(ctx, index) // A broker that doesn't know of the end yet shows the old group's figures.
	ops := raftgroup.TakeOps()
	for _, q := range queues {
		ops = queue.AppendVacate(ops, q.ID, math.MaxUint64) // No queue returns to memory, so every epoch is over.
	}
	s.Relocator.Gateways.Get(queues[0].Group).Submit(&gateway.Submission{Ops: ops, NoTimeout: true, Here: true})
}

// errStayed is the error for a move that has ended without another error, although its queue has not arrived.
var errStayed = errors.New("a queue has not arrived in its new group")

// store tries once to move each queue, and returns the last error.
func (s *Storer) store(ctx context.Context, queues []*topology.Queue) (failure error) {
	for part := range slices.Chunk(queues, maxTogether) {
		for to, ids := range base.InKeyOrder(s.destinations(part)) {
			arrived, err := s.Relocator.RelocateQueues(ctx, ids, to)
			switch {
			case waitsForBroker(err) || ctx.Err() != nil: // The other queues would fail too.
				return err
			case err != nil:
				failure = err
			case len(arrived) < len(ids) && slices.ContainsFunc(ids, s.remains):
				failure = errStayed
			}
		}
	}
	return failure
}

func (s *Storer) remains(id entry.QueueID) bool {
	return s.mustStore(s.Relocator.Topology.QueueByID(id))
}

// destinations chooses groups as for new queues. A queue that is already moving keeps its destination.
func (s *Storer) destinations(queues []*topology.Queue) map[entry.GroupID][]entry.QueueID {
	byGroup := make(map[entry.GroupID][]entry.QueueID)
	var copies []*topology.Queue
	for _, q := range queues {
		if q.Move.To != 0 {
			byGroup[q.Move.To] = append(byGroup[q.Move.To], q.ID)
		} else {
			copies = append(copies, new(*q))
		}
	}
	s.Assigner.AssignAll(copies)
	for _, q := range copies {
		byGroup[q.Group] = append(byGroup[q.Group], q.ID)
	}
	return byGroup
}
