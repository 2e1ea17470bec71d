package topology

import "fmt"

// ownQueuesLevel is the format level from which a vhost's queue limit ignores the queues that the broker declares
// for its own work (Queue.IsInternal). The rule needs a format level, because all replicas must refuse the same
// declarations.
//
// A similar rule, that policies skip internal queues, needs no format level, because it can't make replicas disagree.
// An older release may apply a policy to an internal in-memory queue, but such a queue has only one replica. The
// internal queue of an x-recent-history exchange has several replicas, but no release applies policies to it.
const ownQueuesLevel = 5

// isLimited reports whether the queue limit of q's vhost applies to q.
func (q *Queue) isLimited(formatLevel uint64) bool {
	return formatLevel < ownQueuesLevel || !q.IsInternal()
}

// limitedQueues returns how many of a vhost's queues count towards its queue limit.
func (h *vhost) limitedQueues(formatLevel uint64) int {
	if formatLevel < ownQueuesLevel {
		return len(h.queues)
	}
	return len(h.queues) - h.internalQueues
}

// CheckQueueLimit returns a result with the code Full if the vhost's queue limit leaves no room for a new queue.
func (s *State) CheckQueueLimit(q *Queue) OpResult {
	if h := s.vhosts[q.Vhost]; h != nil && q.isLimited(s.formatLevel) {
		vhostLimits := s.limits.Of(LimitOf{Name: q.Vhost})
		if most, limited := vhostLimits.Of(MaxQueues); limited && h.limitedQueues(s.formatLevel) >= most {
			return OpResult{Code: Full, Name: fmt.Sprintf("cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", q.Name, q.Vhost, most)}
		}
	}
	return OpResult{}
}

// QueueCountsWith returns how many queues each vhost would have with the added queues, as its
// queue limit counts them. It omits vhosts that get no such queue.
func (s *State) QueueCountsWith(added []*Queue) map[string]int {
	counts := make(map[string]int)
	for _, q := range added {
		if !q.isLimited(s.formatLevel) {
			continue
		}
		if h := s.vhosts[q.Vhost]; h != nil && counts[q.Vhost] == 0 { // Begin with the vhost's existing queues.
			counts[q.Vhost] = h.limitedQueues(s.formatLevel)
		}
		counts[q.Vhost]++
	}
	return counts
}
