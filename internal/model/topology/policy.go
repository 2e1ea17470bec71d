package topology

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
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

// Policy gives arguments to a vhost's queues and exchanges whose names match Pattern.
// At most one policy and one operator policy apply to each object; the highest priority wins.
type Policy struct {
	Vhost, Name string
	// Operator marks an operator policy. If a policy and an operator policy set the same limit, the
	// smaller value applies.
	Operator   bool
	Pattern    string // in the syntax of pattern.Matcher
	ApplyTo    string // "all", "queues", "exchanges", "classic_queues", "quorum_queues" or "streams"
	Priority   int64
	Definition amqp.Table // keys are queue arguments without the "x-"
	Revised    bool       // the policy follows RabbitMQ 4.2's rules: see policy_revision.go
}

// Applied describes the policies that apply to a queue or an exchange.
type Applied struct {
	Policy, Operator string     // the policies' names, "" for none
	Definition       amqp.Table // both policies merged
	of               [2]*policy
	federates        bool // Definition names federation upstreams
	overrules        bool // a revised policy has set the overflow in Definition
}

// policy is a Policy with its compiled pattern.
type policy struct {
	Policy
	matcher *pattern.Matcher
	literal string // see policyIndex
	// These fields say whether the queue type supports all of the policy's settings.
	classic, quorum, stream bool
}

type policyKey struct {
	operator bool
	name     string
}

func (p *Policy) key() policyKey { return policyKey{p.Operator, p.Name} }

