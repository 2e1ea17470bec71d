package backups

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// rules holds the limits, parameters and topic permissions that a restore must create.
type rules struct {
	limits      []limit
	parameters  []parameters.Parameter
	topics      []users.TopicPermission
	clusterName string // "" if the cluster keeps its name
}

type limit struct {
	of   topology.LimitOf
	name string
	most int64
}

// compareRules plans the limits, parameters and topic permissions.
func (p *plan) compareRules(wanted, now *topology.State, by string) {
	for _, of := range wanted.Limits().Limited() {
		there, limits := now.Limits().Of(of), wanted.Limits().Of(of)
		for _, name := range slices.Sorted(maps.Keys(limits)) {
			switch most, is := there[name]; {
			case !is:
				p.rules.limits = append(p.rules.limits, limit{of, name, limits[name]})
			case most == limits[name]:
				p.kept++
			default:
				p.conflict("%q has a different value for the limit %s", of.Name, name)
			}
		}
	}
	existing := now.Parameters().All()
	for i := range existing {
		existing[i].Owner = "" // A backup holds no owners.
	}
	// A backup of release 0.7.0 may have the hold.
	saved := slices.DeleteFunc(wanted.Parameters().All(), func(one parameters.Parameter) bool { return one.IsLevelHold() })
	p.rules.parameters = missing(p, saved, existing, func(one parameters.Parameter) string {
		return fmt.Sprintf("parameter %q has a different value", one.Name)
	})
	p.rules.topics = missing(p, wanted.Users().TopicPermissions(), now.Users().TopicPermissions(), func(one users.TopicPermission) string {
		if one.User == by {
			return ""
		}
		return fmt.Sprintf("user %q has a different topic permission in vhost %q", one.User, one.Vhost)
	})
}

// planClusterName makes a cluster that takes over federation links take over the name of their cluster too. Their
// queues at the upstreams are named after it, so with another name the links would leave the waiting messages behind.
// A cluster keeps a name that an operator has set, or that its own links use.
func (p *plan) planClusterName(saved string, wanted, now *topology.State) {
	if !metadata.Federates(wanted) || metadata.Federates(now) || now.Parameters().Global(parameters.ClusterName) != "" {
		return
	}
	// Before release 0.8.0, a backup had no name, and each cluster had that of its first broker.
	p.rules.clusterName = cmp.Or(saved, now.Members().Brokers[0].Name)
}

// ofUsers adds the ops for the user limits and topic permissions to c.
func (r *rules) ofUsers(c *changes) {
	for _, l := range r.limits {
		if l.of.User {
			c.add(topology.AppendPutLimit(c.ops, l.of, l.name, l.most), nil)
		}
	}
	for _, p := range r.topics {
		c.add(topology.AppendPutTopicPermission(c.ops, p), nil)
	}
}

// ofVhosts adds the ops for the vhost limits and the parameters to c. It runs after the queues are
// created, because a vhost in a backup may have more queues than the vhost's limit allows.
func (r *rules) ofVhosts(c *changes) {
	for _, l := range r.limits {
		if !l.of.User {
			c.add(topology.AppendPutLimit(c.ops, l.of, l.name, l.most), nil)
		}
	}
	if r.clusterName != "" {
		c.add(metadata.AppendClusterName(c.ops, r.clusterName), nil)
	}
	for _, p := range r.parameters {
		c.add(topology.AppendPutParameter(c.ops, p), nil)
	}
}

// findFull records a conflict for each vhost in which the restore would exceed the queue limit.
func (p *plan) findFull(now *topology.State) {
	for vhost, would := range base.InKeyOrder(now.QueueCountsWith(p.queues)) {
		if most, limited := now.Limits().Of(topology.LimitOf{Name: vhost}).Of(topology.MaxQueues); limited && would > most {
			p.conflict("vhost %q is limited to %d queues, but would have %d", vhost, most, would)
		}
	}
}
