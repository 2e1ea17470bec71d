package broker

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Each broker's wall clock is either right or off by an hour. A wrong clock may affect a group only
// if a new leader can't learn the group's time from another broker. It also dates the chunks of streams.

// simClock tracks how far the time in a group's entries differs from the true time.
type simClock struct {
	ahead int64
	known bool
	// This field counts how often leaders read their wall clocks, minus how often the group's time
	// jumped. Each reading can explain one jump.
	asked int
}

const (
	// simLate is the longest commit delay without faults.
	simLate = time.Second
	// simLeap exceeds the largest difference between two wall clocks.
	simLeap = 3 * time.Hour
	// simSlow bounds how far a group's time may fall behind the true time in one run.
	simSlow = 10 * time.Minute
)

// wallClock returns this broker's wall clock for a group.
func (p *simProcess) wallClock(g entry.GroupID) func() time.Time {
	s := p.s
	place := slices.Index(s.brokers, p.of)
	wrong := time.Duration((int(s.seed%3)+place)%3-1) * time.Hour
	asked := false
	return func() time.Time {
		if asked && s.plan.streams { // The leader dates each chunk. Those readings explain no jump.
			return time.Now().Add(wrong)
		}
		if asked {
			s.fatalf("%s read its wall clock for group %d twice, want at most once", p.of.name, g)
		}
		asked = true
		if model := s.model.groups[g]; model != nil {
			model.clock.asked++
		}
		s.tell("%s reads its wall clock for group %d", p.of.name, g)
		return time.Now().Add(wrong)
	}
}

// The method "passes" checks that a group's time advances with the true time.
func (g *simModelGroup) passes(now int64) {
	c, ahead := &g.clock, now-int64(g.s.now)
	switch {
	case !c.known:
		c.ahead, c.known = ahead, true
	case ahead < c.ahead-int64(simSlow):
		g.s.fatalf("group %d: the group's time fell behind by %v, want at most simSlow", g.id, time.Duration(c.ahead-ahead))
	case ahead > c.ahead+int64(simLate):
		if c.asked == 0 || ahead > c.ahead+int64(simLeap) {
			g.s.fatalf("group %d: the group's time jumped ahead by %v, which no wall clock explains", g.id, time.Duration(ahead-c.ahead))
		}
		c.ahead = ahead
		c.asked-- // Use up only one reading: other brokers that read their clocks may lead later and cause more jumps.
	default:
		c.ahead = max(c.ahead, ahead)
	}
}
