package topology

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A policy changes a queue in these steps. The queue's declared arguments never change.
//
//  1. putPolicy or deletePolicy is applied, on every broker.
//  2. followPolicies lists the affected queues in Effects.QueuesConfigured.
//  3. The package metadata passes these queues to their groups. Each queue's new settings come from
//     Queue.Argument, which merges each declared argument with the policy's value.
//  4. The group's leader (package queuegroup) proposes the settings, and queue/policy.go applies
//     them.

// Policies returns the policies and overrides that currently apply to the queue, or nil. Unlike the other fields
// of a Queue, they can change. Any goroutine may call this method.
func (q *Queue) Policies() *policies.Applied {
	if q.policies == nil {
		return nil
	}
	return q.policies.Load()
}

// Argument returns the effective value of an argument such as "x-max-length", or nil. It merges the declaration,
// the policies and the overrides, by the rules of policies.Applied.Argument.
func (q *Queue) Argument(name string) any {
	return q.Policies().Argument(q.Type, name, q.Arguments[name])
}

// OverflowByPolicy reports whether a policy overrules the queue's own x-overflow. As in RabbitMQ, only a quorum
// queue allows that.
func (q *Queue) OverflowByPolicy() bool {
	own, has := q.Arguments["x-overflow"].(string)
	return has && q.Overrides()["overflow"] == nil && q.Argument("x-overflow") != own
}

// updateQueuePolicies recomputes a queue's policies, and reports whether they changed.
func (h *vhost) updateQueuePolicies(q *Queue) (changed bool) {
	applied := policiesOf(q, &h.policies)
	h.federated.noteQueue(q, applied) // h.federated lists the objects that a policy federates.
	// Comparing pointers is enough, because the same policies always give the same pointer.
	if q.Policies().With(nil) == applied {
		return false
	}
	q.policies.Store(applied.With(q.Overrides()))
	return true
}

// updateExchangePolicies recomputes an exchange's policies and its effective alternate exchange. Package policies
// takes the queue type "" to mean an exchange.
func (h *vhost) updateExchangePolicies(x *exchange) {
	x.policies = h.policies.Of("", x.Name)
	x.alternate = x.Alternate // The declared argument, if there is one, wins over a policy.
	h.federated.noteExchange(x, x.policies)
	// Events tell of all vhosts, so they go only where a binding sends them.
	if x.policies != nil && x.alternate == "" && x.Name != EventExchange {
		x.alternate, _ = x.policies.Definition["alternate-exchange"].(string)
	}
}

// followPolicies updates the queues and exchanges whose names match a changed policy. s.changedPolicies names the
// vhosts that have such a policy. It runs once after a series of ops, so that an import of many policies visits each
// name only once.
func (s *State) followPolicies(fx *Effects) {
	before := len(fx.QueuesConfigured)
	for vhost := range s.changedPolicies {
		if h := s.vhosts[vhost]; h != nil {
			h.followPolicies(fx)
		}
	}
	s.changedPolicies = nil
	// The loops ran over maps. Sort the queues by age, so that all replicas report the same order.
	base.Sort(fx.QueuesConfigured[before:], compareOrdinals)
}

func (h *vhost) followPolicies(fx *Effects) {
	affects := h.policies.TakeChanges()
	for _, q := range h.queues {
		if affects(q.Type, q.Name) && h.updateQueuePolicies(q) {
			fx.policyApplied(q) // Report an event.
			fx.QueuesConfigured = append(fx.QueuesConfigured, q)
		}
	}
	for _, x := range h.exchanges {
		if affects("", x.Name) {
			h.updateExchangePolicies(x)
		}
	}
}

type putPolicy struct{ policy policies.Policy }

func (o putPolicy) apply(s *State, _ *Effects) OpResult {
	h := s.vhosts[o.policy.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.policy.Vhost}
	}
	if !objects.ValidName(o.policy.Name) {
		return OpResult{Code: Invalid, Name: o.policy.Name}
	}
	if err := h.policies.Put(o.policy); err != nil {
		return OpResult{Code: Invalid, Name: o.policy.Name}
	}
	// A queue that is declared or relocated while a policy changes may get outdated settings in its group. So once a
	// policy has existed, those ops also list their queue in Effects.QueuesConfigured.
	s.hadPolicies = true
	base.Put(&s.changedPolicies, h.Name, true)
	return OpResult{}
}

type deletePolicy struct {
	vhost, name string
	operator    bool
}

func (o deletePolicy) apply(s *State, _ *Effects) OpResult {
	h := s.vhosts[o.vhost]
	if h == nil || !h.policies.Delete(o.name, o.operator) {
		return OpResult{Code: Missing, Name: o.name}
	}
	base.Put(&s.changedPolicies, h.Name, true)
	return OpResult{}
}

func parsePolicy(r *varint.Reader) policies.Policy {
	p := policies.Policy{Vhost: r.Text(), Name: r.Text()}
	r.Flags(&p.Operator, &p.Revised)
	p.Pattern, p.ApplyTo = r.Text(), r.Text()
	p.Priority = int64(r.Uint64())
	p.Definition = parseTable(r)
	return p
}

// AppendPutPolicy appends an op that creates or replaces a policy. If the definition can't be encoded, it returns
// dst unchanged and an error.
func AppendPutPolicy(dst []byte, p *policies.Policy) ([]byte, error) {
	d := append(dst, byte(opPutPolicy))
	d = varint.AppendBytes(d, p.Vhost)
	d = varint.AppendBytes(d, p.Name)
	d = varint.AppendFlags(d, p.Operator, p.Revised)
	d = varint.AppendBytes(d, p.Pattern)
	d = varint.AppendBytes(d, p.ApplyTo)
	d = binary.LittleEndian.AppendUint64(d, uint64(p.Priority))
	return appendTable(dst, d, p.Definition)
}

// AppendDeletePolicy appends an op that deletes a policy.
func AppendDeletePolicy(dst []byte, vhost, name string, operator bool) []byte {
	return varint.AppendFlags(varint.AppendBytes(varint.AppendBytes(append(dst, byte(opDeletePolicy)), vhost), name), operator)
}

// Policies lists all policies, sorted by vhost and name. Within a vhost, operator policies come last.
func (s *State) Policies() (list []policies.Policy) {
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		list = append(list, s.vhosts[vhost].policies.Sorted()...)
	}
	return list
}

// ExchangePolicies returns the policies that apply to an exchange, or nil.
func (s *State) ExchangePolicies(vhost, name string) *policies.Applied {
	if h := s.vhosts[vhost]; h != nil && h.exchanges[name] != nil {
		return h.exchanges[name].policies
	}
	return nil
}

// WithPolicies attaches the matching policies to a queue that is not declared yet, so that the caller can see which
// settings the queue would get. It changes q, but must not change the State. So it calls Peek, and not Of, which
// would cache its result in the State.
func (s *State) WithPolicies(q *Queue) {
	if h := s.vhosts[q.Vhost]; h != nil && h.policies.Len() > 0 {
		var applied *policies.Applied
		if !q.IsInternal() {
			applied = h.policies.Peek(q.Type, q.Name)
		}
		q.attach(applied)
	}
}
