package registry

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Policies owns the updates that the groups need after a policy has changed. It also warns of risky settings.
//
// Some settings of a queue come from policies, and the queue's group must know them. The group's leader updates
// those settings when the topology changes. The Reconciler repeats that after an election, and once a minute.
type Policies struct {
	groups   *base.Table[entry.GroupID, *queuegroup.Group]
	storer   *grouping.Storer
	defaults queueargs.Defaults
	observer Observer
	logger   *slog.Logger
}

// Apply applies the queues' current policy settings in the groups that this broker leads.
func (p *Policies) Apply(queues []*topology.Queue) {
	p.observer.OnPolicies(queues)
	p.storer.Note(queues)
	byGroup := make(map[entry.GroupID][]*topology.Queue)
	for _, q := range queues {
		for _, id := range [...]entry.GroupID{q.Group, q.Next} {
			// An unused Next is 0, which is also the id of the topology's group.
			if id != entry.Topology {
				byGroup[id] = append(byGroup[id], q)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byGroup)) {
		if g := p.groups.Get(id); g != nil {
			g.Policies.Apply(byGroup[id])
		}
	}
}

// WarnOfDrops logs one warning if the default delivery limit makes some of the queues drop messages.
func (p *Policies) WarnOfDrops(queues ...*topology.Queue) {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q *topology.Queue) bool { return !p.defaults.Drops(q) })
	if len(queues) > 0 {
		p.logger.Warn("quorum queues without a dead-letter exchange drop a message at --default-delivery-limit",
			"limit", p.defaults.DeliveryLimit, "queues", len(queues), "first", queues[0].Name, "vhost", queues[0].Vhost)
	}
}

// WarnOfFormerRules logs a warning for each policy that still follows the rules of an earlier release.
func (p *Policies) WarnOfFormerRules(s *topology.State) {
	for _, stored := range s.Policies() {
		if stored.HasFormerRules() {
			p.logger.Warn("a policy keeps the rules of release 0.3.0 until you change it, for example its priority: "+
				`see "Policies from earlier releases" under "Upgrading" in the manual`,
				"policy", stored.Name, "vhost", stored.Vhost, "operator", stored.Operator)
		}
	}
}
