package topology

import (
	"encoding/binary"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A queue is either stored or in memory. A stored queue is in a replicated group, and on the disks of its replicas.
// A queue in memory is in the group of the broker that declared it, and is lost with that broker. It moves to a
// replicated group if a later policy mirrors it: see Move. A stored queue stays stored.

// Mirroring chooses whether a non-durable queue is stored. By default, it is stored if a policy asks for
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

// EndsWithBroker reports whether a queue is lost when its broker's process ends. A queue that leaves that broker's
// memory is safe from the handover on.
func (q *Queue) EndsWithBroker() bool { return q.InMemory() && !q.Move.HandedOver }

// WantsStorage reports whether q belongs in a replicated group.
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

type deleteLostQueue struct{ deleteQueue }

func (o deleteLostQueue) apply(s *State, fx *Effects) OpResult {
	if q := s.registry.byID[o.id]; q != nil && !q.EndsWithBroker() {
		return OpResult{Code: InUse, Name: o.name}
	}
	return o.deleteQueue.apply(s, fx)
}

// AppendDeleteLostQueue deletes a queue that was lost with its broker's memory. The result is InUse if a replicated
// group has the queue by then. Below StoreLevel no queue leaves a broker's memory, so a plain deletion does the same.
func AppendDeleteLostQueue(dst []byte, q *Queue, formatLevel uint64) []byte {
	if formatLevel < StoreLevel {
		return AppendDeleteQueue(dst, q.Vhost, q.Name, q.ID)
	}
	dst = varint.AppendTexts(append(dst, byte(opDeleteLostQueue)), q.Vhost, q.Name)
	return binary.LittleEndian.AppendUint64(dst, uint64(q.ID))
}
