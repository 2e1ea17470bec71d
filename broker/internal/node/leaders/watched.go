package leaders

import "github.com/mirrormq/mirrormq/internal/model/topology"

// quietFrom is the size of the smallest cluster that has quiet pairs. Two brokers are a quiet pair if neither
// watches the other: the backbone then saves most of their hellos. A smaller cluster would save next to nothing.
const quietFrom = 4

// Watched returns the brokers whose hellos this broker needs: see backbone.Config.Watched. These are the leaders
// of its replicas, because hellos carry the heartbeats of quiescent groups. While a leader is unknown, it
// watches all brokers. Every broker has a replica of the topology, so all of them watch that group's leader.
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