func newPolicy(p Policy) (*policy, error) {
	matcher, err := pattern.NewMatcher(p.Pattern, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	classic, quorum, stream := p.suits("classic"), p.suits("quorum"), p.suits("stream")
	return &policy{Policy: p, matcher: matcher, literal: literalOf(matcher), classic: classic, quorum: quorum, stream: stream}, nil
}

// appliesTo reports whether the policy can apply to the queue type. The type "" means an exchange.
func (p *policy) appliesTo(queueType string) bool {
	switch queueType {
	case "":
		return p.ApplyTo == "all" || p.ApplyTo == "exchanges"
	case "quorum":
		return p.quorum && (p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == "quorum_queues")
	case "stream":
		return p.stream && (p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == "streams")
	default:
		return p.classic && (p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == "classic_queues")
	}
}

// policies holds the policies of one vhost.
type policies struct {
	byKey  map[policyKey]*policy
	index  policyIndex
	merged map[[2]*policy]*Applied // caches the results of merge, keyed by the pair of policy and operator policy
}

// put adds a policy. It returns the replaced policy of the same name, if any. A policy that
// is only repeated keeps its rules.
func (ps *policies) put(p *policy) (replaced *policy) {
	if old := ps.byKey[p.key()]; old != nil && old.Revised != p.Revised && old.SameAs(p.Policy) {
		return nil
	}
	replaced = ps.remove(p.key())
	if ps.byKey == nil {
		ps.byKey = make(map[policyKey]*policy)
	}
	ps.byKey[p.key()] = p
	ps.index.add(p)
	return replaced
}

// remove removes a policy and returns it. If there is no such policy, the result is nil.
func (ps *policies) remove(key policyKey) *policy {
	removed := ps.byKey[key]
	if removed != nil {
		delete(ps.byKey, key)
		ps.index.remove(removed)
	}
	return removed
}

// of (as in "the policies of a queue") returns the policies that apply to a queue, or to an exchange
// if queueType is "". It returns nil if none apply.
func (ps *policies) of(queueType, name string) *Applied {
	found := ps.index.find(queueType, name)
	if found == [2]*policy{} {
		return nil
	}
	if ps.merged == nil {
		ps.merged = make(map[[2]*policy]*Applied)
	}
	if ps.merged[found] == nil {
		ps.merged[found] = merge(found)
	}
	return ps.merged[found]
}

// merge combines a policy and an operator policy. The smaller of two limits wins. For other
// settings the operator's value wins.
func merge(of [2]*policy) *Applied {
	a := &Applied{Definition: amqp.Table{}, of: of}
	if of[0] != nil {
		a.Policy = of[0].Name
		maps.Copy(a.Definition, of[0].Definition)
	}
	if of[1] != nil {
		a.Operator = of[1].Name
		for name, value := range of[1].Definition {
			if setting := catalogue.OfPolicyKey(name); setting != nil && setting.Has(catalogue.Limit) {
				value = smaller(value, a.Definition[name])
			}
			a.Definition[name] = value
		}
	}
	for _, p := range of {
		if p != nil && p.Definition["overflow"] != nil {
			a.overrules = p.Revised
		}
	}
	a.federates = namesUpstreams(a.Definition)
	return a
}

// smaller returns the smaller of the limits a and b. If either is not a number, it returns a. A
// negative limit means no limit.
func smaller(a, b any) any {
	m, isNumber := amqp.Integer(a)
	if n, both := amqp.Integer(b); isNumber && both && n >= 0 && (n < m || m < 0) {
		return b
	}
	return a
}

// Policies returns the policies that currently apply to the queue, or nil. Unlike the other fields
// of a Queue, the policies can change. Any goroutine may call this method.
func (q *Queue) Policies() *Applied {
	if q.policies == nil {
		return nil
	}
	return q.policies.Load()
}

// Argument returns the effective value of an argument such as "x-max-length", or nil. If both the
// queue and a policy set the argument, the smaller number wins. For values that are not numbers, the
// queue's value wins, but see OverflowByPolicy. For a stream the policy's value always wins, as in RabbitMQ.
func (q *Queue) Argument(name string) any {
	own, applied := q.Arguments[name], q.Policies()
	if applied == nil {
		return own
	}
	set, found := applied.Definition[strings.TrimPrefix(name, "x-")]
	switch {
	case !found:
		return own
	case own == nil, q.IsStream(), name == "x-overflow" && applied.overrules && q.Type == "quorum":
		return set
	}
	return smaller(own, set)
}

// OverflowByPolicy reports whether a policy overrules the queue's own x-overflow. As in RabbitMQ, only
// a quorum queue allows that.
func (q *Queue) OverflowByPolicy() bool {
	own, has := q.Arguments["x-overflow"].(string)
	return has && q.Argument("x-overflow") != own
}

// updateQueuePolicies recomputes a queue's policies, and reports whether they changed.
func (h *vhost) updateQueuePolicies(q *Queue) (changed bool) {
	applied := h.policies.ofQueue(q)
	h.federated.noteQueue(q, applied)
	return q.policies.Swap(applied) != applied
}

// updateExchangePolicies recomputes an exchange's policies and its effective alternate exchange.
func (h *vhost) updateExchangePolicies(x *exchange) {
	x.policies, x.alternate = h.policies.of("", x.Name), x.Alternate
	h.federated.noteExchange(x, x.policies)
	if x.policies != nil && x.alternate == "" {
		x.alternate, _ = x.policies.Definition["alternate-exchange"].(string)
	}
}

// policyChanged records that a policy was added or removed, so that followPolicies can handle the
// change. p may be nil.
func (s *State) policyChanged(p *policy) {
	if p == nil {
		return
	}
	if s.changedPolicies == nil {
		s.changedPolicies = make(map[string]*policyIndex)
	}
	if s.changedPolicies[p.Vhost] == nil {
		s.changedPolicies[p.Vhost] = new(policyIndex)
	}
	s.changedPolicies[p.Vhost].add(p)
}

// followPolicies updates the queues and exchanges whose names match a changed policy. It runs once
// after a series of ops, so that an import of many policies visits each name only once.
func (s *State) followPolicies(fx *Effects) {
	before := len(fx.QueuesConfigured)
	for vhost, changed := range s.changedPolicies {
		if h := s.vhosts[vhost]; h != nil {
			h.followPolicies(changed, fx)
		}
	}
	s.changedPolicies = nil
	base.Sort(fx.QueuesConfigured[before:], compareOrdinals)
}

func (h *vhost) followPolicies(changed *policyIndex, fx *Effects) {
	maps.DeleteFunc(h.policies.merged, func(of [2]*policy, _ *Applied) bool {
		return slices.ContainsFunc(of[:], func(p *policy) bool { return p != nil && h.policies.byKey[p.key()] != p })
	})
	for _, q := range h.queues {
		if changed.matches(q.Type, q.Name) && h.updateQueuePolicies(q) {
			fx.policyApplied(q)
			fx.QueuesConfigured = append(fx.QueuesConfigured, q)
		}
	}
	for _, x := range h.exchanges {
		if changed.matches("", x.Name) {
			h.updateExchangePolicies(x)
		}
	}
}

type putPolicy struct{ policy Policy }

func (o putPolicy) apply(s *State, _ *Effects) OpResult {
	h := s.vhosts[o.policy.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.policy.Vhost}
	}
	p, err := newPolicy(o.policy)
	if err != nil || !validName(o.policy.Name) {
		return OpResult{Code: Invalid, Name: o.policy.Name}
	}
	s.hadPolicies = true
	s.policyChanged(h.policies.put(p))
	s.policyChanged(p)
	return OpResult{}
}

