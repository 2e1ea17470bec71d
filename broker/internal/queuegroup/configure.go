package queuegroup

import (
	"reflect"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Configured names a queue to reconfigure. Settings returns its desired settings at the time of the
// call.
type Configured struct {
	Queue    entry.QueueID
	Settings func() queue.Settings
}

// NewConfigured returns an argument for Configure.
func NewConfigured(q entry.QueueID, settings func() queue.Settings) Configured {
	return Configured{q, settings}
}

// maxConfigured limits the queues that are checked in one call on the loop.
const maxConfigured = 1000

// Configure changes the settings of queues if this broker leads the group. Any goroutine.
func (g *Group) Configure(queues []Configured) {
	for part := range slices.Chunk(queues, maxConfigured) {
		g.loop.Call(func() {
			if g.loop.Term() == 0 {
				return // The leader does it.
			}
			ops := raftgroup.TakeOps()
			for _, q := range part {
				info, there := g.state.Queue(q.Queue)
				if next := info.Settings.Configured(q.Settings()); there && !reflect.DeepEqual(next, info.Settings) {
					ops = queue.AppendConfigure(ops, q.Queue, next)
				}
			}
			if len(ops) == 0 {
				raftgroup.GiveOps(ops)
				return
			}
			g.loop.SubmitInternal(&raftgroup.Submission{Ops: ops})
		})
	}
}
