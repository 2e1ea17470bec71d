package topology

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/pattern"
)

// Policy gives arguments to the queues and exchanges of a vhost whose names match a pattern. Each has
// one policy and one operator policy at most: those with the highest priority of the ones that it can have.
type Policy struct {
	Vhost, Name string
	// Operator says that it sets limits beside those of the other policy: the smaller ones hold.
	Operator   bool
	Pattern    string // pattern.Matcher's
	ApplyTo    string // "all", "queues", "exchanges", "classic_queues", "quorum_queues" or "streams"
	Priority   int64
	Definition amqp.Table // by name: a queue's arguments without x-
}

// Applied is what policies say of a queue or an exchange.
type Applied struct {
	Policy, Operator string     // their names, "" for none
	Definition       amqp.Table // of both together
	of               [2]*policy
}

// policy is a Policy that can be matched.
type policy struct {
	Policy
	matcher         *pattern.Matcher
	literal         string // see policyIndex
	classic, quorum bool   // queues of that type can have it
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
	compiled := &policy{Policy: p, matcher: matcher, literal: literalOf(matcher), classic: true, quorum: true}
	for name := range p.Definition {
		if r := policyRuleOf(name); r != nil {
			compiled.classic, compiled.quorum = compiled.classic && r.classic, compiled.quorum && r.quorum
		}
	}
	return compiled, nil
}

// appliesTo reports whether a queue of a type, or for "" an exchange, can have the policy.
func (p *policy) appliesTo(queueType string) bool {
	switch queueType {
	case "":
		return p.ApplyTo == "all" || p.ApplyTo == "exchanges"
	case "quorum":
		return p.quorum && (p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == "quorum_queues")
	default:
		return p.classic && (p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == "classic_queues")
	}
}

// policies holds the policies of one vhost.
type policies struct {
	byKey  map[policyKey]*policy
	index  policyIndex
	merged map[[2]*policy]*Applied // by those that they are of
}

// put adds a policy, or replaces the one of that name, which it returns.
func (ps *policies) put(p *policy) (replaced *policy) {
	replaced = ps.remove(p.key())
	if ps.byKey == nil {
		ps.byKey = make(map[policyKey]*policy)
	}
	ps.byKey[p.key()] = p
	ps.index.add(p)
	return replaced
}

// remove removes a policy and returns it, nil if there is none.
func (ps *policies) remove(key policyKey) *policy {
	removed := ps.byKey[key]
	if removed != nil {
		delete(ps.byKey, key)
		ps.index.remove(removed)
	}
	return removed
}

// of returns what policies say of a queue of a type, or for "" of an exchange; nil if there is none.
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

// merge combines a policy and an operator policy. The smaller of two limits holds. For other
// settings the operator's value holds.
func merge(of [2]*policy) *Applied {
	a := &Applied{Definition: amqp.Table{}, of: of}
	if of[0] != nil {
		a.Policy = of[0].Name
		maps.Copy(a.Definition, of[0].Definition)
	}
	if of[1] != nil {
		a.Operator = of[1].Name
		for name, value := range of[1].Definition {
			if slices.Contains(limitSettings, name) {
				value = smaller(value, a.Definition[name])
			}
			a.Definition[name] = value
		}
	}
	return a
}

var limitSettings = []string{"expires", "message-ttl", "max-length", "max-length-bytes", "max-in-memory-length", "max-in-memory-bytes", "delivery-limit"}

// smaller returns the smaller of two limits, or a if either is no number. A negative limit means
// no limit.
func smaller(a, b any) any {
	m, isNumber := amqp.Integer(a)
	if n, both := amqp.Integer(b); isNumber && both && n >= 0 && (n < m || m < 0) {
		return b
	}
	return a
}

// Policies is what policies say of the queue now, nil if none does. Any goroutine: unlike the rest of a record it
// changes.
func (q *Queue) Policies() *Applied {
	if q.policies == nil {
		return nil
	}
	return q.policies.Load()
}

// Argument is the value of an argument ("x-max-length") that counts: the queue's own, that of its
// policies, or the smaller of both if they are numbers. nil for none.
func (q *Queue) Argument(name string) any {
	own, applied := q.Arguments[name], q.Policies()
	if applied == nil {
		return own
	}
	set, found := applied.Definition[strings.TrimPrefix(name, "x-")]
	switch {
	case !found:
		return own
	case own == nil:
		return set
	}
	return smaller(own, set)
}

// usePolicies has a queue's policies be what they are by now, and reports whether that is a change.
func (h *vhost) usePolicies(q *Queue) (changed bool) {
	applied := h.policies.of(q.Type, q.Name)
	return q.policies.Swap(applied) != applied
}

