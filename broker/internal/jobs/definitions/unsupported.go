package definitions

import (
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

// foreignQueueTypes lists the queue types of other brokers. Any other unknown type counts as a typing error.
var foreignQueueTypes = []string{"rabbit_mqtt_qos0_queue", "jms", "delayed"}

// foreignSyntax matches the features of RabbitMQ's regular expressions that MirrorMQ lacks: lookarounds,
// atomic groups, backreferences and possessive quantifiers.
var foreignSyntax = regexp.MustCompile(`\(\?(<?[=!]|>)|\\[1-9]|[*+?]\+`)

// droppingSettings lists the policy settings that make a queue drop messages.
var droppingSettings = []string{"expires", "message-ttl", "max-length", "max-length-bytes", "max-age", "delivery-limit"}

const foreignPattern = "MirrorMQ does not support the syntax of its regular expression"

// hasForeignPattern reports whether MirrorMQ refuses one of the patterns because of a missing feature.
func hasForeignPattern(patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(text string) bool {
		return foreignSyntax.MatchString(text) && objects.CheckPattern(text) != nil
	})
}

// RemoveUnsupported removes the objects and settings that MirrorMQ does not support, and the objects that
// depend on them. It lists all of them in d.LeftOut. Malformed objects stay, so that they fail the import.
func (d *File) RemoveUnsupported() {
	remove(d, &d.Queues, func(q *topology.Queue) string {
		if kind := topology.QueueType(q.Arguments); slices.Contains(foreignQueueTypes, kind) {
			return fmt.Sprintf("MirrorMQ has no queues of type %q", kind)
		}
		return ""
	})
	remove(d, &d.Exchanges, func(x *topology.Exchange) string {
		// AMQP 0-9-1, section 3.1.3.6: the names of additional exchange types begin with "x-".
		if kind := x.EffectiveKind(); strings.HasPrefix(kind, "x-") && !topology.IsKnownKind(kind) {
			return fmt.Sprintf("MirrorMQ has no exchanges of type %q", kind)
		}
		return ""
	})
	all := &File{Policies: slices.Clone(d.Policies)}
	remove(d, &d.Policies, func(p *policies.Policy) string {
		if !hasForeignPattern(p.Pattern) {
			return ""
		}
		return foreignPattern + all.successorsOf(p)
	})
	d.RemoveSettings("MirrorMQ does not support the setting", (*policies.Policy).UnknownSettings)
	remove(d, &d.Permissions, func(p *users.Permission) string {
		return when(hasForeignPattern(p.Configure, p.Write, p.Read), foreignPattern)
	})
	for i := range d.TopicPermissions {
		// A user without a topic permission may use every routing key, so the permission itself must stay.
		if one := &d.TopicPermissions[i]; hasForeignPattern(one.Is.Write, one.Is.Read) {
			one.Is.Write, one.Is.Read = "^$", "^$"
			d.LeftOut = append(d.LeftOut, one.At.LeftOut("patterns", foreignPattern+"; the user may use only the empty routing key"))
		}
	}
	d.removeDependants()
}

// removeDependants removes the bindings and permissions of the objects in d.LeftOut.
func (d *File) removeDependants() {
	gone := make(map[[3]string]bool)
	for _, one := range d.LeftOut {
		if one.Setting == "" {
			gone[[3]string{one.Kind, one.Vhost, one.Name}] = true
		}
	}
	lacks := func(kind, vhost, name string) string {
		return when(gone[[3]string{kind, vhost, name}], "the "+kind+" '"+name+"' is left out")
	}
	remove(d, &d.Permissions, func(p *users.Permission) string { return lacks("user", "", p.User) })
	remove(d, &d.TopicPermissions, func(p *users.TopicPermission) string { return lacks("user", "", p.User) })
	remove(d, &d.Bindings, func(b *topology.Binding) string {
		if why := lacks("exchange", b.Vhost, b.Source); why != "" {
			return why
		}
		if b.ToExchange {
			return lacks("exchange", b.Vhost, b.Destination)
		}
		return lacks("queue", b.Vhost, b.Destination)
	})
}

