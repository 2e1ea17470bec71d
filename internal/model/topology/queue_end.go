package topology

import (
	"encoding/binary"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// Suppose that a queue is deleted, and a new queue gets its name. A broker with an outdated topology may still send a
// message for that name to the old queue. If the old queue's group took the message, the message would be lost with
// the old queue. So a queue on disk is deleted in two steps, in this order:
//
//  1. Its group deletes it, and refuses its messages from then on.
//  2. The topology frees its name.
//
// MayOutliveName finds the queues that don't follow this order. Deleting a whole vhost follows the order too: the
// caller lists the queues with QueuesOnDisk, deletes them in their groups, and then deletes the vhost on the
// condition that the list is still right.

// MayOutliveName reports whether a new queue may get q's name while q's group still has q. That can happen to
// MQTT's shared subscriptions and to queues in memory (the groups from entry.Volatile on), because the topology may
// delete them without asking their groups. It can't happen to a queue with a reserved name, because no client can
// declare that name again.
func (q *Queue) MayOutliveName() bool {
	return (q.Group >= entry.Volatile && !strings.HasPrefix(q.Name, reservedPrefix)) || mqttstate.IsSharedQueue(q.Name)
}

// QueuesOnDisk returns a vhost's queues that are not in memory, in no order. It also returns a fence, which is a
// condition for later ops. The fence holds while the vhost has exactly these queues on disk, and none of them has
// begun a relocation since. The fence's epoch is a checksum of the queues.
func (s *State) QueuesOnDisk(vhost string) (queues []*Queue, unchanged Fence) {
	unchanged = Fence{kind: queuesFence, vhost: vhost}
	h := s.vhosts[vhost]
	if h == nil {
		return nil, unchanged
	}
	for _, q := range h.queues {
		if q.Group < entry.Volatile {
			queues = append(queues, q)
			unchanged.epoch += hashOfPlace(q) // A sum doesn't depend on the map's order.
		}
	}
	return queues, unchanged
}

// hashOfPlace hashes a queue's id, its group, and the epoch that identifies its latest relocation. It must never
// change, because logs store fences made from it.
func hashOfPlace(q *Queue) uint64 {
	var place []byte
	for _, n := range [...]uint64{uint64(q.ID), uint64(q.Group), q.Epoch} { // A queue that has left and returned has a new epoch.
		place = binary.LittleEndian.AppendUint64(place, n)
	}
	return StableHash(place)
}
