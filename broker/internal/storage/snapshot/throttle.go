package snapshot

import (
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
)

const (
	// throttleShare is the catch-up rate as a multiple of the clients' commit rate. It must be above
	// 1, or a mirror would never catch up. It is kept small to protect the clients. The leader
	// already writes each client message and sends it to every mirror, so the added catch-up traffic
	// costs the clients less than 20 %.
	throttleShare = 1.5
	// minThrottleRate is the minimum catch-up rate, in bytes per second.
	minThrottleRate = 32 << 20
	// rateWindow is the time over which the rate of commits is measured.
	rateWindow = 100 * time.Millisecond
	// maxBurst is the longest time for which unused tokens accumulate. It is longer than a tick,
	// because raft asks for tokens at each tick.
	maxBurst = 2 * raftgroup.TickInterval
	// idleTime is the time without commits after which the throttle is lifted. After that long, either no
	// client is active, or commits are waiting for the throttled mirror itself. Most disk stalls are
	// shorter than idleTime, so they don't lift the throttle.
	idleTime = 500 * time.Millisecond
)

// throttle is a token bucket for catch-up traffic to mirrors. Its rate follows the commit rate of
// the groups that this broker leads. Safe for concurrent use.
type throttle struct {
	now func() time.Time
	mu  struct {
		sync.Mutex
		windowStart time.Time
		windowBytes float64 // bytes committed since windowStart
		commitRate  float64 // in bytes per second
		lastCommit  time.Time
		tokens      float64   // bytes that may be sent; negative after a large message
		refilled    time.Time // when tokens were last added
	}
}

func newThrottle(now func() time.Time) *throttle { return &throttle{now: now} }

// Committed counts an entry that was committed in a group that this broker leads.
func (p *throttle) Committed(size int) {
	now := p.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.measure(now)
	p.mu.windowBytes += float64(size)
	p.mu.lastCommit = now
}

// measure updates commitRate if the window has ended. REQUIRES: mu held.
func (p *throttle) measure(now time.Time) {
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

// Take reports whether the given number of bytes may be sent now. If so, it counts them as sent.
func (p *throttle) Take(size uint64) bool {
	now := p.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.measure(now)
	if now.Sub(p.mu.lastCommit) > idleTime {
		p.mu.refilled, p.mu.tokens = now, 0
		return true
	}
	rate := max(minThrottleRate, throttleShare*p.mu.commitRate)
	p.mu.tokens = min(p.mu.tokens+rate*now.Sub(p.mu.refilled).Seconds(), rate*maxBurst.Seconds())
	p.mu.refilled = now
	if p.mu.tokens < 0 {
		return false
	}
	p.mu.tokens -= float64(size)
	return true
}
