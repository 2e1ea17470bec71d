// Package policies validates policies, finds those that apply to a queue or an exchange, and merges their settings
// with the declared arguments. It is part of the topology's state: package topology carries its changes in the log,
// and passes them on to the queues and exchanges.
package policies

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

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
	// For a few settings, MirrorMQ 0.3.0 and RabbitMQ 4.2 differ in the queues that a policy applies to, or in whose
	// value wins. Revised selects RabbitMQ's rules. An old policy keeps the old rules until somebody changes it: see
	// revision.go.
	Revised bool
}

// Key identifies the policy.
func (p Policy) Key() objects.Key {
	return objects.Key{Vhost: p.Vhost, Name: p.Name, Operator: p.Operator}
}

// policy is a Policy with its compiled pattern.
type policy struct {
	Policy
	matcher *pattern.Matcher
	literal string // a text that every matching name contains; see policyIndex
	// These fields say whether the queue type supports all of the policy's settings. If not, the whole policy skips
	// the queues of that type.
	classic, quorum, stream bool
}

type policyKey struct {
	operator bool
	name     string
}

func (p *Policy) key() policyKey { return policyKey{p.Operator, p.Name} }

func newPolicy(p Policy) (*policy, error) {
	// Set no limit on the pattern's complexity, because a stored policy must always compile. The function Check
	// refuses a new policy whose pattern is too complex.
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

// layer returns 0 for an ordinary policy and 1 for an operator policy. It is the policy's index in a pair of both.
func (p *Policy) layer() int {
	if p.Operator {
		return 1
	}
	return 0
}
