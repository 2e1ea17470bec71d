package topology

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// A backup or a restore may cover the whole topology, one vhost or one queue. This file copies such a part into a
// new State, by applying an op for each selected object.

// Selection selects a part of the topology.
type Selection struct {
	Vhost string // "" selects all vhosts, and also users and permissions
	Queue string // one queue in Vhost, with its bindings and their exchanges; "" selects all queues
}

// Has reports whether a queue is selected. The hidden stream in which a trace records its steps is never selected.
func (s Selection) Has(vhost, queue string) bool {
	return (s.Vhost == "" || s.Vhost == vhost) && (s.Queue == "" || s.Queue == queue) && !traces.IsStream(queue)
}

// Extract returns a new state with the selected objects that survive a restart of all brokers. It
// omits all information about brokers. leftOut lists the selected queues that don't
// survive: exclusive and other in-memory queues. Extract takes O(n log n) time, like a checkpoint.
func (s *State) Extract(selected Selection) (extracted *State, leftOut []*Queue) {
	to, fx := empty(), new(Effects)
	do := func(o op) {
		to.carryOut(o, fx) // Bindings to omitted objects fail, as intended.
		fx.Reset()
	}
	var queues []*Queue
	for _, q := range s.registry.All() {
		// A history queue holds the latest messages of an x-recent-history exchange, and belongs in the copy if that
		// exchange does. The exchanges are chosen below, so keep all history queues here. That is harmless, because
		// declaring a history queue fails if its exchange was not copied. The same holds for a delay queue.
		if !selected.Has(q.Vhost, q.Name) && !q.IsHistory() && !q.IsDelayQueue() {
			continue
		}
		if q.Exclusive || q.InMemory() {
			leftOut = append(leftOut, q)
			continue
		}
		queues = append(queues, q)
	}
	for _, v := range s.Vhosts() {
		if selected.Vhost != "" && selected.Vhost != v.Name {
			continue
		}
		do(putVhost{v})
		if selected.Queue == "" {
			for _, p := range s.vhosts[v.Name].policies.Sorted() {
				do(putPolicy{p})
			}
		}
		for _, x := range s.Exchanges(v.Name) {
			if x.Durable && !x.Predeclared && (selected.Queue == "" || s.leadsTo(x, selected)) {
				do(declareExchange{exchange: *x})
			}
		}
	}
	to.followPolicies(fx) // Apply the copied policies to the exchanges.
	for _, q := range queues {
		do(declareQueue{q.withoutPlace()})
	}
	for _, v := range to.Vhosts() {
		for _, b := range s.Bindings(v.Name) {
			if selected.Queue == "" || !b.ToExchange { // A single queue needs no bindings between exchanges.
				do(bind{b})
			}
		}
	}
	if selected.Vhost == "" {
		for _, u := range s.users.All() {
			do(putUser{*u})
		}
		for _, p := range s.users.Permissions() {
			do(putPermission{p})
		}
		for _, p := range s.users.TopicPermissions() {
			do(putTopicPermission{permission: p})
		}
	}
	if selected.Queue == "" {
		s.extractLimitsAndParameters(selected, do)
	}
	return to, leftOut
}

// extractLimitsAndParameters copies the limits and parameters of the extracted vhosts and users. It omits the
// parameters that the brokers keep for their own work (IsHidden), such as moves. It also omits the parameter that
// turns on the firehose (IsTracing), RabbitMQ's feed of copies of a vhost's messages, and the hold of the format level.
//
// Each copied parameter loses its owner, the user with whose rights the parameter's link runs. Without an owner, a
// restored link stays stopped. That is intended, because the original link may still be running.
func (s *State) extractLimitsAndParameters(selected Selection, do func(op)) {
	// The loops try all vhosts and users. An op fails, as intended, if its vhost or user was not extracted.
	for _, of := range s.limits.Limited() {
		for name, most := range s.limits.Of(of) {
			do(putLimit{of: of, name: name, value: most})
		}
	}
	for _, p := range s.parameters.All() {
		if p.IsHidden() || p.IsTracing() || p.IsLevelHold() {
			continue
		}
		if !p.IsGlobal() || selected.Vhost == "" {
			do(putParameter{p}) // This op doesn't store p.Owner.
		}
	}
}

// leadsTo reports whether an exchange has a binding to the selected queue.
func (s *State) leadsTo(x *Exchange, selected Selection) bool {
	bindings := s.BindingsToQueue(selected.Vhost, selected.Queue)
	return slices.ContainsFunc(bindings, func(b Binding) bool { return b.Source == x.Name })
}

// ExtractQueues returns a new state with only the given queues and their vhosts.
func (s *State) ExtractQueues(queues []*Queue) *State {
	to, fx := empty(), new(Effects)
	for _, q := range queues {
		v, _ := s.Vhost(q.Vhost)
		to.carryOut(putVhost{v}, fx)
		to.carryOut(declareQueue{q.withoutPlace()}, fx)
		fx.Reset()
	}
	return to
}

// withoutPlace returns a copy of q without its place in this cluster: its group, the next and the former group of a
// relocation, and its broker with that broker's boot. The copy has no bindings either.
func (q *Queue) withoutPlace() *Queue {
	kept := *q
	kept.Move = Move{}
	kept.Group, kept.Next, kept.Former, kept.Broker, kept.Boot, kept.in = 0, 0, 0, "", 0, nil
	return &kept
}
