package registry

import (
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Discarder owns the cleanup in this broker's groups after the topology has unregistered queues.
type Discarder struct {
	groups   *base.Table[entry.GroupID, *queuegroup.Group]
	layout   *placement.Layout
	counters *counting.Counters
	leads    func(*topology.Queue) bool
}

// Discard drops the contents of unregistered queues from the groups that this broker leads. It is
// needed for queues that are deleted together with their vhost, connection or broker. After
// DeleteQueue nothing is left to drop. The second argument lists the deleted vhosts.
//
// REQUIRES: the topology's write lock is held, and has been since the queues were unregistered. The reason is that a
// deleted queue may still have dead letters, and the worker that forwards them needs the queue's record. If the worker
// finds no record in the topology, it asks the queue's group, to which Discard hands the record. The lock keeps the
// worker from looking in between, when neither has the record.
func (d *Discarder) Discard(queues []*topology.Queue, vhosts []string) {
	// The cluster unregisters a broker's in-memory queues if it can't reach that broker. If this broker was only paused
	// or partitioned, its clients may still use such queues. ReportLost lets the broker close their connections. It
	// must come first, because the deletion below cancels the consumers.
	if len(queues) > 0 {
		if g := d.groups.Get(d.layout.VolatileGroup(d.layout.Self())); g != nil {
			g.Deletions.ReportLost(queues)
		}
	}
	for _, q := range queues {
		// Every broker runs Discard, so only the broker that leads the queue counts the deletion.
		if d.leads(q) {
			d.counters.QueuesDeleted.Add(1)
		}
		// During a relocation, a queue also has state in its next or its former group. Otherwise those fields are 0,
		// which is also the id of the topology's group.
		for _, id := range []entry.GroupID{q.Group, q.Next, q.Former} {
			if g := d.groups.Get(id); g != nil && id != entry.Topology {
				g.Deletions.Discard(q)
			}
		}
	}
	// A deleted vhost's pending dead letters must not reach a later vhost of the same name.
	for _, vhost := range vhosts {
		for _, g := range d.groups.All() {
			g.Deaths.DiscardVhost(vhost)
		}
	}
}
