package snapshot

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// Feeder reads log entries for those mirrors of a group that are far behind. It reads outside the
// group's loop, no faster than the throttle allows. It implements replicate.Feeder.
type Feeder struct {
	transfers *Transfers
	loop      *raftgroup.Loop
	group     entry.GroupID
	log       replicate.Log
}

func (u *Transfers) NewFeeder(l *raftgroup.Loop, g entry.GroupID, entries replicate.Log) *Feeder {
	return &Feeder{transfers: u, loop: l, group: g, log: entries}
}

// Allow implements replicate.Feeder.
func (f *Feeder) Allow(size uint64) bool {
	if !f.transfers.Throttle.allows() {
		return false
	}
	f.transfers.Throttle.Sent(int(size))
	return true
}

// Fetch implements replicate.Feeder.
func (f *Feeder) Fetch(lo, hi, maxBytes uint64) {
	node := f.transfers.replicas.Get(f.group).checkpoints.Node()
	f.transfers.Spawn(func() {
		entries, err := f.log.Read(f.group, lo, hi, maxBytes)
		// An error would stop the group. But this entry is applied, so it is soon repaired, or below a checkpoint.
		for errors.Is(err, log.ErrDamaged) && f.isAboveFloor(lo) {
			if base.Sleep(f.transfers.Context, transferRetry) != nil {
				return
			}
			entries, err = f.log.Read(f.group, lo, hi, maxBytes)
		}
		f.loop.Call(func() { node.Fetched(lo, entries, err) })
	})
}

func (f *Feeder) isAboveFloor(index uint64) bool {
	floor, _ := f.log.Bounds(f.group)
	return index > floor.Index
}
