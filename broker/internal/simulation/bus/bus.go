// Package bus stands in for the mesh of embedded NATS servers, so that the real backbone runs in a
// simulated world.
//
// Each broker has one connection for each class of traffic. Two connections of one class share a route,
// which is a lane in each direction. So messages keep their order within a class and a pair of brokers,
// and overtake each other otherwise. The faults of the world act on a route as they act on TCP:
//
//	fault                the route
//	a kill, a stop       closes once the last message has arrived
//	a cut                stalls, and breaks after 1 to 3 s
//	a cut one way        stalls in that direction, and breaks after 1 to 3 s
//	a loss of power      is silent, and breaks after 1 to 3 s
//	a pause              stalls, however long the pause lasts
//
// A route that breaks loses what is in flight. It is made again as soon as both ends can be reached.
//
// The bus is simpler than NATS in two ways. All brokers get routes to each other, whichever addresses
// they know. And it checks no secret.
package bus

import (
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// Bus connects the backbones of one world. Any bubble may call its methods.
type Bus struct {
	world *world.World

	mu      sync.Mutex // guards the fields below, and the shared fields of all connections and routes
	members []*conn    // the open connections of backbones
	asks    int        // numbers the subjects of replies
	tap     func(Message)
	traffic Traffic
}

// New returns a bus without brokers.
func New(w *world.World) *Bus { return &Bus{world: w} }

// For returns the value of broker.Machine.Bus for a process. Only that process may use the value.
func (b *Bus) For(p *world.Process) backbone.Bus { return access{b, p} }

// Break breaks the routes of the given classes between two hosts, or all their routes if no class is given.
func (b *Bus) Break(host, other string, classes ...backbone.Class) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.members {
		if c.process.Host() != host || (len(classes) > 0 && !slices.Contains(classes, c.Class)) {
			continue
		}
		for _, r := range slices.Clone(c.routes) {
			if r.to.process.Host() == other {
				r.close()
			}
		}
	}
}

// access is one process's access to the bus.
type access struct {
	bus     *Bus
	process *world.Process
}

// Connect implements backbone.Bus.
func (a access) Connect(s backbone.Subscriber) (backbone.BusConn, error) {
	c := a.newConn(s)
	a.bus.mu.Lock()
	defer a.bus.mu.Unlock()
	c.isMember = true
	a.bus.members = append(a.bus.members, c)
	c.openRoutes()
	go c.run()
	return c, nil
}
