package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

// serveReclaim answers a gateway.MsgReclaim. A drain waits until the earlier publishes are applied, and until
// the dispatcher has delivered them.
func (g *Group) serveReclaim(from *gateway.Session, m *gateway.Message) {
	answer := from.IfServed(func() {
		if c := g.consumers.byID[m.Consumer.ID]; c != nil {
			g.dispatcher.Reattach(c.ID, c.MaxUnwritten)
		}
		from.Reply(m, gateway.NewReply(nil))
	})
	g.server.AfterRecovery(func() {
		if !m.Drains() {
			g.afterDispatch = append(g.afterDispatch, answer)
			return
		}
		from.AfterReadIndex(func() {
			g.loop.After(func() { g.afterDrain(m.Consumer.ID, answer) })
		})
	})
}

// afterDrain calls done after the first round in which no message for the consumer waits for the high-water mark.
func (g *Group) afterDrain(id queue.ConsumerID, done func()) {
	g.afterDispatch = append(g.afterDispatch, func() {
		if g.dispatcher.AwaitsReserve(id) {
			g.afterDrain(id, done)
		} else {
			done()
		}
	})
}

// finishDispatch runs what has waited for the deliveries of this round.
func (g *Group) finishDispatch() {
	waiting := g.afterDispatch
	g.afterDispatch = nil
	for _, f := range waiting {
		f()
	}
}
