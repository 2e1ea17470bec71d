package metadata

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// grants is the gateway.Handler of the topology's leader. It grants route leases, and remembers each
// broker's latest one. The topology's loop owns it.
type grants struct {
	gateway.NoHandler
	replica  *replica
	byBroker map[string]grant
	// inherited stands for the leases of earlier leaders, which all began before this one was elected.
	inherited grant
}

type grant struct {
	epoch uint64
	at    time.Time
}

// lead begins a term. REQUIRES: the entries of earlier terms are applied.
func (g *grants) lead() {
	g.byBroker, g.inherited = make(map[string]grant), g.now()
}

func (g *grants) now() grant {
	return grant{epoch: g.replica.mu.state.Applied(), at: g.replica.loop.Now()}
}

// Serve answers the calls about route leases.
func (g *grants) Serve(s *gateway.Session, m *gateway.Message) {
	switch m.Kind {
	case gateway.MsgRenewLease:
		s.AfterReadIndex(func() {
			granted := g.now()
			g.byBroker[s.Broker()] = granted
			s.Reply(m, gateway.NewGrantReply(gateway.Grant{Epoch: granted.epoch}))
		})
	case gateway.MsgLastGrant:
		last, found := g.byBroker[m.Holder()]
		if !found {
			last = g.inherited
		}
		s.Reply(m, gateway.NewGrantReply(gateway.Grant{Epoch: last.epoch, Age: g.replica.loop.Now().Sub(last.at)}))
	}
}
