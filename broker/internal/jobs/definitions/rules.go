package definitions

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// rules holds the limits, parameters and topic permissions of an import.
type rules struct {
	limits     []Limits
	lifted     []Limits // limits suspended during the import
	parameters []parameters.Parameter
	topics     []users.TopicPermission
}

// sets reports whether the imported file sets the given limit.
func (r *rules) sets(of topology.LimitOf, limit string) bool {
	return slices.ContainsFunc(r.limits, func(l Limits) bool {
		_, named := l.Most[limit]
		return l.Of == of && named
	})
}

// lift suspends a vhost's queue limit during the import. The old limit is restored afterwards, unless
// the imported file sets that limit.
func (r *rules) lift(of topology.LimitOf, now topology.Limits) {
	r.lifted = append(r.lifted, Limits{of, map[string]*int64{topology.MaxQueues: nil}})
	if !r.sets(of, topology.MaxQueues) {
		most := now[topology.MaxQueues]
		r.limits = append(r.limits, Limits{of, map[string]*int64{topology.MaxQueues: &most}})
	}
}

func (r *rules) appendLifted(b []byte) []byte { return appendLimits(b, r.lifted) }

func (r *rules) append(b []byte) []byte {
	b = appendLimits(b, r.limits)
	for _, one := range r.topics {
		b = topology.AppendPutTopicPermission(b, one)
	}
	for _, one := range r.parameters {
		b = topology.AppendPutOwnedParameter(b, one)
	}
	return b
}

func appendLimits(b []byte, list []Limits) []byte {
	for _, l := range list {
		b = l.AppendOps(b)
	}
	return b
}

// AppendOps appends the topology's ops that make the change.
func (l Limits) AppendOps(b []byte) []byte {
	for _, name := range slices.Sorted(maps.Keys(l.Most)) {
		if most := l.Most[name]; most != nil {
			b = topology.AppendPutLimit(b, l.Of, name, *most)
		} else {
			b = topology.AppendDeleteLimit(b, l.Of, name)
		}
	}
	return b
}

func (p *plan) planRules(d *File) (err error) {
	if err := each(p, d.Limits, p.planLimits); err != nil {
		return err
	}
	if err := p.planParameters(d); err != nil {
		return err
	}
	p.rules.topics, err = planGrants(p, d.TopicPermissions, p.now.Users().TopicPermissions(), users.CheckTopicPermission)
	return err
}

func (p *plan) planLimits(l Limits, at Position) error {
	if !l.Of.User {
		if err := p.inVhost(at); err != nil {
			return err
		}
	}
	there, same := p.now.Limits().Of(l.Of), true
	for name, most := range l.Most {
		now, is := there[name]
		same = same && ((most == nil && !is) || (most != nil && is && now == *most))
	}
	p.keep(same)
	p.rules.limits = append(p.rules.limits, l) // Include unchanged limits: see plan.checkRoom.
	return nil
}
