package replica

import "time"

// clock keeps a group's time, which decides when messages expire. The leader writes this time into
// each entry.
//
// The leader takes the time of the last entry, and adds the time elapsed on its monotonic clock. So
// a message ages by elapsed time, even if the brokers' wall clocks differ. Each mirror sets its
// clock from the leader's entries, to be ready to take over.
//
// A broker that has just started doesn't know how much time has passed since the last entry in its log. It learns the
// group's time from the first "fresh" entry, which is an entry that is still the leader's newest when the mirror
// applies it. If the broker becomes the leader before that, usually because all brokers were stopped, it takes the
// time from its wall clock. But it never sets the group's time back.
type clock struct {
	wall, monotonic func() time.Time
	started         time.Time
	// The field ahead is the clock's offset, in ns: the group's time is c.ahead plus the time elapsed since
	// c.started. It is valid if c.known is true.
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
	// The group's time must never go back. So if the clock is behind the last entry, move it forward to that entry's
	// time. Returning max(last, clock) would not do: the group's time would stand still until the clock caught up,
	// while the mirrors' clocks would run on and pass it.
	c.ahead = max(c.ahead, last-elapsed)
	return c.ahead + elapsed
}

// set updates the clock from the time of a fresh entry. Every entry arrives a little late, and so yields an offset
// that is a little too small. The largest offset comes from the entry with the least delay, so set keeps that one.
func (c *clock) set(now int64) {
	if ahead := now - c.sinceStart(); !c.known || ahead > c.ahead {
		c.ahead, c.known = ahead, true
	}
}

// follow is like set, but first forgets an estimate from an earlier term. A new leader's clock is a little behind the
// former leader's, because it was set from entries that arrived late. Since set keeps the largest offset, a mirror
// would stay on the former leader's time. If that mirror became the leader, the group's time would jump forward, and
// delayed messages would be released early.
func (c *clock) follow(term uint64, now int64) {
	if term != c.term {
		c.term, c.known = term, false
	}
	c.set(now)
}
