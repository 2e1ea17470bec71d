package grouping

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// finish lets the new group serve a queue that is handed over, and ends the move.
func (m *Mover) finish(ctx context.Context, q *topology.Queue) error {
	h, to := holdOf(q), m.Groups.Get(q.Move.To)
	if to == nil {
		return raftgroup.ErrNotLeader
	}
	allReported := m.awaitReports(ctx)
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	ops, err := to.Moves.Opening(ctx, q.ID, q.Epoch, allReported, q.Move.Notes)
	if errors.Is(err, queuegroup.ErrOtherEpoch) {
		// The group's log has lost the handover, as in a recovery from a broker without a replica of the group. The
		// old group still has the queue, so let it cancel the hold. The topology refuses this if the move has ended.
		_, err = m.setMove(ctx, q.ID, q.Epoch, topology.Move{To: q.Move.To})
		return err
	}
	if err == nil {
		err = submitStep(ctx, m.Gateways.Get(q.Move.To), &gateway.Submission{Ops: ops}, errOvertaken)
	}
	if err != nil {
		return err
	}
	index, err := m.step(ctx, h, topology.Home{Group: q.Move.To})
	if err != nil {
		return err
	}
	m.Logger.Info("a queue has moved", "queue", q.Name, "vhost", q.Vhost, "from", q.Group, "to", q.Move.To)
	if q.InMemory() { // Its broker's Storer drops the frozen queue.
		return nil
	}
	// A broker that doesn't know of the end yet shows the old group's figures. If one stays behind, or this op is lost,
	// registry.Reconciler removes the frozen queue later.
	if m.AwaitFlushed(ctx, index) {
		m.Gateways.Get(q.Group).Submit(h.op(queue.AppendVacate))
	}
	return nil
}

// awaitReports waits until the brokers have reported their consumers and unacked messages to the queue's new group.
// It returns false if one has not. Like a new leader, it waits longer for a broker that is known to be alive.
func (m *Mover) awaitReports(ctx context.Context) (all bool) {
	var index uint64
	m.Topology.View(func(s *topology.State) { index = s.Applied() })
	ctx, cancel := context.WithTimeout(ctx, gateway.MaxRecoveryTimeout)
	defer cancel()
	for began := time.Now(); !m.AwaitFlushed(ctx, index); {
		missing := m.Missing()
		isAlive := func(broker string) bool { return !slices.Contains(missing, broker) }
		awaitsAlive := slices.ContainsFunc(m.Unflushed(index), isAlive)
		if ctx.Err() != nil || (!awaitsAlive && time.Since(began) >= gateway.RecoveryTimeout) {
			return false
		}
		// AwaitFlushed fails at once if the topology's loop has ended.
		if base.Sleep(ctx, raftgroup.TickInterval) != nil {
			return false
		}
	}
	return true
}
