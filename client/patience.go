package client

import (
	"hash/maphash"
	"sync"
	"time"
)

// By default a failed message returns to its queue, because most failures are an outage of something that the handler
// needs. The consumer gives up only on a message that has exhausted both of these. The time keeps a short outage from
// filling the dead-letter queue, and the count leaves the decision to a queue with DelayedRetry or a usual delivery limit.
const (
	patienceTime   = 10 * time.Minute
	patienceRounds = 100
	// maxWatched bounds the failing messages that a consumer remembers.
	maxWatched = 10_000
)

// patience counts how often each message has come back to a consumer, and failed again. Only quorum queues tell that
// count. The type is safe for concurrent use.
type patience struct {
	mu struct {
		sync.Mutex
		failing map[uint64]failing // by fingerprint
	}
}

type failing struct {
	rounds      int
	first, last time.Time
}

var fingerprintSeed = maphash.MakeSeed()

// fingerprint recognizes a message when it comes again. Twins without an id share their count.
func fingerprint(d *Delivery) uint64 {
	return maphash.Bytes(fingerprintSeed, d.Body) ^ maphash.Comparable(fingerprintSeed, [2]string{d.MessageID, d.routingKey})
}

// isExhausted notes that a delivery's last attempt has failed, and reports whether the consumer should give up on it.
func (p *patience) isExhausted(d *Delivery, now time.Time) bool {
	key := fingerprint(d)
	p.mu.Lock()
	defer p.mu.Unlock()
	f, isKnown := p.mu.failing[key]
	if !isKnown && !p.makeRoom(now) {
		return false
	}
	if !isKnown || !d.Redelivered {
		f = failing{first: now}
	}
	f.rounds++
	f.last = now
	p.mu.failing[key] = f
	return f.rounds >= patienceRounds && now.Sub(f.first) >= patienceTime
}

// makeRoom reports whether there is room for another message. At the bound it forgets one that has not come back for
// long, which has probably succeeded. It looks only at a few, in the map's random order. REQUIRES: mu held.
func (p *patience) makeRoom(now time.Time) bool {
	if p.mu.failing == nil {
		p.mu.failing = map[uint64]failing{}
	}
	if len(p.mu.failing) < maxWatched {
		return true
	}
	looks := 16
	for key, f := range p.mu.failing {
		if now.Sub(f.last) >= patienceTime {
			delete(p.mu.failing, key)
			return true
		}
		looks--
		if looks == 0 {
			break
		}
	}
	return false
}
