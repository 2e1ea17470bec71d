package queuegroup

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// requeueUnreceived adds the op that requeues messages whose deliveries never reached their gateway. They
// don't count against the delivery limit. A gateway itself requeues all that it has received, before it
// closes a channel.
func (g *Group) requeueUnreceived(q entry.QueueID, ranges []entry.Range) {
	g.ownOps = queue.AppendReturn(g.ownOps, q, queue.Released, ranges)
}

// requeueLost adds the op that requeues messages whose broker was lost, so that a client may have seen
// them. In a queue with delayed retry, such a message neither fails nor pauses.
func (g *Group) requeueLost(q entry.QueueID, ranges []entry.Range) {
	why := queue.Failed
	if info, _ := g.state.Queue(q); info.Settings.Retry.Enabled() {
		why = queue.Lost
	}
	g.ownOps = queue.AppendReturn(g.ownOps, q, why, ranges)
}

// countRetries counts the returned messages that begin a pause.
func (g *Group) countRetries(fx *queue.Effects) {
	for _, p := range fx.Paused {
		g.trafficOf(p.Queue).Retried += p.Returned
		g.config.Counters.retried.Add(p.Returned)
	}
}
