package queuegroup

import "github.com/mirrormq/mirrormq/broker/internal/storage/gateway"

// serveReclaim answers a gateway.MsgReclaim. A drain waits until the earlier publishes are applied, and until
// the dispatcher has had a round with them.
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
			if g.ownOps = g.dispatcher.AppendReserves(g.ownOps); len(g.ownOps) > 0 {
				g.proposeOwn() // Messages above the high-water mark count too.
			}
			g.loop.After(func() { g.afterDispatch = append(g.afterDispatch, answer) })
		})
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
