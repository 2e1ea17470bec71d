package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// groupWaiter owns a starting broker's waits for its groups: for their leaders, and for its replicas to catch up.
type groupWaiter struct {
	name      string // this broker's
	life      *lifecycle.State
	logger    *slog.Logger
	gate      *startGate
	listeners *listeners.Set
	layout    *placement.Layout
	gateways  *base.Table[entry.GroupID, *gateway.Client]
	groups    *base.Table[entry.GroupID, *queuegroup.Group]

	isAlone      func() bool
	elections    *leaders.Elections
	founding     *cluster.Founding
	replacements *cluster.Replacements
	awaitState   func(context.Context, func(*topology.State) bool) error
}

func (b *Broker) newGroupWaiter() *groupWaiter {
	return &groupWaiter{
		name: b.config.Name, life: b.life, logger: b.logger, gate: b.gate, listeners: b.listeners,
		layout: b.layout, gateways: &b.gateways, groups: &b.groups,
		isAlone: b.cluster.Alone, elections: b.cluster.Elections, founding: b.cluster.Founding,
		replacements: b.cluster.Replacements, awaitState: b.metadata.Await,
	}
}

// awaitTopology waits until the topology has a leader. If there is no majority after
// leaderTimeout, the broker refuses clients for the rest of the wait.
func (w *groupWaiter) awaitTopology(ctx context.Context) error {
	if w.replacements.AwaitsReplace() {
		w.listeners.Refuse()
		w.life.SetNotReady("this broker has lost its data, and waits for mirrormq replace " + w.name +
			"; if a group has lost its majority, run mirrormq recover instead" +
			"; if most brokers have lost theirs, continue from a survivor with mirrormq recover --data DIR")
		if err := w.gate.awaitOthers(func() error { return w.awaitReplace(ctx) }); err != nil {
			return err
		}
	}
	w.life.SetNotReady("the brokers have yet to agree on leaders")
	for {
		brief, cancel := context.WithTimeout(ctx, leaderTimeout)
		err := w.gateways.Get(entry.Topology).AwaitLeader(brief)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if w.life.Partitioned() != nil || w.founding.AwaitsFirstEntry() {
			w.gate.refuseClients()
		}
	}
}

// awaitReplace waits until the topology's leader has admitted this replacement. The leader itself is known
// earlier, from its heartbeats.
func (w *groupWaiter) awaitReplace(ctx context.Context) error {
	return w.awaitState(ctx, func(s *topology.State) bool { return s.Applied() > 0 })
}

// awaitLeaders waits until every group with a majority has a leader, and this broker's in-memory
// group is ready.
func (w *groupWaiter) awaitLeaders(ctx context.Context) error {
	w.life.SetNotReady("the brokers have yet to agree on leaders")
	brief, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	for id, client := range w.gateways.All() {
		if id >= entry.Volatile && id != w.layout.VolatileGroup(w.name) {
			continue
		}
		if w.isAlone() || id == entry.Topology || id >= entry.Volatile {
			if err := client.AwaitLeader(ctx); err != nil {
				return err
			}
			continue
		}
		if client.AwaitLeader(brief) == nil {
			continue
		}
		quorate, cancel := w.elections.UntilMinority(ctx, id)
		err := client.AwaitLeader(quorate)
		cancel()
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			w.logger.Warn("starting although a group has no leader: most of the group's brokers can't be reached",
				"group", id, "brokers", w.layout.BrokersOf(id))
		}
	}
	return nil
}

// awaitMirrors waits until the local replicas have caught up with their leaders. It skips groups without
// a majority. Without this wait, clients would wait for bodies that are still being replicated.
func (w *groupWaiter) awaitMirrors(ctx context.Context) error {
	for _, g := range w.groups.All() {
		if g.Node() == nil || !w.elections.IsVoter(g.ID()) {
			continue // A new replica needs no wait, because it reads missing bodies from other brokers.
		}
		quorate, cancel := w.elections.UntilMinority(ctx, g.ID())
		var o raftgroup.Outcome
		err := retryOnTimeout(func() (err error) {
			o, err = w.gateways.Get(g.ID()).SubmitAndWait(quorate, raftgroup.TakeOps())
			return err
		})
		noQuorum := quorate.Err() != nil && ctx.Err() == nil
		cancel()
		if err != nil && noQuorum {
			continue // awaitLeaders has logged a warning.
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", g.ID(), err)
		}
		for w.groups.Get(g.ID()) == g && g.AwaitApplied(o.Index) != nil { // The replica may be dropped meanwhile.
			if ctx.Err() != nil {
				return fmt.Errorf("group %d: %w", g.ID(), context.Cause(ctx))
			}
		}
	}
	return nil
}
