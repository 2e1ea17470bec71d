package topology

import (
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// describer turns an op into the events that the journal and the event exchange report. It runs before the op is
// applied, because an event may depend on what the op replaces or deletes. Its fields point to parts of the State,
// which it only reads.
type describer struct {
	vhosts     vhosts
	registry   *Registry
	users      *users.State
	limits     *LimitTable
	parameters *parameters.State
}

// expectedEvents returns the events that an op causes if it succeeds, except for deleted queues and exchanges.
// State.carryOutObserved takes those from the op's Effects.
func (d *describer) expectedEvents(o op) []Event {
	switch o := o.(type) {
	case ifHolder: // a condition on an MQTT session, wrapped around the op o.then
		return d.expectedEvents(o.then)
	case declareQueue:
		return queueEvent(QueueCreated, o.queue)
	case declareExchange:
		return event(ExchangeCreated, o.exchange.Vhost, o.exchange.Name, &o.exchange)
	case bind:
		return d.bindingEvent("binding.created", o.binding)
	case unbind:
		return d.bindingEvent(bindingDeleted, o.binding)
	case putVhost:
		return d.vhostEvents(o.vhost)
	case deleteVhost:
		return event(VhostDeleted, o.name, o.name, nil)
	case putUser:
		return d.userEvents(&o.user)
	case deleteUser:
		return event("user.deleted", "", o.name, nil)
	case putPermission:
		return event("permission.created", o.permission.Vhost, o.permission.User, o.permission)
	case deletePermission:
		return event("permission.deleted", o.vhost, o.user, nil)
	case putTopicPermission:
		if o.remove {
			return event("topic.permission.deleted", o.permission.Vhost, o.permission.User, nil)
		}
		return event("topic.permission.created", o.permission.Vhost, o.permission.User, o.permission)
	case putPolicy:
		return event("policy.set", o.policy.Vhost, o.policy.Name, o.policy)
	case deletePolicy:
		if o.operator {
			return event("operator.policy.cleared", o.vhost, o.name, nil)
		}
		return event("policy.cleared", o.vhost, o.name, nil)
	case changeOverrides:
		return overridesEvents(d.registry.byID[o.id], o.change)
	case putLimit:
		return d.limitEvent(o)
	case putParameter:
		return parameterEvent(o.parameter)
	case putOwnedParameter:
		return parameterEvent(o.parameter)
	case deleteRevision: // deletes a parameter, unless it has changed since a given revision
		return parameterEvent(o.parameter)
	}
	return nil
}

// bindingEvent returns the event for a binding, or none if it leads to a queue that the broker uses for its own
// work.
func (d *describer) bindingEvent(kind string, b Binding) []Event {
	if q := d.vhosts.queue(b.Vhost, b.Destination); q != nil && !b.ToExchange && q.IsInternal() {
		return nil
	}
	return event(kind, b.Vhost, b.Destination, b)
}

func (d *describer) vhostEvents(v Vhost) []Event {
	var old Vhost
	events := event(VhostCreated, v.Name, v.Name, v)
	if h := d.vhosts[v.Name]; h != nil {
		old = h.Vhost
		events[0].Kind = "vhost.updated"
	}
	if !slices.Equal(old.Tags, v.Tags) {
		events = append(events, event("vhost.tags.set", v.Name, v.Name, Tags(v.Tags))...)
	}
	return events
}

func (d *describer) userEvents(u *users.User) (events []Event) {
	old := d.users.Named(u.Name)
	switch {
	case old == nil:
		events = event("user.created", "", u.Name, nil)
	case slices.Equal(old.PasswordHash, u.PasswordHash): // The password is unchanged.
	case len(u.PasswordHash) == 0:
		events = event("user.password.cleared", "", u.Name, nil)
	default:
		events = event("user.password.changed", "", u.Name, nil)
	}
	// The op always replaces the tags, so it reports them even if they are the same. Only a new user without tags
	// has nothing to report.
	if old != nil || len(u.Tags) > 0 {
		events = append(events, event("user.tags.set", "", u.Name, Tags(u.Tags))...)
	}
	return events
}

// limitEvent returns the event for a changed limit. The event lists all limits that the vhost or user has afterwards.
func (d *describer) limitEvent(o putLimit) []Event {
	limits := Limits{}
	maps.Copy(limits, d.limits.Of(o.of))
	_, had := limits[o.name]
	if o.remove && !had {
		return nil
	}
	limits[o.name] = o.value
	if o.remove {
		delete(limits, o.name)
	}
	// Removing any limit of a user is reported as "cleared". For a vhost, only removing its last limit is.
	verb := "set"
	if len(limits) == 0 || (o.remove && o.of.User) {
		verb = "cleared"
	}
	if o.of.User {
		return event("user.limits."+verb, "", o.of.Name, limits)
	}
	return event("vhost.limits."+verb, o.of.Name, o.of.Name, limits)
}

// parameterEvent returns the event for a changed parameter. The parameters that the brokers keep for their own
// work, whose components begin with "mirrormq-", cause no event.
func parameterEvent(p parameters.Parameter) []Event {
	switch {
	case strings.HasPrefix(p.Component, "mirrormq-"):
		return nil
	case p.Value == "":
		return event("parameter.cleared", p.Vhost, p.Name, p)
	}
	return event("parameter.set", p.Vhost, p.Name, p)
}

// reportVhostContents runs before a vhost is deleted. It adds an event to fx for each permission, policy, parameter
// and binding that is deleted with the vhost.
func (d *describer) reportVhostContents(name string, fx *Effects) {
	h := d.vhosts[name]
	if h == nil {
		return
	}
	for _, p := range d.users.Permissions() {
		if p.Vhost == name {
			fx.Events = append(fx.Events, d.expectedEvents(deletePermission{p.User, name})...)
		}
	}
	for _, p := range h.policies.Sorted() {
		fx.Events = append(fx.Events, d.expectedEvents(deletePolicy{name, p.Name, p.Operator})...)
	}
	for _, p := range d.parameters.OfVhost(name) {
		p.Value = "" // An empty value stands for a deletion.
		fx.Events = append(fx.Events, parameterEvent(p)...)
	}
	for _, x := range h.exchanges {
		for _, b := range x.out {
			fx.unbound(b) // This adds the event binding.deleted.
		}
	}
}
