package cluster

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
)

// AnnounceCatchUp implements snapshot.Leaders. It doesn't use the lanes for transfers, because a catch-up
// keeps those full.
func (c *Cluster) AnnounceCatchUp(left time.Duration) {
	for _, name := range c.others() {
		c.SendTo(name, gateway.ToGateway, gateway.NewCatchUp(left))
	}
}

// Complain implements snapshot.Leaders.
func (c *Cluster) Complain(to string, hold time.Duration) {
	c.SendTo(to, gateway.ToGateway, gateway.NewSlowDown(hold))
}