// RemoveSettings removes from each policy the settings that choose returns, and lists them in d.LeftOut.
//
// A policy without any other setting is removed too, unless it overrides another policy. Only one policy
// applies to a queue, so the removal would let that other policy expire or drop the queue's messages.
func (d *File) RemoveSettings(reason string, choose func(*policies.Policy) []string) {
	var kept []Defined[policies.Policy]
	for _, one := range d.Policies {
		names := choose(&one.Is)
		rest := maps.Clone(one.Is.Definition)
		maps.DeleteFunc(rest, func(name string, _ any) bool { return slices.Contains(names, name) })
		settings := strings.Join(names, ", ")
		switch {
		case len(names) == 0:
		case len(rest) > 0:
			one.Is.Definition = rest
			d.LeftOut = append(d.LeftOut, one.At.LeftOut(settings, reason))
		case d.OverridesAnother(&one.Is):
			one.Is.Definition = noSetting()
			d.LeftOut = append(d.LeftOut, one.At.LeftOut(settings, reason+"; the policy stays, because it may override another one"))
		default:
			d.LeftOut = append(d.LeftOut, one.At.LeftOut("", settings+": "+reason))
			continue
		}
		kept = append(kept, one)
	}
	d.Policies = kept
}

// mayOverride reports whether p can take precedence over another policy, if both match a queue.
func mayOverride(p, other *policies.Policy) bool {
	return other.Vhost == p.Vhost && other.Name != p.Name && other.Operator == p.Operator && other.Priority <= p.Priority
}

// successorsOf names the policies that may drop the messages of p's queues once p is left out. The result
// is a suffix for the reason, or "".
func (d *File) successorsOf(p *policies.Policy) string {
	var names []string
	for _, other := range d.Policies {
		drops := slices.ContainsFunc(droppingSettings, func(name string) bool { return other.Is.Definition[name] != nil })
		if drops && mayOverride(p, &other.Is) {
			names = append(names, "'"+other.Is.Name+"'")
		}
	}
	return when(names != nil, "; its queues may lose messages to the TTLs or limits of these policies: "+strings.Join(names, ", "))
}

// OverridesAnother reports whether p may override another policy. A lower priority is enough, because
// clients can declare queues that the file lacks. With equal priorities, both must match a queue of the file.
func (d *File) OverridesAnother(p *policies.Policy) bool {
	matched := d.QueuesOf(p)
	return slices.ContainsFunc(d.Policies, func(other Defined[policies.Policy]) bool {
		o := &other.Is
		if !mayOverride(p, o) {
			return false
		}
		if o.Priority < p.Priority {
			return true
		}
		for name := range d.QueuesOf(o) {
			if matched[name] {
				return true
			}
		}
		return false
	})
}

// QueuesOf returns the names of the file's queues that a policy selects by vhost, pattern and apply-to.
func (d *File) QueuesOf(p *policies.Policy) map[string]bool {
	names := make(map[string]bool)
	if objects.CheckPattern(p.Pattern) != nil {
		return names
	}
	m, _ := pattern.NewMatcher(p.Pattern, math.MaxInt32) // CheckPattern has compiled the same text.
	for _, q := range d.Queues {
		kind := topology.QueueType(q.Is.Arguments)
		applies := slices.Contains([]string{"all", "queues", kind + "_queues", kind + "s"}, p.ApplyTo)
		if applies && q.Is.Vhost == p.Vhost && m.Match(q.Is.Name) {
			names[q.Is.Name] = true
		}
	}
	return names
}

// remove removes the objects for which why returns a reason, and lists them in d.LeftOut.
func remove[T any](d *File, section *[]Defined[T], why func(*T) string) {
	*section = slices.DeleteFunc(*section, func(one Defined[T]) bool {
		reason := why(&one.Is)
		if reason != "" {
			d.LeftOut = append(d.LeftOut, one.At.LeftOut("", reason))
		}
		return reason != ""
	})
}

func when(holds bool, reason string) string {
	if holds {
		return reason
	}
	return ""
}
