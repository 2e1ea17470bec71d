package topology

import (
	"encoding/binary"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// A queue on disk is deleted in its group before its name is free. So a broker with an outdated topology can't
// store a message in a queue whose name leads elsewhere: the group tells it. This file has the exceptions, and
// the fence that keeps that order when a vhost is deleted.

// MayOutliveName reports whether a new queue may get q's name while q's group still has q. The topology alone
// decides the end of a shared subscription, and often that of a queue in memory. No client can declare a
// reserved name again.
func (q *Queue) MayOutliveName() bool {
	return (q.Group >= entry.Volatile && !strings.HasPrefix(q.Name, reservedPrefix)) || mqttstate.IsSharedQueue(q.Name)
}

// QueuesOnDisk returns a vhost's queues that are not in memory, in no order. The fence holds while the vhost has
// exactly these queues on disk, and none of them has begun to move.
func (s *State) QueuesOnDisk(vhost string) (queues []*Queue, unchanged Fence) {
	unchanged = Fence{kind: queuesFence, vhost: vhost}
	h := s.vhosts[vhost]
	if h == nil {
		return nil, unchanged
	}
	for _, q := range h.queues {
		if q.Group < entry.Volatile {
			queues = append(queues, q)
			unchanged.epoch += hashOfPlace(q)
		}
	}
	return queues, unchanged
}

// hashOfPlace is stored in logs, as a part of a fence.
func hashOfPlace(q *Queue) uint64 {
	var place []byte
	for _, n := range [...]uint64{uint64(q.ID), uint64(q.Group), q.Epoch} { // A queue that has left and returned has a new epoch.
		place = binary.LittleEndian.AppendUint64(place, n)
	}
	return StableHash(place)
}
