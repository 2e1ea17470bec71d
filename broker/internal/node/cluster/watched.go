package cluster

import "github.com/mirrormq/mirrormq/internal/model/topology"

// quietFrom is the size of the smallest cluster that has quiet pairs of brokers. In a smaller one, they
// would save next to nothing.
const quietFrom = 4

// watched implements backbone.Config.Watched. A broker watches the leaders of its replicas, because their
// hellos carry the heartbeats of quiescent groups. All brokers have a replica of the topology, so its leader
// connects them all.
func (c *Cluster) watched() (names []string, enabled bool) {
	all := c.Layout.Names()
	if len(all) < quietFrom || c.Broker.FormatLevel() < topology.LowestLevel {
		return nil, false
	}
	if c.FormatLevel() < topology.LowestLevel { // A broker is away, or has come back with an older release.
		return all, true
	}
	for _, e := range c.elections.All() {
		leader, _ := e.followed.Load().(string)
		if leader == "" {
			return all, true
		}
		names = append(names, leader)
	}
	return names, true
}
