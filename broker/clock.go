package broker

import (
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// resumeClock lets the cluster's time go on from the record in the data directory.
func resumeClock(c *cluster.Cluster) {
	found, err := datadir.ReadTime(c.Data)
	if err != nil {
		c.Logger.Warn("can't read the stored time, so the downtime may not count for TTLs and delays", "err", err)
	}
	if found.Time == 0 {
		for id := range c.Layout.QueueGroups() {
			if _, last, _ := c.Log.Bounds(id); last.Index > 0 {
				found.Undated = append(found.Undated, id)
			}
		}
	}
	c.Clock.Resume(found, clustertime.Cluster{
		Members: c.Layout.Names, Announce: c.Statuses.AnnounceToAll,
		Store: func(r clustertime.Record) error { return datadir.WriteTime(c.Data, r) },
	})
}

// askForGroupTimes causes an entry in each undated group. If the group has run on at other brokers, this broker's replica
// learns its time from that entry. An idle group would otherwise go back to its last entry when this broker leads.
func askForGroupTimes(undated []entry.GroupID, gateways *base.Table[entry.GroupID, *gateway.Client]) {
	for _, id := range undated {
		if to := gateways.Get(id); to != nil {
			to.Submit(&gateway.Submission{Ops: raftgroup.TakeOps()})
		}
	}
}
