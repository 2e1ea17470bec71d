package clustertime

import (
	"slices"
	"time"
)

const (
	// ownMargin is how far this broker's wall clock may differ from the others', and still give the date.
	ownMargin = time.Second
	// wrongMargin is how far a wall clock may differ from the date before its broker is named.
	wrongMargin = 10 * time.Second
)

// middle holds the two middle values of the other brokers' wall clocks, as in peer.wall. The median of all clocks is
// this broker's own if that lies between the two, and otherwise the nearer one.
type middle struct{ low, high int64 }

// Date returns the time that most brokers' wall clocks show. It neither locks nor allocates.
func (c *Clock) Date() time.Time {
	if c == nil {
		return time.Now()
	}
	wall := c.config.Wall()
	return wall.Add(-c.errorOf(wall))
}

// OwnError returns how far this broker's wall clock is ahead of the date. It is 0 for a clock that is about right.
func (c *Clock) OwnError() time.Duration {
	if c == nil {
		return 0
	}
	return c.errorOf(c.config.Wall())
}

func (c *Clock) errorOf(wall time.Time) time.Duration {
	others := c.others.Load()
	if others == nil {
		return 0
	}
	own := wall.UnixNano() - c.uptime()
	ahead := time.Duration(own - min(max(own, others.low), others.high))
	if ahead.Abs() < ownMargin {
		return 0
	}
	return ahead
}

// Lag returns how far the cluster's time is behind the date. It is 0 until a wall clock has stepped.
func (c *Clock) Lag() time.Duration { return c.Date().Sub(c.Now()).Round(precision) }

// Wrong returns how far a broker's wall clock is ahead of the date, or 0 if that clock is about right or unknown.
func (c *Clock) Wrong(name string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wrong(name)
}

// wrong requires mu.
func (c *Clock) wrong(name string) time.Duration {
	ahead := c.OwnError()
	if name != c.config.Self {
		p, isHeard := c.mu.peers[name]
		if !isHeard {
			return 0
		}
		ahead += time.Duration(p.wall - c.wallOrigin())
	}
	if ahead.Abs() <= wrongMargin {
		return 0
	}
	return ahead.Round(time.Second)
}

// compareWallClocks finds the date, and logs the clocks that have become wrong or right. A broker that is down still
// counts with its last reading. REQUIRES: mu held.
func (c *Clock) compareWallClocks() {
	var walls []int64
	for _, name := range c.cluster.Members() {
		if p, isHeard := c.mu.peers[name]; isHeard {
			walls = append(walls, p.wall)
		}
	}
	if len(walls) == 0 || !c.isDecided.Load() {
		c.others.Store(nil)
		return
	}
	if len(walls)%2 == 1 { // With this broker's clock the number is even. The cluster's time breaks the tie.
		walls = append(walls, c.time.origin.Load())
	}
	slices.Sort(walls)
	c.others.Store(&middle{walls[len(walls)/2-1], walls[len(walls)/2]})

	c.logChange(c.config.Self)
	for name := range c.mu.peers {
		c.logChange(name)
	}
}

// logChange requires mu.
func (c *Clock) logChange(name string) {
	ahead := c.wrong(name)
	switch wasWrong := c.mu.wrong[name]; {
	case ahead != 0 && !wasWrong:
		c.config.Logger.Warn("a broker's clock differs from the others': set it by NTP", "broker", name, "ahead by", ahead.String())
	case ahead == 0 && wasWrong:
		c.config.Logger.Info("a broker's clock agrees with the others' again", "broker", name)
	}
	c.mu.wrong[name] = ahead != 0
}
