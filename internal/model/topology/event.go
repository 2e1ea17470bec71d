package topology

import (
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/journal"
)

// EventExchange is the name of the exchange for events. A broker declares it if events are turned on.
const EventExchange = "amq.rabbitmq.event"

// The kinds of events that other code asks for. All kinds are the routing keys of RabbitMQ's event exchange.
const (
	QueueCreated    = "queue.created"
	QueueDeleted    = "queue.deleted"
	ExchangeCreated = "exchange.created"
	ExchangeDeleted = "exchange.deleted"
	VhostCreated    = "vhost.created"
	VhostDeleted    = "vhost.deleted"
)

// Event is a change of one object.
type Event struct {
	Kind, Vhost, Name string
	// Object is nil, *Queue, *Exchange, Binding, Vhost, Tags, Permission, TopicPermission, Policy, QueuePolicy,
	// Parameter or Limits. It never holds a password's hash.
	Object any
	By     journal.Author
}

// Tags are the new tags of a user or a vhost.
type Tags []string

// QueuePolicy is a queue with its new policy, which may be nil.
type QueuePolicy struct {
	Queue  *Queue
	Policy *Policy
}

// carryOutObserved is like carryOut, and passes the events to the journal and to the watcher.
func (s *State) carryOutObserved(o op, sub *submission, fx *Effects) OpResult {
	if !sub.hasAuthor() && !fx.isWatching {
		return s.carryOut(o, fx)
	}
	events := s.expectedEvents(o)
	if gone, is := o.(deleteVhost); is && fx.isWatching {
		s.watchVhostEnd(gone.name, fx)
	}
	queues, exchanges := len(fx.QueuesDeleted), len(fx.ExchangesDeleted)
	r := s.carryOut(o, fx)
	if r.Code != OK {
		return r
	}
	var deleted []Event
	for _, q := range fx.QueuesDeleted[queues:] {
		deleted = append(deleted, queueEvent(QueueDeleted, q)...)
	}
	for _, x := range fx.ExchangesDeleted[exchanges:] {
		deleted = append(deleted, Event{Kind: ExchangeDeleted, Vhost: x.Vhost, Name: x.Name, Object: x})
	}
	recordsEach := sub.hasAuthor()
	if gone, is := o.(deleteVhost); is && recordsEach && s.formatLevel >= ObservationLevel {
		contents := vhostContents{exchanges: len(fx.ExchangesDeleted) - exchanges}
		contents.queues = len(deleted) - contents.exchanges
		r.Journaled = s.record(&Event{VhostDeleted, gone.name, gone.name, contents, sub.author}, fx)
		recordsEach = false
	}
	for _, e := range append(deleted, events...) {
		e.By = sub.author
		if recordsEach && s.record(&e, fx) {
			r.Journaled = true
		}
		if fx.isWatching && e.Kind != bindingDeleted { // Effects.unbound has seen that.
			fx.Events = append(fx.Events, e)
		}
	}
	return r
}

const bindingDeleted = "binding.deleted"

func event(kind, vhost, name string, object any) []Event {
	return []Event{{Kind: kind, Vhost: vhost, Name: name, Object: object}}
}

func queueEvent(kind string, q *Queue) []Event {
	if q.IsInternal() {
		return nil
	}
	return event(kind, q.Vhost, q.Name, q)
}

func (s *State) bindingEvent(kind string, b Binding) []Event {
	if q := s.RegisteredQueue(b.Vhost, b.Destination); q != nil && !b.ToExchange && q.IsInternal() {
		return nil
	}
	return event(kind, b.Vhost, b.Destination, b)
}

// expectedEvents returns the events that an op causes if it succeeds, except for deleted queues and exchanges.
func (s *State) expectedEvents(o op) []Event {
	switch o := o.(type) {
	case ifHolder:
		return s.expectedEvents(o.then)
	case declareQueue:
		return queueEvent(QueueCreated, o.queue)
	case declareExchange:
		return event(ExchangeCreated, o.exchange.Vhost, o.exchange.Name, &o.exchange)
	case bind:
		return s.bindingEvent("binding.created", o.binding)
	case unbind:
		return s.bindingEvent(bindingDeleted, o.binding)
	case putVhost:
		return s.vhostEvents(o.vhost)
	case deleteVhost:
		return event(VhostDeleted, o.name, o.name, nil)
	case putUser:
		return s.userEvents(&o.user)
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
		if o.key.operator {
			return event("operator.policy.cleared", o.vhost, o.key.name, nil)
		}
		return event("policy.cleared", o.vhost, o.key.name, nil)
	case putLimit:
		return s.limitEvent(o)
	case putParameter:
		return parameterEvent(o.parameter)
	case putOwnedParameter:
		return parameterEvent(o.parameter)
	case deleteRevision:
		return parameterEvent(o.parameter)
	}
	return nil
}