type deletePolicy struct {
	vhost string
	key   policyKey
}

func (o deletePolicy) apply(s *State, _ *Effects) OpResult {
	if h := s.vhosts[o.vhost]; h != nil {
		if removed := h.policies.remove(o.key); removed != nil {
			s.policyChanged(removed)
			return OpResult{}
		}
	}
	return OpResult{Code: Missing, Name: o.key.name}
}

func parsePolicy(r *varint.Reader) Policy {
	p := Policy{Vhost: r.Text(), Name: r.Text()}
	r.Flags(&p.Operator, &p.Revised)
	p.Pattern, p.ApplyTo = r.Text(), r.Text()
	p.Priority = int64(r.Uint64())
	p.Definition = parseTable(r)
	return p
}

// AppendPutPolicy appends an op that creates or replaces a policy. It
// returns the same errors as AppendDeclareExchange.
func AppendPutPolicy(dst []byte, p *Policy) ([]byte, error) {
	d := varint.AppendFlags(varint.AppendBytes(varint.AppendBytes(append(dst, byte(opPutPolicy)), p.Vhost), p.Name), p.Operator, p.Revised)
	d = binary.LittleEndian.AppendUint64(varint.AppendBytes(varint.AppendBytes(d, p.Pattern), p.ApplyTo), uint64(p.Priority))
	return appendTable(dst, d, p.Definition)
}

// AppendDeletePolicy appends an op that deletes a policy.
func AppendDeletePolicy(dst []byte, vhost, name string, operator bool) []byte {
	return varint.AppendFlags(varint.AppendBytes(varint.AppendBytes(append(dst, byte(opDeletePolicy)), vhost), name), operator)
}

// Policies lists all policies, sorted by vhost and name. Within a vhost, operator policies come last.
func (s *State) Policies() (list []Policy) {
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		list = append(list, s.vhosts[vhost].policies.sorted()...)
	}
	return list
}

func (ps *policies) sorted() (list []Policy) {
	for _, p := range ps.byKey {
		list = append(list, p.Policy)
	}
	base.Sort(list, func(a, b Policy) int {
		return cmp.Or(cmp.Compare(boolInt(a.Operator), boolInt(b.Operator)), strings.Compare(a.Name, b.Name))
	})
	return list
}

// ExchangePolicies returns the policies that apply to an exchange, or nil.
func (s *State) ExchangePolicies(vhost, name string) *Applied {
	if h := s.vhosts[vhost]; h != nil && h.exchanges[name] != nil {
		return h.exchanges[name].policies
	}
	return nil
}

// WithPolicies attaches the matching policies to a queue that is not declared yet.
func (s *State) WithPolicies(q *Queue) {
	if h := s.vhosts[q.Vhost]; h != nil && len(h.policies.byKey) > 0 {
		// Use a copy of h.policies, because the look-up fills a cache and readers must not modify the state.
		reading := policies{index: h.policies.index}
		q.policies = newPolicies(reading.ofQueue(q))
	}
}
