package topology

import (
	"iter"
	"slices"
)

// vhosts holds all vhosts by name, each with its exchanges, queues and bindings.
type vhosts map[string]*vhost

// queue returns the named queue, even a hidden one, or nil. The hidden queues are the histories of exchanges and the
// streams of traces, which no client can reach by name.
func (vs vhosts) queue(vhost, name string) *Queue {
	if h := vs[vhost]; h != nil {
		return h.queues[name]
	}
	return nil
}

// visibleQueue is like queue, but returns nil for a hidden queue.
func (vs vhosts) visibleQueue(vhost, name string) *Queue {
	if isHiddenName(name) {
		return nil
	}
	return vs.queue(vhost, name)
}

// bindingsTo lists the bindings to a queue that is not hidden.
func (vs vhosts) bindingsTo(vhost, queue string) []Binding {
	if q := vs.visibleQueue(vhost, queue); q != nil {
		return views(slices.Clone(*q.in))
	}
	return nil
}

// removeQueues deletes queues in O(n log n). It deletes the newest queue first, because that queue is at the end of
// the routing indexes' lists (see the type leaf). Removing an older queue would shift all later ones. The result is
// Missing if there was no queue.
func (vs vhosts) removeQueues(queues iter.Seq[*Queue], fx *Effects) OpResult {
	result := OpResult{Code: Missing}
	for _, q := range slices.Backward(slices.SortedFunc(queues, compareOrdinals)) {
		vs[q.Vhost].removeQueue(q, fx)
		result.Code = OK
	}
	return result
}
