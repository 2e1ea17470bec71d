package grouping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// holdTime is the timeout for the steps from the hold to the handover. doc.go lists the steps.
	holdTime = 2 * time.Second
	// prepareTime is the timeout for the waits that precede the hold.
	prepareTime = 10 * time.Second
	// A hold waits at least four times for all replicas of a group. So it can't succeed if each wait takes slowestCommit.
	// Up to commitProbes waits before the hold find that out.
	slowestCommit = holdTime / 4
	commitProbes  = 3
	// maxHandOver bounds the bytes of the op HandOver.
	maxHandOver = 48 << 20
)

// These errors say why a move was given up.
var (
	// A move must wait for the requests that are in flight to the old group. A broker that is unreachable may have such
	// requests, and can't report their arrival.
	errAway   = errors.New("queues move only while all brokers are reachable, and none is stalled")
	errSick   = errors.New("queues move only while no broker is sick")
	errBehind = errors.New("earlier requests are still in flight, perhaps to a group that has lost a broker")

	errSlow      = errors.New("the brokers have taken too long to hand the queue over")
	errSlowGroup = errors.New("its replicas store entries too slowly to hand a queue over")
	errRefused   = errors.New("the new group has refused an incomplete copy, and the queue keeps all its messages")
	errTooLarge  = fmt.Errorf("the queue's delays, expiries and keys take more than %d MiB", maxHandOver>>20)
	errOvertaken = errors.New("another request is moving or deleting the queue")
)

// hold identifies a queue's hold, during which its clients wait.
type hold struct {
	queue entry.QueueID
	home  topology.Home
	epoch uint64 // the index of the topology's entry that holds the queue
}

func holdOf(q *topology.Queue) hold { return hold{q.ID, q.Home(), q.Epoch} }

// op returns a submission with one step of this hold.
func (h hold) op(appendStep func([]byte, entry.QueueID, uint64) []byte) *gateway.Submission {
	return &gateway.Submission{Ops: appendStep(raftgroup.TakeOps(), h.queue, h.epoch)}
}

// handOver holds the queue, and hands it to its new group. After an error, it returns the epoch in which the queue is
// no longer held, or 0 if it doesn't know one.
func (c *copier) handOver(ctx context.Context) (epoch uint64, err error) {
	defer c.from.Moves.AllowClaims(c.queue.ID)
	if err := c.prepare(ctx); err != nil {
		return c.epoch, err
	}
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	h := hold{queue: c.queue.ID, home: topology.Home{Group: c.queue.Group, Next: c.queue.Move.To}}
	if h.epoch, err = c.step(ctx, hold{h.queue, c.queue.Home(), c.epoch}, h.home); err != nil {
		return c.epoch, err
	}
	if err = c.sendRest(ctx, h); err == nil {
		err = c.recordHandOver(ctx, h)
	}
	if err == nil {
		return 0, nil
	}
	// If the topology has recorded the handover after all, it refuses this. If the call fails, a later one cancels.
	epoch, _ = c.cancelHold(h)
	return epoch, err
}

func (c *copier) recordHandOver(ctx context.Context, h hold) error {
	notes, err := c.from.Moves.Notes(ctx, h.queue)
	if err == nil {
		_, err = c.setMove(ctx, h.queue, h.epoch, topology.Move{To: h.home.Next, HandedOver: true, Notes: notes})
	}
	return err
}

// prepare does the waiting that can come before the hold, where it delays no client. It fails if the hold can't succeed.
func (c *copier) prepare(ctx context.Context) error {
	if err := cmp.Or(c.checkBrokers(), c.checkState(ctx)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTime)
	defer cancel()
	for {
		remain, err := c.from.Moves.StopClaims(ctx, c.queue.ID)
		if err != nil {
			return err
		}
		if !remain {
			break
		}
		if err := base.Sleep(ctx, raftgroup.TickInterval); err != nil {
			return err
		}
	}
	// The slowest replica of the new group must have the contents too. Messages have come meanwhile, so copy again.
	if err := awaitQuickCommit(ctx, c.to); err != nil {
		return err
	}
	return c.pass(ctx)
}

// checkState fails if the queue's state is too large for the op HandOver.
func (c *copier) checkState(ctx context.Context) error {
	size, err := c.from.Moves.StateBytes(ctx, c.queue.ID)
	if size > maxHandOver {
		return errTooLarge
	}
	return err
}

