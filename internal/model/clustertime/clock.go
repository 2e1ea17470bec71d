package clustertime

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// precision is the largest difference between two clocks that counts as none.
	precision = 100 * time.Millisecond
	// leadMargin exceeds the time that a group can have lost in elections without a new record.
	leadMargin = 2 * precision
	// patience is how long a majority waits for the other brokers, one of which may have run all the time.
	patience = time.Second
)

// Config holds a Clock's sources.
type Config struct {
	Self string
	// Wall and Monotonic default to time.Now.
	Wall, Monotonic func() time.Time
	Logger          *slog.Logger
}

// Cluster connects a Clock with the other brokers and the disk.
type Cluster struct {
	// Members returns the brokers of the active site.
	Members func() []string
	// Announce sends Clock.Reading to all other brokers. It must not block.
	Announce func()
	// Store durably replaces the record.
	Store func(Record) error
}

// Clock is one broker's view of the cluster's time and of the date. It is safe for concurrent use.
// For a nil Clock, the methods Now, Date, Lag and OwnError go by this machine's wall clock.
type Clock struct {
	config  Config
	cluster Cluster
	began   time.Time

	time      timeline // before the decision, the least time that it can be; mu guards its changes
	isDecided atomic.Bool
	decided   chan struct{}
	others    atomic.Pointer[middle] // nil until another broker has reported

	countsGaps atomic.Bool // see CountGaps

	mu struct {
		sync.Mutex
		found  Record // the record of the former process; zero if there is none
		peers  map[string]peer
		groups map[entry.GroupID]*Group
		wrong  map[string]bool // the brokers that the log has named
	}

	storing    longlock.Mutex // guards the next two fields
	stored     Record
	storeBy    int64        // the uptime at which the record is written even without a change
	storedSkew atomic.Int64 // stored.skew()
}

// peer holds another broker's clocks. Like timeline.origin, they are the times at which this process began.
type peer struct {
	wall, guess int64
	skew        time.Duration // how far its wall clock is ahead of its Reading.Time; 0 unless it runs
}

// Reading is what a broker tells the others. Its times are in Unix nanoseconds. Release 0.7.0 sends only Wall.
type Reading struct {
	Wall int64
	Era  uint64
	// Time is the cluster's time, at least. It is 0 if the broker has just started without a record.
	Time int64
	// Guess is 0, unless the broker has just started, and has yet to learn the cluster's time.
	Guess int64
}

// New returns a clock whose time begins at the date.
func New(config Config) *Clock {
	if config.Wall == nil {
		config.Wall = time.Now
	}
	if config.Monotonic == nil {
		config.Monotonic = time.Now
	}
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	c := &Clock{config: config, began: config.Monotonic(), decided: make(chan struct{})}
	c.cluster = Cluster{Members: func() []string { return nil }, Announce: func() {}, Store: func(Record) error { return nil }}
	c.mu.peers, c.mu.groups, c.mu.wrong = map[string]peer{}, map[entry.GroupID]*Group{}, map[string]bool{}
	c.time.follow(0, c.wallOrigin())
	c.isDecided.Store(true)
	return c
}

// Resume goes on from a record, which may be zero. The time is then undecided until the other brokers have reported,
// or Decide is called. REQUIRES: no group has been opened, and no broker has been heard.
func (c *Clock) Resume(found Record, cluster Cluster) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cluster, c.mu.found = cluster, found
	c.isDecided.Store(false)
	c.time.isKnown.Store(false)
	if found.Time != 0 {
		c.time.follow(found.Era, found.Time-c.uptime())
	}
	for id, lead := range found.Leads {
		if len(cluster.Members()) > 1 {
			lead -= leadMargin
		}
		c.mu.groups[id] = &Group{clock: c, lead: lead}
	}
	for _, id := range found.Undated {
		c.mu.groups[id] = &Group{clock: c, isUndated: true}
	}
	c.voteIfComplete()
}

func (c *Clock) uptime() int64 { return int64(c.config.Monotonic().Sub(c.began)) }

// wallOrigin returns the time at which this process began, by the wall clock as it is set now.
func (c *Clock) wallOrigin() int64 {
	uptime := c.uptime()
	return c.config.Wall().UnixNano() - uptime
}

// Now returns the cluster's time. It is valid once Decide has returned.
func (c *Clock) Now() time.Time {
	if c == nil {
		return time.Now()
	}
	return time.Unix(0, c.time.origin.Load()+c.uptime())
}

