package policies

import (
	"cmp"
	"maps"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Applied describes the policies that apply to a queue or an exchange: at most one ordinary policy, and one operator
// policy, with which an operator caps or overrides the ordinary one.
type Applied struct {
	Policy, Operator string     // the policies' names, "" for none
	Definition       amqp.Table // both policies merged
	of               [2]*policy // the ordinary policy and the operator policy; one of them may be nil
	federates        bool       // Definition names federation upstreams
	overrules        bool       // the overflow in Definition wins over a quorum queue's own x-overflow

	// A queue with overrides has a copy of its own. The field shared then points to the original, if there is one.
	overrides Overrides
	shared    *Applied
}

// merge combines a policy and an operator policy. The smaller of two limits wins. For other
// settings the operator's value wins.
func merge(of [2]*policy) *Applied {
	a := &Applied{Definition: amqp.Table{}, of: of}
	ordinary, operator := of[0], of[1]
	if ordinary != nil {
		a.Policy = ordinary.Name
		maps.Copy(a.Definition, ordinary.Definition)
	}
	if operator != nil {
		a.Operator = operator.Name
		for name, value := range operator.Definition {
			if setting := catalogue.OfPolicyKey(name); setting != nil && setting.Has(catalogue.Limit) {
				value = smaller(value, a.Definition[name])
			}
			a.Definition[name] = value
		}
	}
	for _, p := range of {
		if p != nil && p.Definition["overflow"] != nil {
			// In RabbitMQ 4.2, a policy's overflow wins over a quorum queue's own. In MirrorMQ 0.3.0 it didn't. A
			// policy from that release keeps the old rule until somebody changes it, which sets Revised. If both
			// policies set overflow, the operator policy comes last, and decides.
			a.overrules = p.Revised
		}
	}
	a.federates = namesUpstreams(a.Definition)
	return a
}

// smaller returns the smaller of the limits a and b. If either is not a number, it returns a. A
// negative limit means no limit.
func smaller(a, b any) any {
	limitA, aIsNumber := amqp.Integer(a)
	limitB, bIsNumber := amqp.Integer(b)
	if aIsNumber && bIsNumber && limitB >= 0 && (limitB < limitA || limitA < 0) {
		return b
	}
	return a
}

// Argument returns the effective value of a queue's argument such as "x-max-length", or nil. The parameter "own" is
// the queue's declared value, or nil. The receiver may be nil.
//
// An override always wins. If both the queue and a policy set the argument, the smaller number wins. For other values
// the queue's wins. As in RabbitMQ, there are three exceptions: the policy wins for a stream, for the type of delayed
// retry, and for a quorum queue's x-overflow.
func (a *Applied) Argument(queueType, name string, own any) any {
	if a == nil {
		return own
	}
	key := strings.TrimPrefix(name, "x-")
	if override, found := a.overrides[key]; found {
		if override == false {
			return nil
		}
		return override
	}
	ofPolicy, found := a.Definition[key]
	switch {
	case !found:
		return own
	case own == nil, queueType == "stream", name == "x-delayed-retry-type":
		return ofPolicy
	case name == "x-overflow" && a.overrules && queueType == "quorum":
		return ofPolicy
	case name == "x-ack-quorum": // Otherwise nothing could change a declared quorum.
		return ofPolicy
	}
	return smaller(own, ofPolicy) // For values that are not numbers, smaller returns own.
}

// First returns the ordinary policy, or else the operator policy. It returns nil if there is neither.
func (a *Applied) First() *Policy {
	if a == nil || a.of == [2]*policy{} {
		return nil
	}
	return &cmp.Or(a.of[0], a.of[1]).Policy
}

// Mirrors reports whether the policies ask for more than one replica of a classic queue. a may be nil.
func (a *Applied) Mirrors() bool {
	if a == nil {
		return false
	}
	mode := a.Definition["ha-mode"]
	replicas, _ := amqp.Integer(a.Definition["ha-params"])
	return mode == "all" || mode == "nodes" || (mode == "exactly" && replicas > 1)
}
