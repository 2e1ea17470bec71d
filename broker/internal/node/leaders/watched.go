package leaders

import "github.com/mirrormq/mirrormq/internal/model/topology"

// quietFrom is the size of the smallest cluster that has quiet pairs of brokers. In a smaller one, they
// would save next to nothing.
const quietFrom = 4

// Watched implements backbone.Config.Watched. A broker watches the leaders of its replicas, because their
// hellos carry the heartbeats of quiescent groups. All brokers have a replica of the topology, so its leader
// connects them all.
func (s *Elections) Watched() (names []string, enabled bool) {
	all := s.Layout.Names()
	if len(all) < quietFrom || s.Broker.FormatLevel() < topology.LowestLevel {
		return nil, false
	}
	if s.Peers.FormatLevel() < topology.LowestLevel { // A broker is away, or has come back with an older release.
		return all, true
	}
	for _, e := range s.byGroup.All() {
		leader, _ := e.followed.Load().(string)
		if leader == "" {
			return all, true
		}
		names = append(names, leader)
	}
	return names, true
}
