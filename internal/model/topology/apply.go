package topology

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// This file applies the ops that create and delete vhosts, exchanges, queues and bindings. Each type is one decoded
// op; ops.go encodes and describes them. The variable h is a vhost, x an exchange, and fx collects the op's Effects.
//
// Publishers cache routes: the queues that a routing key leads to. An op keeps these counters up to date:
//
//	State.access     rises when cached checks of permissions become invalid
//	vhost.additions  rises with each new queue or exchange, which invalidates the cached routes that found none
//	vhost.size       estimates the vhost's memory; accountOf counts MQTT sessions' queues separately
//
// An op lists the queues that it deletes in Effects. State.carryOut then removes them from the registry.

type putVhost struct{ vhost Vhost }

func (o putVhost) apply(s *State, _ *Effects) OpResult {
	if !objects.ValidName(o.vhost.Name) {
		return OpResult{Code: Invalid, Name: o.vhost.Name}
	}
	s.access++
	if h := s.vhosts[o.vhost.Name]; h != nil {
		h.Vhost = o.vhost
		return OpResult{}
	}
	s.addVhost(o.vhost)
	return OpResult{}
}

type deleteVhost struct{ name string }

func (o deleteVhost) apply(s *State, fx *Effects) OpResult {
	h := s.vhosts[o.name]
	if h == nil {
		return OpResult{Code: Missing, Name: o.name}
	}
	s.access++
	for _, x := range h.exchanges {
		if !x.Predeclared {
			fx.ExchangesDeleted = append(fx.ExchangesDeleted, &x.Exchange)
		}
	}
	for _, q := range h.queues {
		fx.QueuesDeleted = append(fx.QueuesDeleted, q)
	}
	s.users.DeleteVhost(o.name)
	s.parameters.DeleteVhost(o.name)
	s.limits.forget(LimitOf{Name: o.name})
	delete(s.mqtt.byVhost, o.name)
	delete(s.vhosts, o.name)
	fx.VhostsDeleted = append(fx.VhostsDeleted, o.name)
	return OpResult{}
}

type declareExchange struct{ exchange Exchange }

func (o declareExchange) apply(s *State, _ *Effects) OpResult {
	e := o.exchange
	h := s.vhosts[e.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: e.Vhost}
	}
	if old := h.exchanges[e.Name]; old != nil {
		return OpResult{Code: Exists, Exchange: &old.Exchange}
	}
	if !objects.ValidName(e.Name) || kinds[e.EffectiveKind()] == noKind {
		return OpResult{Code: Invalid, Name: e.Name}
	}
	e.Alternate = alternate(e.Arguments)
	x := newExchange(e)
	h.updateExchangePolicies(x)
	h.exchanges[e.Name] = x
	h.additions.Add(1)
	h.size += x.size()
	return OpResult{Exchange: &x.Exchange}
}

type deleteExchange struct {
	vhost, name string
	ifUnused    bool
}

func (o deleteExchange) apply(s *State, fx *Effects) OpResult {
	h := s.vhosts[o.vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.vhost}
	}
	x := h.exchanges[o.name]
	switch {
	case x == nil:
		return OpResult{Code: Missing, Name: o.name}
	case x.Predeclared:
		return OpResult{Code: Refused, Name: o.name}
	case o.ifUnused && len(x.out) > 0: // x.out holds the bindings from x.
		return OpResult{Code: InUse, Name: o.name}
	}
	h.removeExchange(x, fx)
	return OpResult{Exchange: &x.Exchange}
}

type declareQueue struct{ queue *Queue }

func (o declareQueue) apply(s *State, fx *Effects) OpResult {
	q := o.queue
	h := s.vhosts[q.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: q.Vhost}
	}
	if old := h.queues[q.Name]; old != nil {
		return OpResult{Code: Exists, Queue: old}
	}
	// A queue needs an unused id. An exclusive queue needs an owner, and no other queue may have one.
	if !objects.ValidName(q.Name) || q.ID == 0 || s.registry.byID[q.ID] != nil || q.Exclusive != (q.Owner != "") {
		return OpResult{Code: Invalid, Name: q.Name}
	}
	// A history queue keeps the latest messages of an x-recent-history exchange, so that exchange must still exist.
	if orphan := h.checkDelayQueueOwner(q); orphan.Code != OK {
		return orphan
	}
	if orphan := h.checkHistoryOwner(q); orphan.Code != OK {
		return orphan
	}
	if full := s.CheckQueueLimit(q); full.Code != OK {
		return full
	}
	if q.Exclusive {
		q.Durable = false // It ends with its connection, even if it was declared durable.
	}
	s.addQueue(h, q, fx)
	return OpResult{Queue: q}
}

