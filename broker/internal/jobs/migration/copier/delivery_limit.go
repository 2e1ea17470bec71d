package copier

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// DefaultDeliveryLimit applies to a quorum queue without a limit of its own, from RabbitMQ 4.0 on.
	DefaultDeliveryLimit = 20
	deliveryLimit        = "delivery-limit"
	deadLetterExchange   = "dead-letter-exchange"
	// maxNames bounds the bytes of queue names in one policy's pattern. The topology allows 4,096 steps.
	maxNames = 2000
)

// newQuorumQueues returns the file's quorum queues that don't exist here and have no delivery limit as an argument.
func newQuorumQueues(d *definitions.File, s *topology.State) map[object]bool {
	queues := make(map[object]bool)
	for _, one := range d.Queues {
		q := &one.Is
		if topology.QueueType(q.Arguments) == "quorum" && q.Arguments["x-"+deliveryLimit] == nil && s.Queue(q.Vhost, q.Name) == nil {
			queues[queueNamed(q.Vhost, q.Name)] = true
		}
	}
	return queues
}

// withDeadLetters returns those of the queues whose dead-letter exchange exists, in the file or in this cluster.
// RabbitMQ's default limit would make the others drop messages, which nobody has asked for.
func withDeadLetters(queues map[object]bool, all *definitions.File, s *topology.State) map[object]bool {
	if len(queues) == 0 {
		return nil
	}
	inFile := make(map[[2]string]bool)
	for _, x := range all.Exchanges {
		inFile[[2]string{x.Is.Vhost, x.Is.Name}] = true
	}
	winners := winningPolicies(all)
	kept := make(map[object]bool)
	for _, one := range all.Queues {
		q := queueNamed(one.Is.Vhost, one.Is.Name)
		exchange, has := one.Is.Arguments["x-"+deadLetterExchange].(string)
		if p := winners[q]; p != nil && !has {
			exchange, has = p.Definition[deadLetterExchange].(string)
		}
		isBuiltIn := exchange == "" || strings.HasPrefix(exchange, "amq.") // Its vhost may not exist yet.
		if queues[q] && has && (isBuiltIn || inFile[[2]string{q.vhost, exchange}] || s.Exchange(q.vhost, exchange) != nil) {
			kept[q] = true
		}
	}
	return kept
}

// winningPolicies returns the policy that applies to each queue of a file, apart from its operator policy.
func winningPolicies(all *definitions.File) map[object]*policies.Policy {
	winners := make(map[object]*policies.Policy)
	for i := range all.Policies {
		p := &all.Policies[i].Is
		for name := range all.QueuesOf(p) {
			if q := queueNamed(p.Vhost, name); !p.Operator && (winners[q] == nil || p.Priority > winners[q].Priority) {
				winners[q] = p
			}
		}
	}
	return winners
}

// limitDeliveries adds operator policies to part, which give the default limit to the given queues. It
// skips the queues whose policies in all have a limit. It returns a warning for each new policy.
//
// An argument would not do, because a client that declares the queue without that argument would be
// refused. A pattern for all queues would not do either, because it would lower every higher limit.
func limitDeliveries(part, all *definitions.File, queues map[object]bool) (warnings []string) {
	if len(queues) == 0 {
		return nil
	}
	operator := make(map[object]*policies.Policy) // the operator policy that applies to a queue
	for i := range all.Policies {
		p := &all.Policies[i].Is
		for name := range all.QueuesOf(p) {
			q := queueNamed(p.Vhost, name)
			if p.Definition[deliveryLimit] != nil {
				delete(queues, q)
			} else if p.Operator && (operator[q] == nil || p.Priority > operator[q].Priority) {
				operator[q] = p
			}
		}
	}
	type group struct {
		vhost    string
		replaced *policies.Policy
	}
	groups := make(map[group][]string)
	for q := range queues {
		g := group{q.vhost, operator[q]}
		groups[g] = append(groups[g], regexp.QuoteMeta(q.name))
	}
	part.Policies = slices.Clone(part.Policies)
	for g, names := range groups {
		for _, some := range splitNames(names) {
			p := limitPolicy(g.vhost, some, g.replaced)
			part.Policies = append(part.Policies, definitions.Defined[policies.Policy]{Is: p, At: definitions.Position{Section: "policies", Name: p.Name, Vhost: p.Vhost}})
			warnings = append(warnings, fmt.Sprintf("the operator policy '%s' in '%s' keeps RabbitMQ's default delivery limit of %d; quorum queues in it: %d", p.Name, p.Vhost, DefaultDeliveryLimit, len(some)))
		}
	}
	slices.Sort(warnings)
	return warnings
}

// splitNames sorts names, and splits them into lists that each fit into a pattern.
func splitNames(names []string) (lists [][]string) {
	size := maxNames
	for _, name := range slices.Sorted(slices.Values(names)) {
		if size += len(name) + 1; size > maxNames {
			lists, size = append(lists, nil), len(name)
		}
		lists[len(lists)-1] = append(lists[len(lists)-1], name)
	}
	return lists
}

// limitPolicy returns the operator policy for some queues. Only one operator policy applies to a queue, so
// the new policy repeats the settings of the one that it replaces. replaced may be nil.
func limitPolicy(vhost string, names []string, replaced *policies.Policy) policies.Policy {
	p := policies.Policy{
		Vhost: vhost, Operator: true, ApplyTo: "quorum_queues", Pattern: "^(?:" + strings.Join(names, "|") + ")$",
		Definition: amqp.Table{deliveryLimit: int64(DefaultDeliveryLimit)},
	}
	if replaced != nil {
		p.Priority = replaced.Priority + 1
		maps.Copy(p.Definition, replaced.Definition)
	}
	sum := sha256.Sum256([]byte(p.Pattern))
	p.Name = fmt.Sprintf("default-delivery-limit-%x", sum[:4])
	return p
}
