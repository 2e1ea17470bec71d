package clustertime

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pulse"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// lookInterval is how often a broker looks for a step of its wall clock. A standalone broker uses aloneInterval,
	// and also looks before each entry.
	lookInterval, aloneInterval = 200 * time.Millisecond, time.Second
	// storeInterval bounds the time that the cluster forgets if it crashes, and its wall clocks go back meanwhile.
	storeInterval = 10 * time.Minute
	// retryInterval is the pause after a record could not be written.
	retryInterval = 5 * time.Second
)

// Record relates a broker's clocks at one moment. Its JSON is a stored format, with times in Unix nanoseconds.
type Record struct {
	Era  uint64 `json:"era"`
	Time int64  `json:"time"`
	Wall int64  `json:"wall"`
	// Leads says how far each group's time is ahead of the cluster's.
	Leads map[entry.GroupID]time.Duration `json:"leads"`
	// Undated lists the groups with entries whose lead nobody has recorded, as in the data of release 0.7.0. The gap
	// between such a group's last entry and the date may be an old error of the wall clock, so it is no downtime.
	Undated []entry.GroupID `json:"undated,omitempty"`
}

// skew returns how far the wall clock is ahead of the cluster's time.
func (r Record) skew() int64 { return r.Wall - r.Time }

// DateOf converts a group's time, in Unix nanoseconds, for a stopped broker.
func (r Record) DateOf(g entry.GroupID, at int64) time.Time {
	return time.Unix(0, at+r.skew()).Add(-r.Leads[g])
}

// Run keeps the record current, until the context ends.
func (c *Clock) Run(ctx context.Context) {
	select {
	case <-c.decided:
	case <-ctx.Done():
		return
	}
	defer c.store(func() bool { return true })
	tick := pulse.New(lookInterval)
	defer tick.Stop()
	for {
		if c.hasStepped() {
			c.cluster.Announce()
			c.mu.Lock()
			c.compareWallClocks()
			c.mu.Unlock()
		}
		c.store(c.isOutdated)
		if len(c.cluster.Members()) > 1 {
			tick.Next(lookInterval)
		} else {
			tick.Next(aloneInterval)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// RecordStep writes the record if the wall clock has just stepped, and otherwise only reads the clocks. A standalone
// broker calls it before each entry, because no other broker would outvote its outdated record after a crash.
func (c *Clock) RecordStep() {
	if c.isDecided.Load() && c.hasStepped() {
		c.store(c.hasStepped)
	}
}

// hasStepped reports whether the wall clock or the cluster's time has jumped since the last record.
func (c *Clock) hasStepped() bool {
	skew := c.wallOrigin() - c.time.origin.Load()
	return time.Duration(skew-c.storedSkew.Load()).Abs() > precision
}

// isOutdated requires c.storing.
func (c *Clock) isOutdated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, g := range c.mu.groups {
		if id < entry.Volatile && (g.presentLead()-c.stored.Leads[id]).Abs() > precision {
			return true
		}
	}
	if len(c.undated()) != len(c.stored.Undated) {
		return true
	}
	return c.hasStepped() || c.time.term != c.stored.Era || c.uptime() >= c.storeBy
}

// store writes the record if the callback still asks for that, once no other write is under way.
func (c *Clock) store(isNeeded func() bool) {
	c.storing.Lock()
	defer c.storing.Unlock()
	if !isNeeded() {
		return
	}
	c.stored = c.record()
	next := storeInterval
	if err := c.cluster.Store(c.stored); err != nil {
		c.config.Logger.Warn("can't store the time, so the next start may misjudge the downtime", "err", err)
		next = retryInterval
	}
	c.storeBy = c.uptime() + int64(next)
	c.storedSkew.Store(c.stored.skew())
}

func (c *Clock) record() Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The wall clock is read last. A delay in between then shortens the next downtime, and doesn't lengthen it.
	r := Record{Era: c.time.term, Time: c.Now().UnixNano(), Wall: c.config.Wall().UnixNano(), Leads: map[entry.GroupID]time.Duration{}}
	r.Undated = c.undated() // A group that learns its time meanwhile is only listed in vain.
	for id, g := range c.mu.groups {
		if id < entry.Volatile {
			r.Leads[id] = g.presentLead()
		}
	}
	return r
}