// addQueue registers a queue whose name and id are free.
func (s *State) addQueue(h *vhost, q *Queue, fx *Effects) {
	s.registry.add(q)
	// q.in will hold the bindings to the queue. q.stamp will tell cached routes of the queue's deletion.
	q.in, q.stamp = new([]*binding), new(stamp)
	q.attach(policiesOf(q, &h.policies))
	s.hadPolicies = s.hadPolicies || q.Overrides() != nil
	h.federated.noteQueue(q, q.Policies()) // If a policy federates the queue, list it as federated.
	h.queues[q.Name] = q
	h.internalQueues += boolInt(q.IsInternal()) // Internal queues are counted, so that the queue limit can exempt them.
	h.additions.Add(1)
	*h.accountOf(q) += q.size()
	fx.QueuesAdded = append(fx.QueuesAdded, q)
	fx.noteIfTraceStream(q) // A trace's stream sets fx.TracesChanged.
	// The declaring broker has already given the queue's settings to the queue's group. But that broker may not have
	// seen all policies, or the current format level, which may affect a quorum queue's defaults. So list the queue in
	// QueuesConfigured, which makes its group compute the settings again. If no policy has ever existed (s.hadPolicies
	// is false), only quorum queues need this step.
	if s.hadPolicies || q.Type == "quorum" {
		fx.QueuesConfigured = append(fx.QueuesConfigured, q)
	}
}

type deleteQueue struct {
	vhost, name string
	id          entry.QueueID
}

func (o deleteQueue) apply(s *State, fx *Effects) OpResult {
	h := s.vhosts[o.vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.vhost}
	}
	q := h.queues[o.name]
	// The id, if given, keeps a late op from deleting a newer queue of the same name.
	if q == nil || (o.id != 0 && o.id != q.ID) {
		return OpResult{Code: Missing, Name: o.name}
	}
	h.removeQueue(q, fx)
	return OpResult{Queue: q}
}

type bind struct{ binding Binding }

func (o bind) apply(s *State, fx *Effects) OpResult {
	h := s.vhosts[o.binding.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.binding.Vhost}
	}
	b, r := h.resolve(&o.binding)
	if r.Code != OK {
		return r
	}
	if len(b.key) > objects.MaxName || CheckBinding(&b.source.Exchange, &o.binding) != nil {
		return OpResult{Code: Invalid, Name: b.source.Name}
	}
	if !h.bind(b) {
		return OpResult{Code: Exists}
	}
	// If the source keeps its latest messages in a history queue, the new binding must get those messages.
	if q := h.queues[b.source.history]; q != nil {
		fx.HistoriesBound = append(fx.HistoriesBound, q)
	}
	return OpResult{}
}

type unbind struct{ binding Binding }

// apply returns Missing if there is nothing to unbind. As in RabbitMQ, that includes the case in
// which the source or the destination does not exist.
func (o unbind) apply(s *State, fx *Effects) OpResult {
	h := s.vhosts[o.binding.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.binding.Vhost}
	}
	wanted, r := h.resolve(&o.binding)
	if r.Code == Refused { // One end is the default exchange.
		return r
	}
	if r.Code != OK {
		return OpResult{Code: Missing, Name: r.Name}
	}
	b := wanted.source.out[wanted.identity()]
	if b == nil {
		return OpResult{Code: Missing}
	}
	h.unbind(b, fx)
	return OpResult{}
}

// deleteOwned deletes the exclusive queues of one connection.
type deleteOwned struct{ owner string }

func (o deleteOwned) apply(s *State, fx *Effects) OpResult {
	if len(s.registry.owned[o.owner]) == 0 {
		return OpResult{Code: Missing, Name: o.owner}
	}
	return s.vhosts.removeQueues(maps.Values(s.registry.owned[o.owner]), fx)
}

// deleteTransient deletes all exchanges that are not durable, as RabbitMQ does when the whole cluster restarts.
type deleteTransient struct{}

func (deleteTransient) apply(s *State, fx *Effects) OpResult {
	result := OpResult{Code: Missing}
	for _, h := range s.vhosts {
		for x := range maps.Values(h.exchanges) {
			if !x.Durable {
				h.removeExchange(x, fx)
				result.Code = OK
			}
		}
	}
	return result
}
