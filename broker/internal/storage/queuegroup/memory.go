package queuegroup

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// MemoryUses estimates the memory of each queue on this broker. Safe from any goroutine. O(queues).
func (g *Group) MemoryUses(ctx context.Context) ([]queue.MemoryUse, error) {
	return raftgroup.AskReadOnly(ctx, g.loop, func() (uses []queue.MemoryUse) {
		g.state.MemoryUses(g.dispatcher, func(use queue.MemoryUse) {
			if g.config.Node != nil {
				use.Contents = 0 // The contents are on disk.
			}
			uses = append(uses, use)
		})
		return uses
	})
}

// limitPending gives a new leader's dispatcher its limit.
func (g *Group) limitPending() {
	if g.config.MaxPending != nil {
		g.dispatcher.LimitPending(g.config.MaxPending())
	}
}

// PendingBytes returns the bytes that count against that limit, or 0 at a mirror. Safe from any goroutine.
func (g *Group) PendingBytes() int64 { return g.pendingBytes.Load() }

// warnOfLimited logs the queues that have reached that limit.
func (g *Group) warnOfLimited() {
	for _, q := range g.dispatcher.TakeLimited() {
		info, _ := g.state.Queue(q)
		g.loop.Logger().Warn("a queue holds back messages, because paused retries and held keys have reached their memory limit",
			"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "group", g.loop.Name())
	}
}

// warnOfUnannotated logs the first of the queues that have dropped annotations, at most once a minute.
func (g *Group) warnOfUnannotated(queues []entry.QueueID) {
	if len(queues) == 0 || g.time()-g.unannotatedAt < int64(time.Minute) {
		return
	}
	g.unannotatedAt = g.time()
	info, _ := g.state.Queue(queues[0])
	g.loop.Logger().Warn("annotations of the outcome modified are dropped, because a message, its queue or its group has too many",
		"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "group", g.loop.Name())
}