// awaitQuickCommit waits until all replicas of a group have its entries so far. It fails if they are too slow for a
// hold. No broker counts as sick if all are slow, or during the first seconds of a sickness.
func awaitQuickCommit(ctx context.Context, g *gateway.Client) error {
	for range commitProbes {
		began := time.Now()
		if err := g.AwaitAll(ctx); err != nil || time.Since(began) < slowestCommit {
			return err
		}
	}
	return fmt.Errorf("group %d: %w", g.Group, errSlowGroup)
}

// sendRest waits for the requests in flight, freezes the queue, and gives the new group all that it lacks.
func (c *copier) sendRest(ctx context.Context, h hold) error {
	if !c.AwaitFlushed(ctx, h.epoch) {
		return waitingFor(c.Unflushed(h.epoch), errBehind)
	}
	// A survivor of the old group that had missed the freeze would let the messages expire a second time.
	freeze := h.op(queue.AppendFreeze)
	freeze.Quorum = replicate.QuorumAll
	if err := submitStep(ctx, c.Gateways.Get(h.home.Group), freeze, nil); err != nil {
		return err
	}
	// A dead letter that is on its way may still leave the frozen queue, and its content would then be gone. So copy
	// before the state is taken. The second pass finds what ops from before the freeze have added meanwhile.
	if err := c.pass(ctx); err != nil {
		return err
	}
	op, err := c.from.Moves.HandOver(ctx, h.queue, h.epoch, c.epoch)
	switch {
	case errors.Is(err, queuegroup.ErrOtherEpoch):
		return errOvertaken
	case err != nil:
		return err
	case len(op) > maxHandOver:
		return errTooLarge
	}
	if err := c.pass(ctx); err != nil {
		return err
	}
	// The old group will drop the queue, so each replica of the new one must have it, whatever the queue's ack quorum.
	// A survivor whose topology shows the move then has the queue too.
	return submitStep(ctx, c.to, &gateway.Submission{Ops: op, Quorum: replicate.QuorumAll}, errRefused)
}

// cancelHold lets a held queue's clients continue in the present group, and returns the queue's new epoch. It fails if
// the queue is handed over, or the hold has ended.
//
// The broker that began the hold may only be slow, and may still try to hand the queue over. That must fail once the
// present group has thawed the queue, because the state that the new group has got is outdated from then on. So the
// cancellation takes three steps:
//
//  1. The topology replaces the hold by one with a new epoch, and from then on refuses the slow broker's steps.
//  2. The present group thaws the queue, and the destination drops what it has got.
//  3. The topology ends the new hold, and the clients continue.
func (r *Relocator) cancelHold(h hold) (epoch uint64, err error) {
	ctx, cancel := context.WithTimeout(r.Context, holdTime)
	defer cancel()
	// A step from the held Home to the same Home only renews the epoch.
	if h.epoch, err = r.step(ctx, h, h.home); err != nil {
		return 0, err
	}
	if err := submitStep(ctx, r.Gateways.Get(h.home.Group), h.op(queue.AppendUnseal), nil); err != nil {
		return 0, err
	}
	r.Gateways.Get(h.home.Next).Submit(h.op(queue.AppendVacate)) // If this is lost, registry.Reconciler does it later.
	if _, err := r.step(ctx, h, topology.Home{Group: h.home.Group}); err != nil {
		return 0, err
	}
	return h.epoch, nil
}

// step changes the Home of a queue that still has the given Home and epoch. It returns the entry's index.
func (r *Relocator) step(ctx context.Context, from hold, to topology.Home) (index uint64, err error) {
	return r.commit(ctx, topology.AppendRelocationStep(raftgroup.TakeOps(), from.queue, from.epoch, from.home, to))
}

// setMove changes the Move of a queue that still has the given epoch. It returns the entry's index.
func (r *Relocator) setMove(ctx context.Context, q entry.QueueID, epoch uint64, m topology.Move) (index uint64, err error) {
	return r.commit(ctx, topology.AppendSetMove(raftgroup.TakeOps(), q, epoch, m))
}

// commit commits one op to the topology. An op whose result is lost counts as refused.
func (r *Relocator) commit(ctx context.Context, op []byte) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	o, err := r.Topology.Commit(ctx, op)
	if err != nil || len(o.Topology) == 0 || o.Topology[0].Code != topology.OK {
		return 0, cmp.Or(err, errOvertaken)
	}
	return o.Index, nil
}
