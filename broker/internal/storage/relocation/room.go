package relocation

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// awaitRoom waits until the new group's brokers have room for n messages, which have the given bytes in all.
// The messages are urgent, because basic.get and some consumers wait for them, and a purge misses those in transit.
func (c *carrier) awaitRoom(ctx context.Context, bytes, n int) error {
	m := room.Message{
		From: room.Source{Group: c.queue.Former, Queue: c.queue.ID}, To: []*topology.Queue{c.queue},
		OldSize: bytes / n, NewSize: bytes / n, IsUrgent: true,
	}
	for range n {
		for !c.config.Room.Admit(ctx, &m) {
			c.config.Room.AfterRoom(m.From, func() { c.change(func() {}) })
			c.wait(ctx, stopTime)
			if ctx.Err() != nil || base.IsClosed(c.stopping) || c.hasFailed() {
				return errStopped
			}
		}
	}
	return nil
}
