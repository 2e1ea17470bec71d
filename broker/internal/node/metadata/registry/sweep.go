package registry

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// sweepInterval is the time between two sweeps, the periodic runs of Reconcile. It is longer than a declare may take.
// So if two consecutive sweeps find a queue in its group but not in the registry, the queue's declare has failed.
const sweepInterval = 2 * gateway.CallTimeout

// sweptState holds the topology's version and a group's applied index at a sweep. After a sweep that left
// nothing to do, the group needs no further sweep until one of the two changes.
type sweptState struct{ version, applied uint64 }

// Sweep periodically reconciles the groups that this broker leads, until the broker stops.
func (r *Reconciler) Sweep() {
	// For each group, the map "unregistered" holds the queues that the last sweep found only in the group. The next
	// sweep may remove them. The map "clean" holds the state at the last sweep that left nothing to do.
	unregistered := make(map[entry.GroupID]map[entry.QueueID]bool)
	clean := make(map[entry.GroupID]sweptState)
	for base.Sleep(r.Context, sweepInterval) == nil {
		for id, g := range r.groups.All() {
			// Skip a group that has no raft node, or that this broker doesn't lead.
			if led, _ := raftgroup.AskReadOnly(r.Context, g.Loop(), func() bool { return g.Loop().Term() != 0 }); g.Node() == nil || !led {
				delete(unregistered, id)
				continue
			}
			now := sweptState{r.topology.Version(), g.Applied()}
			if clean[id] == now {
				continue
			}
			// A nil set would let Reconcile remove all unregistered queues at once. An empty set lets it remove
			// none.
			if unregistered[id] == nil {
				unregistered[id] = make(map[entry.QueueID]bool)
			}
			left, err := r.Reconcile(r.Context, g, unregistered[id])
			if err != nil {
				r.Logger.Debug("can't reconcile a group's queues with the registry", "group", id, "err", err)
			} else if len(left) == 0 {
				clean[id] = now
			}
			unregistered[id] = left
		}
	}
}

// TakeLead is called when this broker becomes a group's leader. It completes expiries and policy
// updates that the previous leader may have left unfinished. The local topology may be stale, so
// TakeLead lets it catch up before applying the policies.
func (r *Reconciler) TakeLead(g *queuegroup.Group) {
	r.Spawn(func() { // The loop must not wait for the topology, which a large import locks for long.
		r.expiries.finishExpiries(g)
		ctx, cancel := context.WithTimeout(r.Context, gateway.CallTimeout)
		defer cancel()
		if r.topology.CatchUp(ctx) != nil {
			return // The next sweep completes the work.
		}
		var all []*topology.Queue
		r.topology.View(func(s *topology.State) {
			for _, q := range s.Registry().All() {
				if q.Group == g.ID() {
					all = append(all, q)
				}
			}
		})
		g.Policies.Apply(all)
		r.reconcileRecovered(g)
	})
}

// reconcileRecovered reconciles a recovered group without waiting for two sweeps. Its survivor may have missed the end
// of a move, and keep the queue frozen. Only unregistered queues need the second sweep.
func (r *Reconciler) reconcileRecovered(g *queuegroup.Group) {
	groups := r.layout.Members().Groups
	if int(g.ID()) >= len(groups) || groups[g.ID()].Recovery.Number == 0 {
		return
	}
	registered := make(map[entry.QueueID]bool)
	r.topology.View(func(s *topology.State) {
		for _, q := range s.Registry().Unsorted() {
			registered[q.ID] = true
		}
	})
	_, _ = r.Reconcile(r.Context, g, registered) // The sweeps complete the work.
}
