package queuegroup

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

// demandPatience is the age from which a gateway.MsgDemand is answered in any case. The leader
// doesn't learn when a caller gives up, so such calls would pile up otherwise. No timer wakes an idle
// group for this.
const demandPatience = 5 * time.Minute

// demandCall is a gateway.MsgDemand that waits for a change.
type demandCall struct {
	from  *gateway.Session
	call  *gateway.Message
	since time.Time
}

// answerDemandCalls answers the calls whose queue's demand has changed. It costs O(federated queues)
// in each round of the loop.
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
