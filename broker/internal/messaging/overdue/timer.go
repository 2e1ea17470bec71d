// Package overdue finds the deliveries that a client has held for longer than their consumer timeout.
// It owns the schedule of the checks and the rule for a delivery's age. It starts no goroutine and has no
// clock of its own, so the simulation runs the same code as a client's connection.
package overdue

import (
	"cmp"
	"sync"
	"time"
)

// The time between two checks is the shortest timeout divided by checksPerTimeout, within the two
// bounds. A timeout takes effect at most two checks late, and never early: a delivery's age begins only
// at the first check that sees it (see Stamp), and it takes another check to notice the timeout.
const (
	checksPerTimeout            = 20
	shortestCheck, longestCheck = 50 * time.Millisecond, 30 * time.Second
)

// Connection is the client connection that a Timer watches. An S identifies a source of deliveries: a
// consumer, or a channel's gets from one queue.
type Connection[S comparable] interface {
	// Now and AfterFunc are the connection's clock, as in package time. AfterFunc must not call f itself.
	Now() time.Time
	AfterFunc(d time.Duration, f func()) (stop func() bool)
	// Running reports whether the connection is open. No check is scheduled while it is not.
	Running() bool
	// Ages returns the age of the oldest unacked delivery from each source: see Stamp. A source that
	// has no such delivery, but may get one, must be listed with the age 0, so that the checks go on.
	Ages() map[S]time.Duration
	// Timeout returns a source's current timeout, or 0 if there is none.
	Timeout(S) time.Duration
	// OnOverdue is called when Timer.Take has something to return. It must not block.
	OnOverdue()
}

// Timer checks one connection's deliveries for as long as a timeout applies to any of them. Its methods
// are safe from any goroutine.
type Timer[S comparable] struct {
	connection Connection[S]
	mu         struct {
		sync.Mutex
		stop    func() bool         // nil unless a check is scheduled
		next    time.Time           // when that check runs
		overdue map[S]time.Duration // the timeouts that have passed
	}
}

// Init must be called before the other methods. It is not a constructor, so that a connection without
// timeouts allocates nothing for them.
func (t *Timer[S]) Init(c Connection[S]) { t.connection = c }

// Watch starts the checks for a source with the given timeout, unless the timeout is 0.
func (t *Timer[S]) Watch(timeout time.Duration) {
	if timeout > 0 {
		t.checkIn(checkInterval(timeout))
	}
}

// CheckSoon starts the checks after a change that may have given any source a new timeout.
func (t *Timer[S]) CheckSoon() { t.checkIn(shortestCheck) }

// Take returns the sources that have timed out, with their timeouts. The client may have settled the
// deliveries since the check, so the caller must compare the age again.
func (t *Timer[S]) Take() map[S]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.mu.overdue
	t.mu.overdue = nil
	return found
}

// Stop cancels the next check. REQUIRES: the connection has ended.
func (t *Timer[S]) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.stop != nil {
		t.mu.stop()
	}
}

func checkInterval(timeout time.Duration) time.Duration {
	return min(max(timeout/checksPerTimeout, shortestCheck), longestCheck)
}

// checkIn schedules a check, unless an earlier one is scheduled.
func (t *Timer[S]) checkIn(d time.Duration) {
	c := t.connection
	at := c.Now().Add(d)
	t.mu.Lock()
	defer t.mu.Unlock()
	// A scheduled check stays if it comes no later than the new one, or if it has already begun and can't be stopped.
	// Otherwise the call of t.mu.stop cancels it.
	if !c.Running() || (t.mu.stop != nil && (!at.Before(t.mu.next) || !t.mu.stop())) {
		return
	}
	t.mu.stop, t.mu.next = c.AfterFunc(d, t.check), at
}

// check finds the sources that have timed out. It schedules the next check if a timeout still applies.
// It takes O(consumers + unacked deliveries) time.
func (t *Timer[S]) check() {
	c := t.connection
	begun := c.Now()
	t.mu.Lock()
	t.mu.stop = nil
	t.mu.Unlock()
	found, shortest := make(map[S]time.Duration), time.Duration(0)
	for from, age := range c.Ages() {
		timeout := c.Timeout(from)
		if timeout == 0 {
			continue
		}
		shortest = min(cmp.Or(shortest, timeout), timeout)
		if age >= timeout {
			found[from] = timeout
		}
	}
	if len(found) > 0 {
		t.mu.Lock()
		t.mu.overdue = found
		t.mu.Unlock()
		c.OnOverdue()
	}
	if shortest > 0 {
		t.checkIn(max(checkInterval(shortest), 10*c.Now().Sub(begun))) // Checks take at most a tenth of the time.
	}
}

// Stamp records when a check first saw a delivery. The age counts from then, so that delivering reads no
// clock. The zero value belongs to a delivery that no check has seen.
type Stamp time.Duration

// Age returns the delivery's age. The argument is the time since an origin in the past, which must be the
// same in all calls.
func (s *Stamp) Age(now time.Duration) time.Duration {
	if *s == 0 {
		*s = Stamp(now)
	}
	return now - time.Duration(*s)
}
