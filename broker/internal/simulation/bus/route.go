package bus

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
)

// A stalled route breaks after a random time between these two. A NATS server closes it after 1 s if its
// buffers are full, and otherwise once its pings stay unanswered.
const (
	leastPatience = time.Second
	mostPatience  = 3 * time.Second
)

// route is one direction of the route between two connections. All its methods require Bus.mu.
type route struct {
	from, to *conn
	back     *route
	lane     *world.Lane
	inFlight int
	closed   bool
	breaksAt time.Duration // the world's time; 0 unless the route is stalled
	lastSent time.Time     // by the sender's clock
}

// openRoute returns the direction from a to b.
func openRoute(a, b *conn) *route {
	there := &route{from: a, to: b, lane: a.process.LaneTo(b.process)}
	back := &route{from: b, to: a, lane: b.process.LaneTo(a.process), back: there}
	there.back = back
	a.routes = append(a.routes, there)
	b.routes = append(b.routes, back)
	return there
}

// send makes the other end's goroutine call a function, unless the route breaks first.
func (r *route) send(call func()) { r.sendBytes(0, call) }

// sendBytes is like send, for a frame of the given size.
func (r *route) sendBytes(size int, call func()) {
	if r.closed {
		return
	}
	r.inFlight++
	r.lane.SendBytes(size, func() {
		r.to.bus.mu.Lock()
		defer r.to.bus.mu.Unlock()
		r.inFlight--
		r.to.enqueue(call)
		r.closeIfDrained()
	})
}

// closeIfDrained closes the route if the sender has closed its connection, and the news of that has
// arrived behind its last message.
func (r *route) closeIfDrained() {
	if r.from.closed && r.inFlight == 0 && !r.from.process.Silent() && !r.from.isCutFrom(r.to) {
		r.close()
	}
}

// closeIfStalled breaks the route once the other end has been out of reach for too long.
func (r *route) closeIfStalled() {
	now := r.from.bus.world.Now()
	switch {
	case !r.to.process.Ended() && !r.from.isCutFrom(r.to):
		r.breaksAt = 0
	case r.breaksAt == 0:
		r.breaksAt = now + leastPatience + rand.N(mostPatience-leastPatience)
	case now >= r.breaksAt:
		r.close()
	}
}

// close ends both directions, drops what is in flight, and tells both ends.
func (r *route) close() {
	if r.closed {
		return
	}
	for _, direction := range []*route{r, r.back} {
		direction.closed = true
		direction.lane.Clear()
		c := direction.from
		c.routes = slices.DeleteFunc(c.routes, func(other *route) bool { return other == direction })
		c.process.Post(func() {
			c.bus.mu.Lock()
			defer c.bus.mu.Unlock()
			c.enqueue(func() { c.RouteLost(direction.to.Name) })
		})
	}
}
