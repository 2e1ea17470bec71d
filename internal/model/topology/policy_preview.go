package topology

import "github.com/mirrormq/mirrormq/internal/model/policies"

// Preview returns a function that attaches one vhost's policies to a queue, as if the list were in
// force. The function reads the queue's Name and Type. Preview fails if it can't read a pattern.
func Preview(list []policies.Policy) (attach func(*Queue), _ error) {
	var all policies.Set
	for _, p := range list {
		if err := all.Put(p); err != nil {
			return nil, err
		}
	}
	return func(q *Queue) { q.policies = newPolicies(policiesOf(q, &all)) }, nil
}
