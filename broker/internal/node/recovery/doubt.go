package recovery

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// refreshTime is how long one attempt to refresh the topology may take.
const refreshTime = time.Second

// Doubt keeps a broker that was down or paused from leading until its topology is current. A group may have been recovered
// meanwhile. If the old replicas returned together, they would elect a leader, and confirm messages that nobody gets.
type Doubt struct {
	Config
	hasStarted atomic.Bool   // see EndStart
	cleared    atomic.Uint32 // the pause detector's epoch before the latest refresh
	isClearing atomic.Bool
}

// Covers reports whether a group may have been recovered without this broker. If so, it begins to find out, and wakes
// all groups afterwards. It implements raftgroup.Config.InDoubt.
func (d *Doubt) Covers(g entry.GroupID) bool {
	// A group on all brokers has its majority whenever the topology has one, and so is never recovered by itself.
	if layout := d.Cluster.Layout; len(layout.BrokersOf(g)) >= len(layout.Names()) {
		return false
	}
	if !d.hasStarted.Load() {
		return true
	}
	if d.Cluster.Pause.Epoch() == d.cleared.Load() {
		return false
	}
	if !d.isClearing.Swap(true) {
		d.Spawn(d.clear)
	}
	return true
}

// EndStart ends the doubt with which a broker starts. REQUIRES: the topology has caught up with a majority.
func (d *Doubt) EndStart() {
	d.hasStarted.Store(!d.Cluster.Layout.IsAbandonedBy(d.Metadata.Members()))
	d.Cluster.Elections.RouseAll()
}

// clear refreshes the topology. A broker that was given up never succeeds, or stops when it applies the recovery.
func (d *Doubt) clear() {
	epoch := d.Cluster.Pause.Epoch()
	ctx, cancel := context.WithTimeout(d.Context, refreshTime)
	defer cancel()
	if d.Metadata.Refresh(ctx) == nil && !d.Cluster.Layout.IsAbandonedBy(d.Metadata.Members()) {
		d.cleared.Store(epoch)
	} else {
		_ = base.Sleep(d.Context, raftgroup.TickInterval) // The leaders ask again at once.
	}
	d.isClearing.Store(false)
	d.Cluster.Elections.RouseAll()
}
