package clustertime

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Group is one replica's view of its group's time. Only the group's loop may call Now and Follow.
//
// The time runs on the monotonic clock, so it never jumps under one leader. Each mirror follows the leader's entries, to
// be ready to take over. A group loses a little time at each election, so it isn't exactly at the cluster's time.
type Group struct {
	clock *Clock
	time  timeline
	lead  time.Duration // over the cluster's time, in the record of the former process
	// isUndated is set if that record has no lead for the group: see Record.Undated.
	isUndated bool
	// keepsTime is set once Clock.CountGaps can't change the time any more: it has done so, or a leader has told the time.
	keepsTime bool
}

// Group returns the time of a group.
func (c *Clock) Group(id entry.GroupID) *Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.groups[id] == nil {
		c.mu.groups[id] = &Group{clock: c}
	}
	return c.mu.groups[id]
}

// Undated returns the groups of Record.Undated that have not got a time yet. Each will go on from its last entry, unless
// it follows a leader's new entry first.
func (c *Clock) Undated() []entry.GroupID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.undated()
}

// undated requires mu.
func (c *Clock) undated() (ids []entry.GroupID) {
	for id, g := range c.mu.groups {
		if g.isUndated && !g.time.isKnown.Load() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// CountGaps makes the groups of Record.Undated go on from the date, unless they have followed a leader. It returns all
// groups that may be affected.
//
// Release 0.7.0 does the same at each start. So it would add the gap after a rollback, and then also for the messages
// that were published since.
func (c *Clock) CountGaps() []entry.GroupID {
	c.countsGaps.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.found.Undated
}

// Runs reports whether the group's time advances. After a start, it stands until this broker has learnt the time.
func (g *Group) Runs() bool { return g.time.isKnown.Load() || g.clock.isDecided.Load() }

// Now returns the group's time in Unix nanoseconds. The argument is the time of the last entry.
func (g *Group) Now(last int64) int64 {
	if !g.Runs() {
		return last
	}
	if g.isUndated && !g.keepsTime && g.clock.countsGaps.Load() {
		g.keepsTime = true
		g.time.follow(0, g.clock.Date().UnixNano()-g.clock.uptime())
	}
	switch {
	case g.time.isKnown.Load():
	case !g.isUndated:
		g.time.follow(0, g.clock.time.origin.Load()+int64(g.lead))
	case last == 0: // The replica has not applied its entries yet, or none of them has a time.
		return g.clock.Now().UnixNano()
	default:
		g.time.follow(0, last-g.clock.uptime())
	}
	// The time must never go back. Returning the later of the two would not do: the group's time would stand until
	// this clock had caught up, while the mirrors' clocks would run on and pass it.
	uptime := g.clock.uptime()
	g.time.follow(g.time.term, last-uptime)
	return g.time.origin.Load() + uptime
}

// Follow takes the time of a leader's newest entry. An older entry would set the time too far back.
func (g *Group) Follow(term uint64, now int64) {
	g.keepsTime = true
	g.time.follow(term, now-g.clock.uptime())
}

// Date is Clock.Date.
func (g *Group) Date() time.Time { return g.clock.Date() }

// Lag returns how far the group's time is behind the date, in whole seconds.
func (g *Group) Lag() time.Duration { return (g.clock.Lag() - g.presentLead()).Round(time.Second) }

// presentLead returns how far the group's time is ahead of the cluster's.
func (g *Group) presentLead() time.Duration {
	if !g.time.isKnown.Load() {
		return g.lead
	}
	return time.Duration(g.time.origin.Load() - g.clock.time.origin.Load())
}
