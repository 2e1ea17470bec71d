package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/policies"
)

// An event describes a change for two readers: the journal, which is the stored history of changes, and the clients
// that subscribe to EventExchange. Every broker applies every change, but must publish only its own. So a broker
// "watches" its own session (Effects.Watched), and gets only the events of that session's submissions.

// EventExchange is the name of the exchange for events. A broker declares it if events are turned on.
const EventExchange = "amq.rabbitmq.event"

// An event's kind is its routing key in RabbitMQ's event exchange. There are more kinds than these, but no code
// tests for the others, so they have no constants.
const (
	QueueCreated    = "queue.created"
	queueDeleted    = "queue.deleted"
	ExchangeCreated = "exchange.created"
	exchangeDeleted = "exchange.deleted"
	VhostCreated    = "vhost.created"
	VhostDeleted    = "vhost.deleted"
)

// Event is a change of one object.
type Event struct {
	Kind, Vhost, Name string
	// Object is nil, *Queue, *Exchange, Binding, Vhost, Tags, Permission, TopicPermission, Policy, QueuePolicy,
	// Parameter or Limits, or the headers of an event that no op causes. It never holds a password's hash.
	Object any
	By     journal.Author
}

// Tags are the new tags of a user or a vhost.
type Tags []string

// QueuePolicy is a queue with its new policy, which may be nil.
type QueuePolicy struct {
	Queue  *Queue
	Policy *policies.Policy
}

// carryOutObserved applies an op, and reports its events. The events enter the journal if the submission names its
// author. They enter Effects.Events if the submission's session is watched. There are three sources:
//
//	events                              found by                                     journal  Effects.Events
//	the op's own, such as user.deleted  expectedEvents, before the op                yes      yes
//	deleted queues and exchanges        the op's Effects, after the op               yes      yes
//	other side effects                  unbound, policyApplied, reportVhostContents  no       yes
//
// The first two are reported only if the op succeeds, and the journal may still leave some out: see recorder.record.
func (s *State) carryOutObserved(o op, sub *submission, fx *Effects) OpResult {
	if !sub.hasAuthor() && !fx.isWatching {
		return s.carryOut(o, fx)
	}
	// Describe the op before it overwrites anything.
	own := s.describer.expectedEvents(o)
	// Report the vhost's permissions, policies, parameters and bindings while they still exist.
	gone, deletesVhost := o.(deleteVhost)
	if deletesVhost && fx.isWatching {
		s.describer.reportVhostContents(gone.name, fx)
	}
	// fx also holds the deletions of earlier ops. This op's deletions will begin at these indexes.
	firstQueue, firstExchange := len(fx.QueuesDeleted), len(fx.ExchangesDeleted)
	r := s.carryOut(o, fx)
	if r.Code != OK {
		return r
	}

	events, contents := deletionEvents(fx.QueuesDeleted[firstQueue:], fx.ExchangesDeleted[firstExchange:])
	events = append(events, own...)
	for i := range events {
		events[i].By = sub.author
	}
	switch {
	case !sub.hasAuthor(): // The journal gets nothing.
	case deletesVhost && s.formatLevel >= observationLevel: // One entry stands for all events.
		r.Journaled = s.recorder.record(&Event{VhostDeleted, gone.name, gone.name, contents, sub.author}, s.now, fx)
	default:
		if s.recorder.recordEach(events, s.now, fx) {
			r.Journaled = true
		}
	}
	fx.addEvents(events)
	return r
}

// deletionEvents returns the events for deleted queues and exchanges, and counts them. Internal queues have no events,
// and don't count.
func deletionEvents(queues []*Queue, exchanges []*Exchange) (events []Event, counts vhostContents) {
	for _, q := range queues {
		events = append(events, queueEvent(queueDeleted, q)...)
	}
	counts = vhostContents{queues: len(events), exchanges: len(exchanges)}
	for _, x := range exchanges {
		events = append(events, Event{Kind: exchangeDeleted, Vhost: x.Vhost, Name: x.Name, Object: x})
	}
	return events, counts
}

// recordEach calls record for each event, and reports whether any of the calls has returned true.
func (r *recorder) recordEach(events []Event, now int64, fx *Effects) (journaled bool) {
	for i := range events {
		if r.record(&events[i], now, fx) {
			journaled = true
		}
	}
	return journaled
}

// addEvents adds an op's events to fx.Events, if its session is watched. It leaves out deleted bindings, because
// Effects.unbound has added those while the op was applied.
func (fx *Effects) addEvents(events []Event) {
	if !fx.isWatching {
		return
	}
	for _, e := range events {
		if e.Kind != bindingDeleted {
			fx.Events = append(fx.Events, e)
		}
	}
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

// The two methods below report side effects of an op, such as the bindings that go with a deleted queue. They add
// events only to Effects.Events, because the journal records the op itself.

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
	kind, now := "queue.policy.cleared", QueuePolicy{Queue: q, Policy: q.Policies().First()}
	if now.Policy != nil {
		kind = "queue.policy.updated"
	}
	fx.Events = append(fx.Events, event(kind, q.Vhost, q.Name, now)...)
}
