package messaging

import (
	"maps"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// usage counts this broker's connections and channels per vhost and per user, to enforce limits.
type usage struct {
	mu sync.Mutex
	of map[topology.LimitOf]topology.Use
}

// add adjusts the counts of a vhost or user. REQUIRES: mu is held.
func (u *usage) add(of topology.LimitOf, connections, channels int) {
	now := u.of[of]
	now.Connections += connections
	now.Channels += channels
	if u.of == nil {
		u.of = make(map[topology.LimitOf]topology.Use)
	}
	u.of[of] = now
	if now == (topology.Use{}) {
		delete(u.of, of)
	}
}

// reportUsage notifies the other brokers of changed counts, if the vhost or user has a limit on connections or
// channels (Limits.OfClients).
func (s *Service) reportUsage(l limited) {
	if l.ofVhost.OfClients() || l.ofUser.OfClients() {
		s.config.Cluster.AnnounceSoon()
	}
}

// use returns the cluster-wide counts of a vhost or user. REQUIRES: s.usage.mu is held.
func (s *Service) use(of topology.LimitOf) topology.Use {
	here, elsewhere := s.usage.of[of], s.config.Cluster.UseElsewhere(of)
	return topology.Use{Connections: here.Connections + elsewhere.Connections, Channels: here.Channels + elsewhere.Channels}
}

// LimitedUses returns this broker's counts for the vhosts and users that have connection or channel
// limits.
func (s *Service) LimitedUses() map[topology.LimitOf]topology.Use {
	s.usage.mu.Lock()
	uses := maps.Clone(s.usage.of)
	s.usage.mu.Unlock()
	s.metadata.View(func(state *topology.State) {
		maps.DeleteFunc(uses, func(of topology.LimitOf, _ topology.Use) bool { return !state.Limits().Of(of).OfClients() })
	})
	return uses
}
