package metadata

import (
	"context"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Some settings of a queue come from policies, and the queue's group must know them. The group's
// leader updates those settings when the topology changes, right after the leader is elected, and at
// each sweep (a periodic run of Reconcile).

// Settings returns the settings that a queue should have in its group.
func (m *Store) Settings(q *topology.Queue) queue.Settings {
	return m.Defaults.Settings(q)
}

// warnOfDrops logs one warning if the default delivery limit makes some of the queues drop messages.
func (m *Store) warnOfDrops(queues ...*topology.Queue) {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q *topology.Queue) bool { return !m.Defaults.Drops(q) })
	if len(queues) > 0 {
		m.Logger.Warn("quorum queues without a dead-letter exchange drop a message at --default-delivery-limit",
			"limit", m.Defaults.DeliveryLimit, "queues", len(queues), "first", queues[0].Name, "vhost", queues[0].Vhost)
	}
}

// warnOfUnstored logs one warning if this broker has queues in memory that a declare would now store. They are older than
// their policy.
func (m *Store) warnOfUnstored(queues []*topology.Queue) {
	var unstored []*topology.Queue
	for _, q := range queues {
		if q.InMemory() && q.Boot == m.Boot && q.WantsStorage() {
			unstored = append(unstored, q)
		}
	}
	if len(unstored) > 0 {
		m.Logger.Warn("queues that exist stay in memory, and are lost with this broker: only new ones are replicated",
			"queues", len(unstored), "first", unstored[0].Name, "vhost", unstored[0].Vhost)
	}
}

// warnOfFormerRules names the policies that are not revised.
func (r *replica) warnOfFormerRules() {
	for _, p := range r.mu.state.Policies() {
		if p.HasFormerRules() {
			r.store.Logger.Warn("a policy keeps the rules of release 0.3.0 until you change it, for example its priority: "+
				`see "Policies from earlier releases" under "Upgrading" in the manual`,
				"policy", p.Name, "vhost", p.Vhost, "operator", p.Operator)
		}
	}
}

// applyPolicies applies the queues' current policy settings in the groups that this broker leads.
func (m *Store) applyPolicies(queues []*topology.Queue) {
	m.Observer.OnPolicies(queues)
	m.warnOfUnstored(queues)
	byGroup := make(map[entry.GroupID][]*topology.Queue)
	for _, q := range queues {
		for _, id := range [...]entry.GroupID{q.Group, q.Next, q.Former} {
			if id != entry.Topology {
				byGroup[id] = append(byGroup[id], q)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byGroup)) {
		if g := m.Groups.Get(id); g != nil {
			g.ApplyPolicies(byGroup[id])
		}
	}
}

// TakeLead is called when this broker becomes a group's leader. It completes expiries and policy
// updates that the previous leader may have left unfinished. The local topology may be stale, so
// TakeLead lets it catch up before applying the policies.
func (m *Store) TakeLead(g *queuegroup.Group) {
	m.Spawn(func() { // The loop must not wait for the topology, which a large import locks for long.
		m.finishExpiries(g)
		ctx, cancel := context.WithTimeout(m.Context, gateway.CallTimeout)
		defer cancel()
		if m.CatchUp(ctx) != nil {
			return // The next sweep completes the work.
		}
		var all []*topology.Queue
		m.View(func(s *topology.State) {
			for _, q := range s.AllQueues() {
				if q.Has(g.ID()) {
					all = append(all, q)
				}
			}
		})
		g.ApplyPolicies(all)
	})
}
