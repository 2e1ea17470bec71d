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
// REQUIRES: the topology's write lock is held. So if the dead-letter worker misses a queue in the
// topology and then asks the queue's group, the group already has the queue's last record.
func (d *Discarder) Discard(queues []*topology.Queue, vhosts []string) {
	if len(queues) > 0 {
		if g := d.groups.Get(d.layout.VolatileGroup(d.layout.Self())); g != nil {
			g.Deletions.ReportLost(queues)
		}
	}
	for _, q := range queues {
		if d.leads(q) {
			d.counters.QueuesDeleted.Add(1)
		}
		for _, id := range []entry.GroupID{q.Group, q.Next, q.Former} {
			if g := d.groups.Get(id); g != nil && id != entry.Topology {
				g.Deletions.Discard(q)
			}
		}
	}
	for _, vhost := range vhosts {
		for _, g := range d.groups.All() {
			g.Deaths.DiscardVhost(vhost)
		}
	}
}
