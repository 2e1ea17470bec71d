package broker

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// If a plan has priorities, its first two queues have x-max-priority. The other queues get the
// priorities of a quorum queue once the format level allows it, often while they hold messages. The
// model gives each message the id that its priority requires. A broker that gives it another id
// delivers a message that the model does not have, or one with another body.

// simQuorumRanks lists the priorities of a quorum queue by rank.
var simQuorumRanks = []uint8{4, 31, 30, 29, 28, 27, 26, 25, 24, 23, 22, 21, 20, 19, 18, 17, 16, 15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 3, 2, 1, 0}

// configure applies a Configure op.
func (q *simQueue) configure(op *queue.Op) {
	if settings, _ := op.Settings(); settings.QuorumPriorities {
		q.quorum = true
	}
}

// rankOf returns the rank of the priority level that an enqueue adds to.
func (q *simQueue) rankOf(op *queue.Op) (rank int) {
	if !q.quorum {
		return max(len(q.last)-1-int(op.Priority), 0)
	}
	if op.HasPriority {
		rank = slices.Index(simQuorumRanks, min(op.Priority, 31))
	}
	return rank
}

// lastOf returns the last id of a rank. It adds the levels that a quorum queue still lacks.
func (q *simQueue) lastOf(rank int) *entry.MessageID {
	for len(q.last) <= rank {
		q.last = append(q.last, entry.MessageID(len(q.last))<<54)
	}
	return &q.last[rank]
}
