package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ReportLost passes to Config.OnLost those of the unregistered queues that the group still holds, and that have an
// owner or a consumer. A deletion by a client and an expiry reach the group first, so they are never reported.
//
// Call it before Discard, so that the report precedes the consumers' cancels. Safe from any goroutine.
func (g *Group) ReportLost(unregistered []*topology.Queue) {
	var own []*topology.Queue
	for _, q := range unregistered {
		if q.Group == g.config.ID {
			own = append(own, q)
		}
	}
	if len(own) == 0 || g.config.OnLost == nil {
		return
	}
	g.loop.Call(func() {
		lost := slices.DeleteFunc(own, func(q *topology.Queue) bool {
			_, isHeld := g.state.Queue(q.ID)
			return !isHeld || (!q.Exclusive && g.dispatcher.Consumers(q.ID) == 0)
		})
		if len(lost) > 0 {
			g.config.OnLost(lost)
		}
	})
}
