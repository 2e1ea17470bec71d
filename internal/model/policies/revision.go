package policies

import (
	"reflect"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// A new or changed policy follows RabbitMQ 4.2's rules.
//
// For a few settings, these rules differ from those of release 0.3.0. Applied to an old policy, they could drop
// messages: the policy could begin to apply to a full queue, give way to a stricter policy, or turn reject-publish
// into drop-head. So each policy records its rules in Policy.Revised, and keeps them until somebody changes it.
// Storing the same policy again is no change, because start scripts do that unattended.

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
		if former := formerRules[name]; former != nil && !p.Revised && queueType != "stream" {
			if !slices.Contains(former, queueType) {
				return false
			}
		} else if a := catalogue.OfPolicyKey(name); a != nil && a.In(queueType) == catalogue.Refused {
			return false
		}
	}
	return true
}

// HasFormerRules reports whether the policy is not revised, and has a setting for which that matters.
func (p *Policy) HasFormerRules() bool {
	for name := range formerRules {
		if p.Definition[name] != nil {
			return !p.Revised
		}
	}
	return false
}

// Revise prepares a policy that a user has written. It marks
// the policy only if the rules differ, so that release 0.3.0 can read the backups of all others.
func (p *Policy) Revise() {
	p.Revised = p.Revised || p.HasFormerRules()
}

// SameAs reports whether two policies are equal in all that a user writes.
func (p Policy) SameAs(other Policy) bool {
	p.Revised = other.Revised
	return reflect.DeepEqual(p, other)
}
