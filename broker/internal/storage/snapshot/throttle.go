package snapshot

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

const (
	// commitShare is the lowest catch-up rate, as a multiple of the clients' commit rate. It must be above
	// 1, or a mirror would never catch up.
	commitShare = 1.5
	// minRate is the lowest rate in a run, in bytes per second. Confirms can be slow for other reasons, and
	// a missing replica is worse than a slow confirm. restRate is the lowest rate in a rest.
	minRate  = 32 << 20
	restRate = 1 << 20
	// rateWindow is the time over which the rate of commits is measured. The limit changes once in that time.
	rateWindow = 100 * time.Millisecond
	// These factors change the limit. It rises slowly for runTime after a complaint, and otherwise fast.
	fastRise = 1.5
	slowRise = 1.1
	fall     = 0.8
	// maxBurst is the longest time for which unused tokens accumulate. It is longer than a tick,
	// because raft asks for tokens at each tick.
	maxBurst = 2 * raftgroup.TickInterval
	// idleTime is the time without commits after which a run has no limit, unless a leader complains. After
	// that long, either no client is active, or commits are waiting for the throttled mirror itself. Most
	// disk stalls are shorter than idleTime, so they don't lift the throttle.
	idleTime = 500 * time.Millisecond
	// throttlePoll is the interval at which Await polls.
	throttlePoll = 2 * time.Millisecond
)

// Leaders reaches the other brokers, which may lead groups. Its methods don't block, and may lose messages.
type Leaders interface {
	// AnnounceCatchUp calls Throttle.Announced on all other brokers.
	AnnounceCatchUp(left time.Duration)
	// Complain calls Throttle.SlowDown on another broker.
	Complain(to string, hold time.Duration)
}

// Throttle is a token bucket for all catch-up traffic that this broker sends. The package's documentation
// explains its rate. Safe for concurrent use.
type Throttle struct {
	now      func() time.Time
	leaders  Leaders
	schedule schedule
	mu       struct {
		sync.Mutex
		windowStart time.Time
		windowBytes float64 // bytes committed since windowStart
		commitRate  float64 // in bytes per second
		lastCommit  time.Time

		limit     float64 // the rate that the confirms tolerate, in bytes per second
		raised    time.Time
		lowered   time.Time
		heldUntil time.Time // the limit doesn't rise before this time

		tokens   float64   // bytes that may be sent; negative after a large message
		refilled time.Time // when tokens were last added
	}
}

func NewThrottle(now func() time.Time, leaders Leaders) *Throttle {
	return &Throttle{now: now, leaders: leaders}
}

// committed counts an entry that was committed in a group that this broker leads.
func (p *Throttle) committed(size int) {
	now := p.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.measure(now)
	p.mu.windowBytes += float64(size)
	p.mu.lastCommit = now
}

// measure updates commitRate if the window has ended. REQUIRES: mu held.
func (p *Throttle) measure(now time.Time) {
	took := now.Sub(p.mu.windowStart)
	if took < rateWindow {
		return
	}
	rate := p.mu.windowBytes / took.Seconds()
	if took > idleTime {
		p.mu.commitRate = rate
	}
	// Use a moving average, so that a short disk stall does not look like low traffic.
	p.mu.commitRate += (rate - p.mu.commitRate) / 4
	p.mu.windowStart, p.mu.windowBytes = now, 0
}

// Announced notes that another broker sends catch-up traffic, in a run that ends after the given time.
func (p *Throttle) Announced(from string, left time.Duration) { p.schedule.join(p.now(), from, left) }

// complain slows down all brokers that send in this run.
func (p *Throttle) complain(hold time.Duration) {
	p.SlowDown(hold)
	for _, name := range p.schedule.senders() {
		p.leaders.Complain(name, hold)
	}
}

// SlowDown handles a leader's complaint. It lowers the limit, and keeps it from rising for the given time.
func (p *Throttle) SlowDown(hold time.Duration) {
	now := p.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if until := now.Add(min(hold, runTime)); until.After(p.mu.heldUntil) {
		p.mu.heldUntil = until
	}
	if now.Sub(p.mu.lowered) >= rateWindow { // Many leaders may complain about the same harm.
		p.mu.limit *= fall
		p.mu.lowered = now
	}
}

// Await waits until a message may be sent. The caller then calls Sent. It fails only when ctx ends.
func (p *Throttle) Await(ctx context.Context) error {
	for !p.allows() {
		select {
		case <-time.After(throttlePoll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Sent counts the bytes of a message.
func (p *Throttle) Sent(size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.tokens -= float64(size)
}

// allows reports whether a message may be sent now.
func (p *Throttle) allows() bool {
	now := p.now()
	left, mustAnnounce := p.schedule.use(now)
	if mustAnnounce {
		p.leaders.AnnounceCatchUp(left)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.measure(now)
	passed := now.Sub(p.mu.refilled)
	p.mu.refilled = now
	if passed > runTime { // This is a new catch-up, perhaps beside other clients.
		p.mu.limit = 0
	}
	needed := commitShare * p.mu.commitRate
	if left <= 0 {
		return p.refill(max(restRate, needed), passed)
	}
	if now.Sub(p.mu.lastCommit) > idleTime && !p.hasComplaint(now) {
		p.mu.tokens = 0
		return true
	}
	p.mu.limit = max(p.mu.limit, minRate, needed)
	if p.refill(p.mu.limit, passed) {
		return true
	}
	p.raise(now) // Only a limit that holds traffic back rises, so it stays near the real rate.
	return false
}

// refill adds the tokens for the time that has passed, and reports whether no debt is left. REQUIRES: mu held.
func (p *Throttle) refill(rate float64, passed time.Duration) bool {
	p.mu.tokens = min(p.mu.tokens+rate*passed.Seconds(), rate*maxBurst.Seconds())
	return p.mu.tokens >= 0
}

// hasComplaint reports whether a leader has complained recently. REQUIRES: mu held.
func (p *Throttle) hasComplaint(now time.Time) bool { return now.Sub(p.mu.heldUntil) < runTime }

// raise raises the limit, if that is due. REQUIRES: mu held.
func (p *Throttle) raise(now time.Time) {
	if now.Before(p.mu.heldUntil) || now.Sub(p.mu.raised) < rateWindow {
		return
	}
	p.mu.raised = now
	if p.hasComplaint(now) {
		p.mu.limit *= slowRise
	} else {
		p.mu.limit *= fastRise
	}
}