// useAlternate does the same for an exchange, of which policies can set the alternate one.
func (h *vhost) useAlternate(x *exchange) {
	x.policies, x.alternate = h.policies.of("", x.Name), x.Alternate
	if x.policies != nil && x.alternate == "" {
		x.alternate, _ = x.policies.Definition["alternate-exchange"].(string)
	}
}

// policyChanged notes a policy that came or went, for followPolicies. p may be nil.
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

// followPolicies updates the queues and exchanges that the changed policies match. It runs
// after a series of ops, so that an import of many policies visits each name once.
func (s *State) followPolicies(fx *Effects) {
	before := len(fx.QueuesConfigured)
	for vhost, changed := range s.changedPolicies {
		if h := s.vhosts[vhost]; h != nil {
			h.followPolicies(changed, fx)
		}
	}
	s.changedPolicies = nil
	slices.SortFunc(fx.QueuesConfigured[before:], compareOrdinals)
}

func (h *vhost) followPolicies(changed *policyIndex, fx *Effects) {
	maps.DeleteFunc(h.policies.merged, func(of [2]*policy, _ *Applied) bool {
		return slices.ContainsFunc(of[:], func(p *policy) bool { return p != nil && h.policies.byKey[p.key()] != p })
	})
	for _, q := range h.queues {
		if changed.matches(q.Type, q.Name) && h.usePolicies(q) {
			fx.QueuesConfigured = append(fx.QueuesConfigured, q)
		}
	}
	for _, x := range h.exchanges {
		if changed.matches("", x.Name) {
			h.useAlternate(x)
		}
	}
}

type putPolicy struct{ policy Policy }

func (putPolicy) code() opCode { return opPutPolicy }

func (o putPolicy) apply(s *State, _ *Effects) OpResult {
	h := s.vhosts[o.policy.Vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.policy.Vhost}
	}
	p, err := newPolicy(o.policy)
	if err != nil || !named(o.policy.Name) {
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

func (deletePolicy) code() opCode { return opDeletePolicy }

func (o deletePolicy) apply(s *State, _ *Effects) OpResult {
	if h := s.vhosts[o.vhost]; h != nil {
		if removed := h.policies.remove(o.key); removed != nil {
			s.policyChanged(removed)
			return OpResult{}
		}
	}
	return OpResult{Code: Missing, Name: o.key.name}
}

func parsePolicy(r *reader) Policy {
	p := Policy{Vhost: r.string("vhost"), Name: r.string("policy")}
	r.flags("policy flags", &p.Operator)
	p.Pattern, p.ApplyTo = r.string("pattern"), r.string("apply-to")
	p.Priority = int64(r.fixed64("priority"))
	p.Definition = r.table("definition")
	return p
}

// AppendPutPolicy makes a policy, or another one of its name. From format level 1 on. The error is as
// AppendDeclareExchange's.
func AppendPutPolicy(dst []byte, p *Policy) ([]byte, error) {
	d := appendFlags(appendBytes(appendBytes(append(dst, byte(opPutPolicy)), p.Vhost), p.Name), p.Operator)
	d = binary.LittleEndian.AppendUint64(appendBytes(appendBytes(d, p.Pattern), p.ApplyTo), uint64(p.Priority))
	return appendTable(dst, d, p.Definition)
}

// AppendDeletePolicy deletes a policy. From format level 1 on.
func AppendDeletePolicy(dst []byte, vhost, name string, operator bool) []byte {
	return appendFlags(appendBytes(appendBytes(append(dst, byte(opDeletePolicy)), vhost), name), operator)
}

// Policies lists all policies by vhost, those of operators last, and name.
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
	slices.SortFunc(list, func(a, b Policy) int {
		return cmp.Or(cmp.Compare(boolInt(a.Operator), boolInt(b.Operator)), strings.Compare(a.Name, b.Name))
	})
	return list
}

// HadPolicies reports whether there is a policy, or was one since this state was read.
func (s *State) HadPolicies() bool { return s.hadPolicies }

// ExchangePolicies is what policies say of an exchange, nil if none does.
func (s *State) ExchangePolicies(vhost, name string) *Applied {
	if h := s.vhosts[vhost]; h != nil && h.exchanges[name] != nil {
		return h.exchanges[name].policies
	}
	return nil
}

// WithPolicies has a queue that is to be declared have the policies that it will have.
func (s *State) WithPolicies(q *Queue) {
	if h := s.vhosts[q.Vhost]; h != nil && len(h.policies.byKey) > 0 {
		// Not by way of policies.of, which keeps what it has made: readers change nothing.
		reading := policies{index: h.policies.index}
		q.policies = newPolicies(reading.of(q.Type, q.Name))
	}
}
