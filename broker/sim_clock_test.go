package broker

import "time"

// All wall clocks are right here. Package simulation plays wrong ones.

// simClock holds how far the time in a group's entries has been ahead of the simulation's, at most.
type simClock struct {
	ahead int64
	known bool
}

// simSlow bounds how far a group's time may fall behind the true time in one run.
const simSlow = 10 * time.Minute

// The method "passes" checks that a group's time advances with the true time.
func (g *simModelGroup) passes(now int64) {
	c, ahead := &g.clock, now-int64(g.s.now)
	switch {
	case now > time.Now().UnixNano():
		g.s.fatalf("group %d: the group's time is %v ahead of the true time", g.id, time.Until(time.Unix(0, now)))
	case !c.known:
		c.ahead, c.known = ahead, true
	case ahead < c.ahead-int64(simSlow):
		g.s.fatalf("group %d: the group's time fell behind by %v, want at most simSlow", g.id, time.Duration(c.ahead-ahead))
	default:
		c.ahead = max(c.ahead, ahead)
	}
}
