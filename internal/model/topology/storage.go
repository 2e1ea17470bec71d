package topology

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A queue is either stored or in memory. A stored queue is in a replicated group, and on the disks of its replicas.
// A queue in memory is in the group of the broker that declared it, and is lost with that broker. The choice is made
// once, when the queue is declared. Neither a later policy nor a newer release changes it.

// Mirroring chooses whether a new non-durable queue is stored. By default, it is stored if a policy asks for
// mirrors with ha-mode. The other values overrule the policies.
type Mirroring uint8

// The values of Mirroring.
const (
	ByPolicy Mirroring = iota
	// Unmirrored is for the queue of a subscription, whose messages must not wait for disks.
	Unmirrored
	// Mirrored is for a queue from a backup, which was stored when the backup was made.
	Mirrored
)

// InMemory reports whether a declared queue is in the memory of one broker. The groups of such queues have the ids
// from entry.Volatile on.
func (q *Queue) InMemory() bool { return q.Group >= entry.Volatile }

// WantsStorage reports whether q is stored if it is declared now.
// REQUIRES: a new queue has its policies: see State.WithPolicies.
func (q *Queue) WantsStorage() bool {
	switch {
	case q.Exclusive:
		return false
	case q.Durable || q.Mirroring == Mirrored:
		return true
	case q.AutoDelete || q.Mirroring == Unmirrored || strings.HasPrefix(q.Name, reservedPrefix):
		return false // Such a queue holds replies or a subscription. The prefix marks a server-named queue.
	}
	return q.Policies().Mirrors()
}

// IsTemporary reports whether a queue belongs to its present clients, so that a copy in another cluster
// would be of no use.
func (q *Queue) IsTemporary() bool {
	return q.Exclusive || (q.AutoDelete && (!q.Durable || strings.HasPrefix(q.Name, reservedPrefix)))
}
