package rabbitmetrics

import (
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/figures"
)

// snapshot holds the broker's data for one request. Each part is fetched lazily, at most once.
type snapshot struct {
	vhosts      []string // filter for queues and exchanges; empty means all
	node        func() admin.Node
	totals      func() figures.Totals
	cluster     func() admin.Cluster
	groups      func() []admin.Group // of which this broker has a copy
	queues      func() []admin.Queue // that this broker leads
	exchanges   func() []admin.Exchange
	bindings    func() []admin.Binding
	channels    func() []admin.Channel
	connections func() []admin.Connection
}

func newSnapshot(source admin.Source, vhosts []string) *snapshot {
	s := &snapshot{
		vhosts: vhosts, node: sync.OnceValue(source.Node), cluster: sync.OnceValue(source.Cluster),
		totals:   sync.OnceValue(func() figures.Totals { return source.Totals(nil) }),
		bindings: sync.OnceValue(source.Bindings), channels: sync.OnceValue(source.Channels), connections: sync.OnceValue(source.Connections),
	}
	s.groups = sync.OnceValue(func() []admin.Group {
		return slices.DeleteFunc(source.Groups(), func(g admin.Group) bool { return g.Role == admin.RoleNone })
	})
	s.queues = sync.OnceValue(func() []admin.Queue {
		return slices.DeleteFunc(source.LedQueues(), func(q admin.Queue) bool { return !s.wants(q.Vhost) })
	})
	s.exchanges = sync.OnceValue(func() []admin.Exchange {
		return slices.DeleteFunc(source.Exchanges(), func(x admin.Exchange) bool { return !s.wants(x.Vhost) })
	})
	return s
}

func (s *snapshot) wants(vhost string) bool {
	return len(s.vhosts) == 0 || slices.Contains(s.vhosts, vhost)
}
