package queuegroup

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// requeueLost adds the op that requeues messages whose deliveries or brokers were lost. In a queue
// with delayed retry, such a message neither fails nor pauses. A message that a client has received
// takes another way when its channel closes: the client's gateway requeues it as failed.
func (g *Group) requeueLost(q entry.QueueID, ranges []entry.Range) {
	why := queue.Failed // Brokers below format level 3 know no other reason.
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
