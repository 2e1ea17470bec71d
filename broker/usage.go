package broker

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// queueUsage measures the queues for the alarms: their memory, their disk space and their lengths.
type queueUsage struct {
	groups   *base.Table[entry.GroupID, *queuegroup.Group]
	gateways *base.Table[entry.GroupID, *gateway.Client]
	view     func(func(*topology.State))
}

// memoryUses returns the memory of the queues in all groups that answer before ctx ends.
func (u *queueUsage) memoryUses(ctx context.Context) (all []queue.MemoryUse) {
	for _, g := range u.groups.All() {
		uses, _ := g.Counts.MemoryUses(ctx)
		all = append(all, uses...)
	}
	return all
}

// diskUses is like memoryUses, for the messages on disk.
func (u *queueUsage) diskUses(ctx context.Context) (all []alarms.DiskUse) {
	for _, g := range u.groups.All() {
		infos, _ := raftgroup.AskReadOnly(ctx, g.Loop(), func() []queue.Info {
			infos := g.State().Infos()
			for i := range infos {
				if stream, is := g.State().Streams().Info(infos[i].ID, ""); is {
					infos[i].Bytes = stream.Bytes
				}
			}
			return infos
		})
		u.view(func(s *topology.State) {
			for i := range infos {
				if q, bytes := s.QueueByID(infos[i].ID), infos[i].Bytes+infos[i].DelayedBytes; q != nil && !q.InMemory() && bytes > 0 {
					all = append(all, alarms.DiskUse{Queue: q, Bytes: int64(bytes)})
				}
			}
		})
	}
	return all
}

// streamBytes implements standby.Config.StreamBytes.
func (u *queueUsage) streamBytes(ctx context.Context, id entry.GroupID) int64 {
	g := u.groups.Get(id)
	if g == nil {
		return 0
	}
	bytes, _ := raftgroup.AskReadOnly(ctx, g.Loop(), func() (bytes uint64) {
		for q := range g.State().UnsortedQueues() {
			stream, _ := g.State().Streams().Info(q, "")
			bytes += stream.Bytes
		}
		return bytes
	})
	return int64(bytes)
}

// queueLengths implements room.Config.Lengths.
func (u *queueUsage) queueLengths(ctx context.Context, group entry.GroupID, queues []entry.QueueID) ([]int, error) {
	lengths := make([]int, len(queues))
	gateway := u.gateways.Get(group)
	if gateway == nil {
		return lengths, nil
	}
	counts, err := gateway.Requests.CountNow(ctx, queues)
	for i := range counts {
		lengths[i] = int(counts[i].Messages())
	}
	return lengths, err
}
