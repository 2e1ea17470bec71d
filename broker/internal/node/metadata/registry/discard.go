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
// REQUIRES: the topology's write lock is held. The worker that forwards dead letters needs their queue's record. If
// the topology no longer has the record, the worker asks the queue's group for it. The lock ensures that Discard
// has handed the record to the group by then.
func (d *Discarder) Discard(queues []*topology.Queue, vhosts []string) {
	// First report this broker's in-memory queues that end while a client still uses them.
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
		// An unused Next or Former is 0, which is also the id of the topology's group.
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
