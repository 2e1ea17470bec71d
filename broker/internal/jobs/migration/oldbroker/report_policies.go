package oldbroker

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// previewPolicies returns a function for each vhost, which gives a queue the policies that it will have in this cluster.
func (s *survey) previewPolicies() map[string]func(*topology.Queue) {
	attach := make(map[string]func(*topology.Queue))
	for _, vhost := range s.vhosts {
		attach[vhost], _ = topology.Preview(s.preview.Policies[vhost]) // The import has checked the patterns.
	}
	return attach
}

// staysInMemory returns a function that reports whether this cluster will keep a queue in memory.
func (s *survey) staysInMemory() func(*Queue) bool {
	attach := s.previewPolicies()
	return func(q *Queue) bool {
		mine := q.record()
		if attach[q.Vhost] != nil {
			attach[q.Vhost](mine)
		}
		return !mine.WantsStorage()
	}
}

// checkPolicies compares the settings that policies give to each queue on both sides.
func (s *survey) checkPolicies(f *findings) {
	attach := s.previewPolicies()
	var differing, unknown []string
	for _, q := range s.queues {
		if !q.IsBridged() || attach[q.Vhost] == nil {
			continue
		}
		here, mine := map[string]any{}, &topology.Queue{Name: q.Name, Type: q.Type}
		attach[q.Vhost](mine)
		if mine.Policies() != nil {
			here = mine.Policies().Definition
		}
		if !q.showsPolicy && len(s.preview.Policies[q.Vhost]) > 0 {
			unknown = append(unknown, s.label(q.QueueName))
		} else if list := policyDifferences(q.Policy, here); len(list) > 0 {
			differing = append(differing, s.label(q.QueueName)+": "+strings.Join(list, "; "))
		}
	}
	f.about(differing, warning, "effective-policies",
		"Policies give these queues other settings in this cluster. A TTL or a limit may drop messages here.",
		"Change the policies at the old broker before the start, until both sides agree. A later change is not copied. "+
			"RabbitMQ's statistics lag: if you have just changed a policy, look again in 10 s.")
	f.about(unknown, unread, "effective-policies",
		"The old broker doesn't tell which policies apply to these queues, so the report can't compare them.",
		"After the start, check the queues with 'mirrormq queue show'.")
}

// policyDifferences skips the settings that only choose how RabbitMQ stores a queue.
func policyDifferences(there, here map[string]any) (list []string) {
	text := func(value any) string {
		encoded, _ := json.Marshal(value)
		if value != nil { // Each value comes from JSON, or has passed the checks of a policy.
			return string(encoded)
		}
		return "not set"
	}
	both := make(map[string]any)
	maps.Copy(both, there)
	maps.Copy(both, here)
	for name := range base.InKeyOrder(both) {
		if a, b := text(there[name]), text(here[name]); a != b && name != "queue-version" && !strings.HasPrefix(name, "ha-") {
			list = append(list, fmt.Sprintf("%s is %s there, and %s here", name, a, b))
		}
	}
	return list
}
