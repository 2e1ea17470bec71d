package replica

import "time"

// clock keeps a group's time, which decides when messages expire. The leader writes this time into
// each entry.
//
// The leader takes the time of the last entry, and adds the time elapsed on its monotonic clock. So
// a message ages by elapsed time, even if the brokers' wall clocks differ. Each mirror sets its
// clock from the leader's entries, to be ready to take over.
//
// A broker that has just started doesn't know the age of the last entry until it applies a new
// entry. While it doesn't know that age, it can become the leader only if no other broker leads,
// usually because all brokers were stopped. Such a leader takes the time from its wall clock, but
// never sets the group's time back.
type clock struct {
	wall, monotonic func() time.Time
	started         time.Time
	// ahead is the group's time minus the time elapsed since c.started, in ns. It is valid if c.known
	// is true.
	ahead int64
	known bool
	term  uint64 // the term of the leader whose entries have set the clock
}

func newClock(wall, monotonic func() time.Time) clock {
	return clock{wall: wall, monotonic: monotonic, started: monotonic()}
}

func (c *clock) sinceStart() int64 { return int64(c.monotonic().Sub(c.started)) }

// now returns the group's time, or a mirror's estimate of it, in Unix nanoseconds. The argument is the time of the
// last entry.
func (c *clock) now(last int64) int64 {
	if !c.known {
		c.set(max(last, c.wall().UnixNano()))
	}
	elapsed := c.sinceStart()
	// If the clock is behind the last entry, move it forward to that entry's time. If the group's time stood still
	// until the clock caught up, the mirrors' clocks would run on and get ahead of it.
	c.ahead = max(c.ahead, last-elapsed)
	return c.ahead + elapsed
}

// set updates the clock from the time of a fresh entry. Every entry arrives a little late, so the
// one with the least delay gives the best estimate.
func (c *clock) set(now int64) {
	if ahead := now - c.sinceStart(); !c.known || ahead > c.ahead {
		c.ahead, c.known = ahead, true
	}
}

// follow is like set, but first forgets an estimate from an earlier term. A new leader's clock is a little behind
// the former leader's, because it was set from entries that arrived late. A mirror that kept the former leader's
// time would be ahead. If it became the leader, the group's time would jump, and delayed messages would be released
// early.
func (c *clock) follow(term uint64, now int64) {
	if term != c.term {
		c.term, c.known = term, false
	}
	c.set(now)
}
