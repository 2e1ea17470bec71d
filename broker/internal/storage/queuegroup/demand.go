package queuegroup

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

// demandPatience is how long a gateway.MsgDemand waits before it is answered even without a change.
// The leader doesn't learn when a caller gives up, so such calls would pile up otherwise. No timer
// wakes an idle group when this time has passed.
const demandPatience = 5 * time.Minute

// demandCall is a gateway.MsgDemand that waits for a change.
type demandCall struct {
	from  *gateway.Session
	call  *gateway.Message
	since time.Time
}

// answerDemandCalls answers each waiting call if the demand of its queue has changed (see
// queue.Dispatcher.HasDemand). It costs O(federated queues) in each round of the loop.
func (g *Group) answerDemandCalls() {
	if len(g.demandCalls) == 0 {
		return
	}
	now := g.loop.Now()
	g.demandCalls = slices.DeleteFunc(g.demandCalls, func(c demandCall) bool {
		if !c.from.Served() { // The gateway asks again when it resumes.
			return true
		}
		if _, there := g.state.Queue(c.call.Queue); !there || g.state.Departed(c.call.Queue) {
			c.from.Reply(c.call, gateway.NewReply(queue.ErrNoQueue))
			return true
		}
		demand := g.dispatcher.HasDemand(c.call.Queue)
		if demand == c.call.Demand() && now.Sub(c.since) < demandPatience {
			return false
		}
		c.from.Reply(c.call, gateway.NewDemandReply(demand))
		return true
	})
}
