package topology

// Preview returns a function that attaches one vhost's policies to a queue, as if the list were in
// force. The function reads the queue's Name and Type. Preview fails if it can't read a pattern.
func Preview(list []Policy) (attach func(*Queue), _ error) {
	var all policies
	for _, p := range list {
		compiled, err := newPolicy(p)
		if err != nil {
			return nil, err
		}
		all.put(compiled)
	}
	return func(q *Queue) { q.policies = newPolicies(all.ofQueue(q)) }, nil
}
