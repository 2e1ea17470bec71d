package policies

import (
	"reflect"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// Rules decide which queue types a policy applies to, and whether its values win over a queue's own arguments. A
// new or changed policy follows RabbitMQ 4.2's rules, and is called revised.
//
// For a few settings, these rules differ from those of MirrorMQ 0.3.0. Applied to an old policy, the new rules could
// drop messages: its length limit could begin to apply to a long queue. Or the policy could stop applying, so that a
// stricter one takes its place. Or its overflow drop-head could overrule a queue's own reject-publish. So each
// policy records its rules in Policy.Revised, and keeps them until somebody changes the policy. Storing the same
// policy again is no change, because start scripts do that unattended.

// formerRules has the settings whose rules differ, with the queue types that took them in release 0.3.0.
var formerRules = map[string][]string{
	"max-in-memory-length": {"classic", "quorum"},
	"max-in-memory-bytes":  {"classic", "quorum"},
	"queue-leader-locator": {"quorum"},
	"ha-sync-batch-size":   {"classic"},
	"overflow":             {"classic", "quorum"}, // In that release, a quorum queue's own argument won.
}

// suits reports whether the queue type supports all of the policy's settings, under the policy's rules.
func (p *Policy) suits(queueType string) bool {
	for name := range p.Definition {
		// A policy that is not revised follows formerRules. But release 0.3.0 had no streams, so they always follow
		// the present rules, which are in package catalogue.
		if former := formerRules[name]; former != nil && !p.Revised && queueType != "stream" {
			if !slices.Contains(former, queueType) {
				return false
			}
		} else if a := catalogue.OfPolicyKey(name); a != nil && a.SkipsAsPolicy(queueType) {
			return false
		}
	}
	return true
}

// HasFormerRules reports whether the policy is not revised, and has a setting whose rules differ.
func (p *Policy) HasFormerRules() bool {
	for name := range formerRules {
		if p.Definition[name] != nil {
			return !p.Revised
		}
	}
	return false
}

// Revise gives the new rules to a policy that a user has just written. It sets the flag Revised only if the policy has
// a setting whose rules differ. For other policies the flag would change nothing.
func (p *Policy) Revise() {
	p.Revised = p.Revised || p.HasFormerRules()
}

// SameAs reports whether two policies are equal, apart from the flag Revised.
func (p Policy) SameAs(other Policy) bool {
	p.Revised = other.Revised
	return reflect.DeepEqual(p, other)
}
