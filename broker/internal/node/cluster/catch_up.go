package cluster

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// AnnounceCatchUp implements snapshot.Leaders. It doesn't use the links for transfers, because a catch-up
// keeps those full.
func (c *Cluster) AnnounceCatchUp(left time.Duration) {
	for _, name := range c.Layout.Names() {
		if name != c.Layout.self && c.peers.get(name).level >= topology.CatchUpLevel {
			c.SendTo(name, gateway.ToGateway, gateway.NewCatchUp(left))
		}
	}
}

// Complain implements snapshot.Leaders.
func (c *Cluster) Complain(to string, hold time.Duration) {
	c.SendTo(to, gateway.ToGateway, gateway.NewSlowDown(hold))
}
