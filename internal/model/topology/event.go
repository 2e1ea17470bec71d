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
// Two cases are special. An op that unbinds has its event in the first and in the third source, so the first serves
// only the journal. And from the format level ObservationLevel on, a deleted vhost gets only one entry in the journal,
// which counts its queues and exchanges.
func (s *State) carryOutObserved(o op, sub *submission, fx *Effects) OpResult {
	if !sub.hasAuthor() && !fx.isWatching {
		return s.carryOut(o, fx)
	}
	// Describe the op before it overwrites anything.
	events := s.describer.expectedEvents(o)
	// Report the vhost's permissions, policies, parameters and bindings while they still exist.
	if gone, is := o.(deleteVhost); is && fx.isWatching {
		s.describer.reportVhostContents(gone.name, fx)
	}
	// fx also holds the deletions of earlier ops. This op's deletions will begin at these indexes.
	firstQueue, firstExchange := len(fx.QueuesDeleted), len(fx.ExchangesDeleted)
	r := s.carryOut(o, fx)
	if r.Code != OK {
		return r
	}
	var deleted []Event
	for _, q := range fx.QueuesDeleted[firstQueue:] {
		deleted = append(deleted, queueEvent(QueueDeleted, q)...)
	}
	for _, x := range fx.ExchangesDeleted[firstExchange:] {
		deleted = append(deleted, Event{Kind: ExchangeDeleted, Vhost: x.Vhost, Name: x.Name, Object: x})
	}
	recordsEach := sub.hasAuthor() // Each event gets a journal entry of its own.
	// A deleted vhost's one entry replaces those of its events.
	if gone, is := o.(deleteVhost); is && recordsEach && s.formatLevel >= ObservationLevel {
		contents := vhostContents{exchanges: len(fx.ExchangesDeleted) - firstExchange}
		contents.queues = len(deleted) - contents.exchanges // Internal queues have no events, so they don't count.
		r.Journaled = s.recorder.record(&Event{VhostDeleted, gone.name, gone.name, contents, sub.author}, s.now, fx)
		recordsEach = false
	}
	// record returns true for a changed setting or a removal. r.Journaled then tells the sender that it need not add a
	// journal entry of its own for the request.
	for _, e := range append(deleted, events...) {
		e.By = sub.author
		if recordsEach && s.recorder.record(&e, s.now, fx) {
			r.Journaled = true
		}
		// While the op was applied, Effects.unbound added an event for each deleted binding. Don't add it twice.
		if fx.isWatching && e.Kind != bindingDeleted {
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
