package topology

import "github.com/mirrormq/mirrormq/internal/model/policies"

// Preview shows what a list of one vhost's policies would do, without storing them. It returns a function that
// gives a Queue the matching policies of the list, chosen by the queue's Name and Type. Queue.Argument then returns
// the values that the queue would have. Preview fails if it can't compile a pattern.
func Preview(list []policies.Policy) (attach func(*Queue), _ error) {
	var all policies.Set
	for _, p := range list {
		if err := all.Put(p); err != nil {
			return nil, err
		}
	}
	return func(q *Queue) { q.attach(policiesOf(q, &all)) }, nil
}
