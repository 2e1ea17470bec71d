package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A broker "misses" another broker if it can't reach that broker. It reports each missed broker to
// the remaining brokers. So if the route between a leader and a broker B is broken, the leader learns
// that B is alive. It then transfers leadership to a broker that reaches both the leader and B.
//
// "A misses B" is encoded as an elect.LeaderMissing for B's in-memory group, which only B can lead.
// A sends this report to every broker that A reaches. A receiver that also reaches B tells A that B
// is alive and misses A, and tells B the same about A. Both are told, because a route that works in
// only one direction is as useless as a broken route.

const (
	// missAfter is how long a broker must be silent to be missed. The time is short enough that
	// leadership is transferred before the broker counts as down (backbone.Config.Silence). Once a
	// broker is down, its clients' unacked deliveries are requeued.
	missAfter = 500 * time.Millisecond
	// doubtAfter is the silence after which another broker may already miss the silent one. Brokers get
	// their last frames from it, and look at its silence, at different times.
	doubtAfter = missAfter / 2
	// meetTime is how long a newly started broker may take to connect to all other brokers. Connections
	// are retried about once a second. During meetTime, a missing connection does not indicate a broken route.
	meetTime = 2 * time.Second
	// missedLifetime is how long a report stays valid. Brokers repeat reports with each heartbeat.
	missedLifetime = 10 * elect.BeatInterval
	// pauseThreshold is the gap between two ticks that indicates a pause of this process. After a pause,
	// the silence of other brokers proves nothing.
	pauseThreshold = 5 * elect.BeatInterval
	// busyFor is how long the machine counts as busy after a pause. During that time, this broker
	// misses only brokers that are down, not brokers that are merely silent. Short silences are normal
	// on a busy machine, and changing leaders would only add delay.
	busyFor = 10 * time.Second
)

// cutLink says that one broker misses another.
type brokenRoute struct{ by, name string }

// missed holds the brokers' reports of broken routes.
type missed struct {
	// ticked is the time of the last Tick. awake is the time when this process began to run without a
	// pause.
	ticked, awake time.Time
	busyUntil     time.Time // see busyFor
	// silentAt holds the last Tick at which each broker had been silent for doubtAfter, or was quiet. A quiet
	// broker is only presumed to be alive.
	silentAt map[string]time.Time

	mu struct {
		sync.Mutex
		routes map[brokenRoute]heardOf
		// counts maps each broker to the number of brokers that miss it; nil if none is missed. The map
		// is replaced, never modified.
		counts map[string]int
	}
}

// heardOf records when a broken route was last reported, and whether the report was direct or relayed.
type heardOf struct {
	at       time.Time
	directly bool
}

// tellMissed records which brokers this broker misses, and reports them to the other brokers.
func (c *Cluster) tellMissed(now time.Time) {
	if c.Layout.StandsBy() {
		return // Its line must not move the active site's leaders.
	}
	m := &c.missed
	pause := now.Sub(m.ticked)
	if pause > pauseThreshold && !m.ticked.IsZero() {
		m.awake, m.busyUntil = now, now.Add(busyFor)
	}
	if pause > meetTime { // This broker has just started, or its pause may have cost it its connections.
		m.awake = now.Add(meetTime - missAfter)
	}
	m.ticked = now
	c.noteSilent(now)
	m.mu.Lock()
	for _, name := range c.Layout.Names() {
		if name != c.Layout.self && c.misses(now, name) {
			m.mu.routes[brokenRoute{c.Layout.self, name}] = heardOf{now, true}
		} else {
			delete(m.mu.routes, brokenRoute{c.Layout.self, name})
		}
	}
	c.countMissed(now)
	datagrams := make(map[string][]byte)
	if len(m.mu.routes) > 0 {
		for _, to := range c.others() {
			datagrams[to] = c.missedFor(now, to)
		}
	}
	m.mu.Unlock()
	for _, to := range c.others() {
		if len(datagrams[to]) > 0 {
			_ = c.backbone().Send(backbone.Beats, to, datagrams[to]) // The next tick sends it again.
		}
	}
}

// misses reports whether this broker can't reach another.
func (c *Cluster) misses(now time.Time, name string) bool {
	switch c.peers.get(name).state {
	case peerWiped:
		return false // The broker is reachable, just not trusted.
	case peerAway:
		return now.Sub(c.missed.awake) > missAfter
	}
	if now.Before(c.missed.busyUntil) {
		return false
	}
	return c.silenceOf(now, name) > missAfter && now.Sub(c.missed.awake) > missAfter
}

func (c *Cluster) silenceOf(now time.Time, name string) time.Duration {
	return now.Sub(c.backbone().Heard(name))
}

// noteSilent updates missed.silentAt.
func (c *Cluster) noteSilent(now time.Time) {
	for _, name := range c.Layout.Names() {
		if name != c.Layout.self && (c.backbone().IsQuiet(name) || c.silenceOf(now, name) > doubtAfter) {
			c.missed.silentAt[name] = now
		}
	}
}