// guess returns the origin of the cluster's time, as far as this broker can tell by itself. REQUIRES: mu held.
func (c *Clock) guess() int64 {
	guess := c.wallOrigin() - c.mu.found.skew()
	if c.time.isKnown.Load() {
		return max(guess, c.time.origin.Load())
	}
	return guess
}

// Reading returns this broker's clocks.
func (c *Clock) Reading() Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	uptime := c.uptime()
	r := Reading{Wall: c.config.Wall().UnixNano(), Era: c.time.term}
	if c.time.isKnown.Load() {
		r.Time = c.time.origin.Load() + uptime
	}
	if !c.isDecided.Load() {
		r.Guess = c.guess() + uptime
	}
	return r
}

// Hear takes another broker's reading.
func (c *Clock) Hear(from string, r Reading) {
	// A suspended machine resumes with a step of its wall clock, and with a time that is behind. Its deadlines would be
	// too early until the next regular announcement.
	if c.hear(from, r) {
		c.cluster.Announce()
	}
}

// hear reports whether the other broker's wall clock has stepped forward.
func (c *Clock) hear(from string, r Reading) (hasStepped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	uptime, isDecided := c.uptime(), c.isDecided.Load()
	runs := r.Time != 0 && r.Guess == 0
	// The record of a later era may be very old, so it doesn't replace the time of a running broker.
	if r.Time != 0 && (r.Era == c.time.term || (r.Era > c.time.term && (runs || !isDecided))) {
		c.time.follow(r.Era, r.Time-uptime)
	}
	p := peer{wall: r.Wall - uptime, guess: cmp.Or(r.Guess, r.Time, r.Wall) - uptime}
	isCurrent := runs && r.Era == c.time.term
	if isCurrent { // Both have the same time, so the reading's delay is known.
		p.wall += c.time.origin.Load() + uptime - r.Time
	}
	if runs {
		p.skew = time.Duration(r.Wall - r.Time)
	}
	before, wasHeard := c.mu.peers[from]
	c.mu.peers[from] = p
	switch {
	case isDecided:
	case isCurrent:
		c.decide(r.Era, c.time.origin.Load())
	default:
		c.voteIfComplete()
	}
	c.compareWallClocks()
	return runs && wasHeard && p.skew-before.skew > precision
}

// Decide returns when the cluster's time is known, or the context has ended.
// REQUIRES: this broker has reached a majority.
func (c *Clock) Decide(ctx context.Context) error {
	select {
	case <-c.decided:
	case <-time.After(patience):
	case <-ctx.Done():
		return ctx.Err()
	}
	c.mu.Lock()
	if !c.isDecided.Load() {
		c.vote(c.guesses())
	}
	c.mu.Unlock()
	c.cluster.Announce() // The groups' leaders must know the time before they get this broker's publishes.
	return nil
}

// guesses returns the members' guesses that this broker has, and the number of members. REQUIRES: mu held.
func (c *Clock) guesses() (guesses []int64, members int) {
	names := c.cluster.Members()
	for _, name := range names {
		if p, isHeard := c.mu.peers[name]; isHeard {
			guesses = append(guesses, p.guess)
		} else if name == c.config.Self {
			guesses = append(guesses, c.guess())
		}
	}
	return guesses, len(names)
}

// voteIfComplete requires mu.
func (c *Clock) voteIfComplete() {
	if guesses, members := c.guesses(); len(guesses) == members {
		c.vote(guesses, members)
	}
}

// vote takes the latest time that a majority has reached. With fewer guesses, it takes the earliest. REQUIRES: mu held.
func (c *Clock) vote(guesses []int64, members int) {
	if len(guesses) == 0 { // A standby is no member.
		guesses = append(guesses, c.guess())
	}
	slices.Sort(guesses)
	origin := guesses[max(len(guesses)-(members/2+1), 0)]
	if c.time.isKnown.Load() {
		origin = max(origin, c.time.origin.Load())
	}
	c.decide(c.time.term+1, origin)
}

// decide requires mu.
func (c *Clock) decide(era uint64, origin int64) {
	// The others' readings have arrived a little late. So this broker's own guess is better if it agrees with them.
	if own := c.guess(); own > origin && own-origin <= int64(precision) {
		origin = own
	}
	c.time.follow(era, origin)
	c.isDecided.Store(true)
	close(c.decided)
}
