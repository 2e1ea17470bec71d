package queuegroup

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/queue"
)

// A queue has demand if it has no ready message, although one of its consumers could take one. A federation link
// fetches messages for the queue only then. The link sends an AwaitDemand with the demand that it last saw, and
// the leader answers when the demand differs.

// demandPatience is how long an AwaitDemand waits before it is answered even without a change. The leader
// doesn't learn when a caller gives up, so such calls would pile up otherwise. An idle group answers later, in its
// next round: no timer wakes it for this.
const demandPatience = 5 * time.Minute

// demandCall is an AwaitDemand that waits for a change.
type demandCall struct {
	from   *gateway.Session
	number uint64
	groupmsg.AwaitDemand
	since time.Time
}

// demand owns the calls in which federation links wait for a queue's demand to change.
type demand struct {
	replica *replica.Replica

	calls []demandCall
}

// await adds a call, which answerCalls answers later.
func (d *demand) await(from *gateway.Session, number uint64, m groupmsg.AwaitDemand) {
	d.calls = append(d.calls, demandCall{from, number, m, d.replica.Loop.Now()})
}

// follow drops the waiting calls when this broker stops leading. The gateways ask the next leader again.
func (d *demand) follow() { d.calls = nil }

// answerCalls answers each waiting call if the demand of its queue has changed (see queue.Dispatcher.HasDemand), or
// if the call has waited for demandPatience. A queue that is deleted or has left for another group gets
// queue.ErrNoQueue. It costs O(federated queues) in each round of the loop.
func (d *demand) answerCalls() {
	if len(d.calls) == 0 {
		return
	}
	now := d.replica.Loop.Now()
	d.calls = slices.DeleteFunc(d.calls, func(c demandCall) bool {
		if !c.from.Served() { // The gateway asks again when it resumes.
			return true
		}
		if _, there := d.replica.State.Queue(c.Queue); !there {
			c.from.Reply(c.number, groupmsg.NewReply(queue.ErrNoQueue))
			return true
		}
		hasDemand := d.replica.Dispatcher.HasDemand(c.Queue)
		if hasDemand == c.Known && now.Sub(c.since) < demandPatience {
			return false
		}
		c.from.Reply(c.number, groupmsg.Demand{Exists: hasDemand}.Reply())
		return true
	})
}