// isEstablished reports whether a broker has been up and heard for so long that all others should reach it.
// Those that miss it then count as badly connected, and give up their groups. So it is not enough that this
// broker doesn't miss it: a busy broker misses no silent one, and reports outlive a silence.
func (c *Cluster) isEstablished(now time.Time, name string) bool {
	if name == c.Layout.self {
		return now.Sub(c.missed.awake) > missAfter
	}
	peer := c.peers.get(name)
	return peer.state != peerAway && now.Sub(peer.since) > meetTime && now.Sub(c.missed.silentAt[name]) > meetTime
}

// missedFor returns the datagram of reports for one recipient. It contains:
//   - the brokers that this broker misses
//   - the reports of every broker that misses the recipient
//   - the brokers that the recipient misses although they are alive
//
// REQUIRES: missed.mu held.
func (c *Cluster) missedFor(now time.Time, to string) (datagram []byte) {
	tell := func(route brokenRoute) {
		datagram = elect.AppendMessage(datagram, elect.Message{Kind: elect.LeaderMissing, Group: c.Layout.VolatileGroup(route.name), Name: route.by})
	}
	routes := c.missed.mu.routes
	for route, heard := range routes {
		_, missesIt := routes[brokenRoute{route.by, to}]
		switch {
		case route.by == c.Layout.self, heard.directly && missesIt:
			tell(route)
		case route.by == to && heard.directly && route.name != c.Layout.self && c.isEstablished(now, route.name):
			tell(brokenRoute{route.name, to})
		}
	}
	return datagram
}

// receiveMissed handles another broker's report of a broken route.
func (c *Cluster) receiveMissed(now time.Time, from string, m elect.Message) {
	names := c.Layout.Names()
	if m.Kind != elect.LeaderMissing || m.Group < entry.Volatile || !slices.Contains(names, m.Name) || m.Name == c.Layout.self {
		return
	}
	missed := c.Layout.BrokersOf(m.Group)
	if len(missed) == 0 || !slices.Contains(names, missed[0]) {
		return
	}
	c.missed.mu.Lock()
	defer c.missed.mu.Unlock()
	route := brokenRoute{m.Name, missed[0]}
	if m.Name == from || !c.missed.mu.routes[route].directly {
		c.missed.mu.routes[route] = heardOf{now, m.Name == from}
	}
}

// countMissed drops expired reports and counts the rest. If A misses B and B is alive, A counts as
// missed too, even before B reports that it misses A.
// REQUIRES: missed.mu held.
func (c *Cluster) countMissed(now time.Time) {
	m := &c.missed
	counts := make(map[string]int)
	for route, heard := range m.mu.routes {
		if now.Sub(heard.at) > missedLifetime || (!heard.directly && c.missedByAll(route.by)) {
			delete(m.mu.routes, route)
			continue
		}
		counts[route.name]++
		_, mutual := m.mu.routes[brokenRoute{route.name, route.by}]
		if !mutual && c.isEstablished(now, route.name) {
			counts[route.by]++
		}
	}
	m.mu.counts = nil
	if len(counts) > 0 {
		m.mu.counts = counts
	}
}

// missedByAll reports whether every living broker misses the named broker. If so, reports relayed
// on that broker's behalf are stale: they were sent before all brokers had noticed its death.
// REQUIRES: missed.mu held.
func (c *Cluster) missedByAll(name string) bool {
	for _, by := range append(c.others(), c.Layout.self) {
		if _, misses := c.missed.mu.routes[brokenRoute{by, name}]; by != name && !misses {
			return false
		}
	}
	return true
}

// Missed maps each broker to the number of living brokers that miss it. It returns nil if no broker
// is missed.
func (c *Cluster) Missed() map[string]int {
	c.missed.mu.Lock()
	defer c.missed.mu.Unlock()
	return c.missed.mu.counts
}

// Lives reports whether the named broker is alive: either this broker reaches it, or other brokers
// relay its reports.
func (c *Cluster) Lives(name string) bool {
	c.missed.mu.Lock()
	defer c.missed.mu.Unlock()
	_, tells := c.missed.mu.routes[brokenRoute{name, c.Layout.self}]
	return tells || c.Trusted(name)
}

// ReachedOnlyByOthers returns the brokers to which this one has no direct connection, except those that
// all living brokers miss.
func (c *Cluster) ReachedOnlyByOthers() (names []string) {
	peers := c.Peers()
	c.missed.mu.Lock()
	defer c.missed.mu.Unlock()
	for _, p := range peers {
		isAway := !p.Up && !p.Wiped && !p.IsForeign
		if (p.Up && p.Detour != "") || (isAway && !c.missedByAll(p.Name)) {
			names = append(names, p.Name)
		}
	}
	return names
}