func (s *State) vhostEvents(v Vhost) []Event {
	old, exists := s.Vhost(v.Name)
	events := event(VhostCreated, v.Name, v.Name, v)
	if exists {
		events[0].Kind = "vhost.updated"
	}
	if !slices.Equal(old.Tags, v.Tags) {
		events = append(events, event("vhost.tags.set", v.Name, v.Name, Tags(v.Tags))...)
	}
	return events
}

func (s *State) userEvents(u *User) (events []Event) {
	old := s.users[u.Name]
	switch {
	case old == nil:
		events = event("user.created", "", u.Name, nil)
	case slices.Equal(old.PasswordHash, u.PasswordHash):
	case len(u.PasswordHash) == 0:
		events = event("user.password.cleared", "", u.Name, nil)
	default:
		events = event("user.password.changed", "", u.Name, nil)
	}
	if old != nil || len(u.Tags) > 0 {
		events = append(events, event("user.tags.set", "", u.Name, Tags(u.Tags))...)
	}
	return events
}

// limitEvent has all limits that remain.
func (s *State) limitEvent(o putLimit) []Event {
	limits := Limits{}
	maps.Copy(limits, s.LimitsOf(o.of))
	_, had := limits[o.name]
	if o.remove && !had {
		return nil
	}
	limits[o.name] = o.value
	if o.remove {
		delete(limits, o.name)
	}
	verb := "set"
	if len(limits) == 0 || (o.remove && o.of.User) {
		verb = "cleared"
	}
	if o.of.User {
		return event("user.limits."+verb, "", o.of.Name, limits)
	}
	return event("vhost.limits."+verb, o.of.Name, o.of.Name, limits)
}

// parameterEvent leaves out the parameters in which the brokers keep their own records.
func parameterEvent(p Parameter) []Event {
	switch {
	case strings.HasPrefix(p.Component, "mirrormq-"):
		return nil
	case p.Value == "":
		return event("parameter.cleared", p.Vhost, p.Name, p)
	}
	return event("parameter.set", p.Vhost, p.Name, p)
}

// The events below follow from another change, so the journal does without them.

// unbound notes the end of a binding.
func (fx *Effects) unbound(b *binding) {
	if fx.isWatching && (b.queue == nil || !b.queue.IsInternal()) {
		fx.Events = append(fx.Events, event(bindingDeleted, b.source.Vhost, b.destination(), b.view())...)
	}
}

// policyApplied notes that a queue's policies have changed.
func (fx *Effects) policyApplied(q *Queue) {
	if !fx.isWatching {
		return
	}
	kind, now := "queue.policy.cleared", QueuePolicy{Queue: q}
	if applied := q.Policies(); applied != nil {
		for _, p := range applied.of {
			if p != nil && now.Policy == nil {
				kind, now.Policy = "queue.policy.updated", &p.Policy
			}
		}
	}
	fx.Events = append(fx.Events, event(kind, q.Vhost, q.Name, now)...)
}

// watchVhostEnd notes the end of a vhost's contents, except for its queues and exchanges.
func (s *State) watchVhostEnd(name string, fx *Effects) {
	h := s.vhosts[name]
	if h == nil {
		return
	}
	for _, p := range s.Permissions() {
		if p.Vhost == name {
			fx.Events = append(fx.Events, s.expectedEvents(deletePermission{p.User, name})...)
		}
	}
	for _, p := range h.policies.sorted() {
		fx.Events = append(fx.Events, s.expectedEvents(deletePolicy{name, p.key()})...)
	}
	for _, p := range listParameters(nil, name, h.parameters) {
		p.Value = ""
		fx.Events = append(fx.Events, parameterEvent(p)...)
	}
	for _, x := range h.exchanges {
		for _, b := range x.out {
			fx.unbound(b)
		}
	}
}
