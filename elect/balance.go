package elect

import (
	"sync"
	"time"
)

// BalanceLimiter lets a broker run only one balancing transfer at a time. A balancing transfer hands
// leadership to a preferred leader.
// All electors of the broker share it; it is safe for concurrent use.
type BalanceLimiter struct {
	mu struct {
		sync.Mutex
		until time.Time
	}
}

// balanceInterval is the minimum time between two balancing transfers. It is longer than a transfer
// takes.
const balanceInterval = time.Second

// take reports whether the caller may transfer leadership now.
func (g *BalanceLimiter) take(now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Before(g.mu.until) {
		return false
	}
	g.mu.until = now.Add(balanceInterval)
	return true
}

// balance transfers leadership to the most preferred broker that is caught up.
func (e *Elector) balance(now time.Time) {
	if e.config.BalanceLimiter == nil || e.leader.ordered {
		return
	}
	for i := range e.voters {
		v := &e.voters[i]
		if i == e.self {
			return // None of the brokers that rank above this broker can take over.
		}
		if v.caughtUpSince.IsZero() || now.Sub(v.caughtUpSince) < e.config.Timing.PreferredUptime || !e.cooldownPassed(now, v) {
			continue
		}
		if e.config.BalanceLimiter.take(now) {
			e.transfer(now, v.name, Balanced)
		}
		return
	}
}

// cooldownPassed reports whether the cooldown for a transfer of leadership to v has passed.
func (e *Elector) cooldownPassed(now time.Time, v *voter) bool {
	cooldown := e.balanceCooldown(now, v)
	return now.Sub(e.leader.since) >= cooldown && now.Sub(v.transferredAt) >= cooldown && now.Sub(v.missedAt) >= cooldown
}

// balanceCooldown returns how long to wait before leadership may be transferred to v.
func (e *Elector) balanceCooldown(now time.Time, v *voter) time.Duration {
	cooldown := e.config.Timing.BalanceCooldown
	if v.losses == 0 || now.Sub(v.lostAt) > lossMemory*cooldown {
		return cooldown
	}
	return cooldown << min(v.losses-1, maxCooldownDoublings)
}

const (
	lossMemory           = 32 // for this many cooldown periods, the Elector remembers that a broker failed as leader
	maxCooldownDoublings = 4
)
