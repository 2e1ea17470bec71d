package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/entry"
)

// Brokers tell one another whom they can't reach. So a leader whose link to another broker is
// cut learns that this one lives, and hands over to a broker that reaches both.
//
// "A misses B" is an elect.LeaderMissing about B's in-memory group, which B alone can lead. A
// sends it to all that it reaches. Who reaches B too tells each of the two that the other lives
// and misses it, since a link that is cut one way is of no use either.

const (
	// missAfter is how long a broker must be silent to be missed. Leaders then move before it
	// counts as down (backbone.Config.Silence), and before what its clients hold is given to
	// others.
	missAfter = 500 * time.Millisecond
	// meetTime is how long a broker that has come may take to meet all others, since each tries
	// again about once a second. Until then nothing follows from who reaches it and who doesn't.
	meetTime = 2 * time.Second
	// missedLifetime is how long what a broker told counts. It tells it with each beat.
	missedLifetime = 10 * elect.BeatInterval
	// stoodStill is the time between two ticks after which the silence of others proves
	// nothing.
	stoodStill = 5 * elect.BeatInterval
	// busyFor is how long after a standstill this broker misses only brokers that are down. On a busy
	// machine a short silence is usual, and a change of leaders would only add a pause.
	busyFor = 10 * time.Second
)

// cutLink says that one broker misses another.
type cutLink struct{ by, name string }

// missed is what the brokers have told of links that are cut.
type missed struct {
	// ticked is when Tick was called last, awake since when this process has run without a
	// pause.
	ticked, awake time.Time
	busyUntil     time.Time // see busyFor

	mu struct {
		sync.Mutex
		links map[cutLink]heardOf
		// counts is by how many brokers each is missed; nil if all reach all. It is never
		// changed, only replaced.
		counts map[string]int
	}
}

// heardOf is when a broker was last told of a cut link, and whether by the one that misses the
// other.
type heardOf struct {
	at       time.Time
	directly bool
}

// tellMissed notes whom this broker misses, and tells the others.
func (c *Cluster) tellMissed(now time.Time) {
	m := &c.missed
	if m.ticked.IsZero() {
		m.awake = now.Add(meetTime - missAfter)
	} else if now.Sub(m.ticked) > stoodStill {
		m.awake, m.busyUntil = now, now.Add(busyFor)
	}
	m.ticked = now
	m.mu.Lock()
	for _, name := range c.Layout.Names() {
		if name != c.Layout.self && c.misses(now, name) {
			m.mu.links[cutLink{c.Layout.self, name}] = heardOf{now, true}
		} else {
			delete(m.mu.links, cutLink{c.Layout.self, name})
		}
	}
	c.countMissed(now)
	datagrams := make(map[string][]byte)
	if len(m.mu.links) > 0 {
		for _, to := range c.others() {
			datagrams[to] = c.missedFor(now, to)
		}
	}
	m.mu.Unlock()
	for _, to := range c.others() {
		if len(datagrams[to]) > 0 {
			_ = c.backbone.Send(backbone.Beats, to, datagrams[to]) // It is repeated.
		}
	}
}

// misses reports whether this broker can't reach another.
func (c *Cluster) misses(now time.Time, name string) bool {
	switch c.peers.get(name).state {
	case peerWiped:
		return false // It is reached, and takes no part.
	case peerAway:
		return now.Sub(c.missed.awake) > missAfter
	}
	if now.Before(c.missed.busyUntil) {
		return false
	}
	heard := c.backbone.Heard(name)
	return now.Sub(heard) > missAfter && now.Sub(c.missed.awake) > missAfter
}

// hasSettled reports whether a broker lives, and has for so long that all others have met it that
// can.
func (c *Cluster) hasSettled(now time.Time, name string) bool {
	if name == c.Layout.self {
		return now.Sub(c.missed.awake) > missAfter
	}
	peer := c.peers.get(name) // After a standstill here one that is away is not missed yet.
	return peer.state != peerAway && !c.misses(now, name) && now.Sub(peer.since) > meetTime
}

// missedFor is what a broker is to be told: whom this one misses, whom those miss that miss it,
// and who lives of those that it misses. REQUIRES: missed.mu held.
func (c *Cluster) missedFor(now time.Time, to string) (datagram []byte) {
	tell := func(link cutLink) {
		datagram = elect.AppendMessage(datagram, elect.Message{Kind: elect.LeaderMissing, Group: c.Layout.VolatileGroup(link.name), Name: link.by})
	}
	links := c.missed.mu.links
	for link, heard := range links {
		_, missesIt := links[cutLink{link.by, to}]
		switch {
		case link.by == c.Layout.self, heard.directly && missesIt:
			tell(link)
		case link.by == to && heard.directly && link.name != c.Layout.self && c.hasSettled(now, link.name):
			tell(cutLink{link.name, to})
		}
	}
	return datagram
}

// receiveMissed takes what another broker tells of a cut link.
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
	link := cutLink{m.Name, missed[0]}
	if m.Name == from || !c.missed.mu.links[link].directly {
		c.missed.mu.links[link] = heardOf{now, m.Name == from}
	}
}

// countMissed forgets what was not repeated, and counts the rest. Where a broker that lives is
// missed, the link is cut for the one that misses it too, whether it has been missed yet or not.
// REQUIRES: missed.mu held.
func (c *Cluster) countMissed(now time.Time) {
	m := &c.missed
	counts := make(map[string]int)
	for link, heard := range m.mu.links {
		if now.Sub(heard.at) > missedLifetime || !heard.directly && c.missedByAll(link.by) {
			delete(m.mu.links, link)
			continue
		}
		counts[link.name]++
		_, mutual := m.mu.links[cutLink{link.name, link.by}]
		if !mutual && c.hasSettled(now, link.name) {
			counts[link.by]++
		}
	}
	m.mu.counts = nil
	if len(counts) > 0 {
		m.mu.counts = counts
	}
}

// missedByAll reports whether no living broker reaches one: what was told on its behalf is of before it died,
// when not all had noticed. REQUIRES: missed.mu held.
func (c *Cluster) missedByAll(name string) bool {
	for _, by := range append(c.others(), c.Layout.self) {
		if _, misses := c.missed.mu.links[cutLink{by, name}]; by != name && !misses {
			return false
		}
	}
	return true
}

// Missed is by how many living brokers each is missed, nil if all reach all.
func (c *Cluster) Missed() map[string]int {
	c.missed.mu.Lock()
	defer c.missed.mu.Unlock()
	return c.missed.mu.counts
}

// Lives reports whether another broker lives, though this one may not reach it: others pass on
// what it tells.
func (c *Cluster) Lives(name string) bool {
	c.missed.mu.Lock()
	defer c.missed.mu.Unlock()
	_, tells := c.missed.mu.links[cutLink{name, c.Layout.self}]
	return tells || c.Trusted(name)
}
