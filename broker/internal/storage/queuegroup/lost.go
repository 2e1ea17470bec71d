package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ReportLost reports the in-memory queues that end while a client still uses them. The cluster deletes such queues when
// it can't reach their broker. If that broker was only paused or partitioned, its clients are still connected, and
// would wait for messages forever. The report lets the broker close their connections.
//
// The argument lists the queues that the topology has unregistered. ReportLost passes such a queue to Config.OnLost if
// the group still holds the queue, and if the queue is exclusive or has a consumer. A client's deletion and an expiry
// remove the queue from the group first, so those queues are never reported.
//
// Call it before Discard, which deletes the queues and cancels their consumers, so that the report comes first. Safe
// from any goroutine. REQUIRES: the group is in memory, so this broker leads it.
func (d *Deletions) ReportLost(unregistered []*topology.Queue) {
	var own []*topology.Queue
	for _, q := range unregistered {
		if q.Group == d.replica.ID {
			own = append(own, q)
		}
	}
	if len(own) == 0 || d.onLost == nil {
		return
	}
	d.replica.Loop.Call(func() {
		lost := slices.DeleteFunc(own, func(q *topology.Queue) bool {
			_, isHeld := d.replica.State.Queue(q.ID)
			return !isHeld || (!q.Exclusive && d.replica.Dispatcher.Consumers(q.ID) == 0)
		})
		if len(lost) > 0 {
			d.onLost(lost)
		}
	})
}
