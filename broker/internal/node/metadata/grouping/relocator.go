package grouping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ErrNotNow is returned when a queue can't be relocated at the moment, or its move was given up.
var ErrNotNow = errors.New("not now")

// ErrUnderWay is returned when the caller stops waiting for a move that goes on.
var ErrUnderWay = errors.New("the messages are still being copied")

// waitingFor adds the brokers that have caused a refusal to its text.
func waitingFor(brokers []string, refusal error) error {
	if len(brokers) == 0 {
		return refusal
	}
	return fmt.Errorf("%w (waiting for %s)", refusal, strings.Join(brokers, ", "))
}

// RelocatorConfig holds a Relocator's dependencies.
type RelocatorConfig struct {
	// Context ends when the broker stops.
	Context  context.Context
	Logger   *slog.Logger
	Topology Topology
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	// Room says whether a broker is too low on memory or disk space to take a queue. It may be nil.
	Room *room.Gate
	// Spares asks the brokers how far they are from their alarms. It may be nil.
	Spares func(context.Context) map[string]figures.Spare
	// BrokersOf returns the brokers that have a replica of a group.
	BrokersOf func(entry.GroupID) []string
	// Missing returns the brokers of the cluster that are unreachable or stalled.
	Missing func() []string
	// Sick returns the brokers that are much slower than the others.
	Sick func() []string
	// AwaitFlushed waits until all brokers have done their parts of the steps up to the topology's entry at index: see
	// metadata.Flushes. It returns false if that takes too long.
	AwaitFlushed func(ctx context.Context, index uint64) bool
	// Unflushed returns the brokers of a cluster for which AwaitFlushed would still wait.
	Unflushed func(index uint64) []string
}

// Relocator owns the requests to move queues. The Mover of the queue's leader then takes the steps. It is safe for
// concurrent use.
type Relocator struct{ RelocatorConfig }

// RelocateQueues moves queues to the given group, and returns those that have arrived. It skips streams, and queues that
// are moving elsewhere, are deleted meanwhile, are already at the destination, or don't fit there.
// If any queue has arrived, there is no error. Only the Storer may pass a queue that is in memory.
//
// Errors: ErrNotNow; ErrUnderWay if ctx ends after the moves have begun.
func (r *Relocator) RelocateQueues(ctx context.Context, ids []entry.QueueID, to entry.GroupID) (arrived []entry.QueueID, err error) {
	moving, err := r.begin(ctx, ids, to)
	if err != nil {
		return nil, err
	}
	var failure string
	haveEnded := func(s *topology.State) bool {
		arrived, failure = nil, ""
		ended := true
		for _, id := range moving {
			switch q := s.QueueByID(id); {
			case q == nil:
			case q.Group == to:
				arrived = append(arrived, id)
			case q.Move.To == to:
				ended = false
			default:
				failure = cmp.Or(q.Move.Failure, failure)
			}
		}
		return ended
	}
	err = r.Topology.Await(ctx, haveEnded)
	switch {
	case len(arrived) > 0:
		return arrived, nil
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrUnderWay, err)
	case failure != "":
		return nil, fmt.Errorf("%w: %s", ErrNotNow, failure)
	}
	return nil, nil
}

// begin records the destination of the suitable queues. It returns them, with those that have that destination already.
func (r *Relocator) begin(ctx context.Context, ids []entry.QueueID, to entry.GroupID) (moving []entry.QueueID, err error) {
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	if err := r.Topology.CatchUp(ctx); err != nil {
		return nil, err
	}
	var suitable []*topology.Queue
	for _, id := range ids {
		q := r.Topology.QueueByID(id)
		switch {
		case q != nil && q.Move.To == to:
			moving = append(moving, id)
		case q == nil || q.Group == to || q.IsStream() || q.IsMoving():
		default:
			if err := r.mayBegin(q, to); err != nil {
				return nil, fmt.Errorf("%w: %w", ErrNotNow, err)
			}
			suitable = append(suitable, q)
		}
	}
	if suitable, err = r.fitting(ctx, suitable, to); err != nil {
		return nil, err
	}
	ops := raftgroup.TakeOps()
	for _, q := range suitable {
		moving, ops = append(moving, q.ID), topology.AppendSetMove(ops, q.ID, q.Epoch, topology.Move{To: to})
	}
	if len(ops) > 0 {
		_, err = r.Topology.Commit(ctx, ops)
	}
	return moving, err
}

func (r *Relocator) mayBegin(q *topology.Queue, to entry.GroupID) error {
	return cmp.Or(r.checkBrokers(), r.checkRoom(q.Group, to))
}

// checkBrokers fails unless all brokers can take their steps of a hold in time.
func (r *Relocator) checkBrokers() error {
	if missing := r.Missing(); len(missing) > 0 {
		return waitingFor(missing, errAway)
	}
	if sick := r.Sick(); len(sick) > 0 {
		return waitingFor(sick, errSick)
	}
	return nil
}

// waitsForBroker reports whether checkBrokers has refused a move.
func waitsForBroker(err error) bool { return errors.Is(err, errAway) || errors.Is(err, errSick) }

// checkRoom fails if copying from one group to another would burden a broker that is low on memory or disk space. Room
// answers that question only for a single message, so checkRoom asks it about a made-up one.
func (r *Relocator) checkRoom(from, to entry.GroupID) error {
	copied := room.Message{From: room.Source{Group: from}, To: []*topology.Queue{{Group: to}}}
	if lacks := r.Room.Obstacle(&copied); lacks != figures.LacksNothing {
		return fmt.Errorf("a broker of group %d is low on %s", to, lacks)
	}
	return nil
}

// Pin keeps the load from moving a queue. If ctx ends first, the pin is recorded in the background. It does nothing
// below topology.PinLevel, where the load moves no queue.
func (r *Relocator) Pin(ctx context.Context, q entry.QueueID) {
	isNeeded := false
	r.Topology.View(func(s *topology.State) { isNeeded = s.FormatLevel() >= topology.PinLevel && !s.Registry().IsPinned(q) })
	if !isNeeded {
		return
	}
	done := make(chan struct{})
	r.Gateways.Get(entry.Topology).Submit(&gateway.Submission{
		Ops: topology.AppendPinQueue(raftgroup.TakeOps(), q), NoTimeout: true, Done: func(raftgroup.Outcome) { close(done) },
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// KeepQueue ends the move of a queue whose messages are still being copied. It fails if the move has gone on meanwhile.
func (r *Relocator) KeepQueue(ctx context.Context, q *topology.Queue) error {
	_, err := r.setMove(ctx, q.ID, q.Epoch, topology.Move{Failure: "another request has cancelled the move"})
	if errors.Is(err, errOvertaken) {
		return fmt.Errorf("%w: %w", ErrNotNow, err)
	}
	return err
}
