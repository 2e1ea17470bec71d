package leaders

import "github.com/mirrormq/mirrormq/internal/model/topology"

// Brokers show each other that they are alive with periodic backbone messages, called hellos. Their number grows
// with the square of the cluster's size. So each broker names the brokers whose hellos it needs: it "watches" them.

// quietFrom is the size of the smallest cluster that has quiet pairs. Two brokers are a quiet pair if neither
// watches the other: the backbone then saves most of their hellos. A smaller cluster would save next to nothing.
const quietFrom = 4

// Watched returns the brokers whose hellos this broker needs: see backbone.Config.Watched. These brokers are the
// leaders of the groups with a replica here, because hellos carry the heartbeats of quiescent groups. While a
// leader is unknown, this broker watches all brokers. Every broker has a replica of the topology, so all brokers
// watch the topology's leader.
//
// The second result is false if the cluster has no quiet pairs, because it is too small or its format level too
// low.
func (s *Elections) Watched() (names []string, enabled bool) {
	all := s.Layout.Names()
	if len(all) < quietFrom || s.Broker.FormatLevel() < topology.LowestLevel {
		return nil, false
	}
	// Peers.FormatLevel is the highest level that all brokers read, or 0 while a broker is unreachable.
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
