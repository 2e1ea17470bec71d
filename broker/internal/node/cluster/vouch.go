package cluster

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// AskToVouch sends a question to a voter of the topology, which may be this broker: see package freshness.
// The question or its answer may get lost.
func (c *Cluster) AskToVouch(voter uint64, question gateway.Vouch) {
	if voter == c.Layout.id {
		c.vouchFor(c.Layout.self, question)
	} else {
		c.SendTo(c.Layout.Name(voter), gateway.ToGateway, gateway.NewVouch(gateway.MsgVouch, question))
	}
}

// ReachesVoter reports whether a raft id belongs to this broker, or to one that is reachable and trusted.
func (c *Cluster) ReachesVoter(id uint64) bool {
	return id == c.Layout.id || c.Trusted(c.Layout.Name(id))
}

// vouchFor answers at once. It neither waits for the topology's loop nor wakes it.
func (c *Cluster) vouchFor(asker string, v gateway.Vouch) {
	e := c.elections.Get(entry.Topology)
	if e == nil {
		return
	}
	v.Voter, v.Landmark = c.Layout.id, e.node.LastLandmark()
	if asker == c.Layout.self {
		c.Broker.OnVouched(v)
	} else {
		c.SendTo(asker, gateway.ToGateway, gateway.NewVouch(gateway.MsgVouched, v))
	}
}
