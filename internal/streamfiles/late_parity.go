package streamfiles

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
)

// A segment lacks its parity if release 0.7.0 has written it, or after a power failure. Open notes such segments, and
// a repair of each then verifies it and writes the parity.

const (
	// lateParityDelay leaves the disk to a starting broker. It is also the pause while the disk is short of room.
	lateParityDelay = 30 * time.Second
	// After each segment follows lateParityPause, and a second for each lateParityRate of its bytes.
	lateParityPause = 200 * time.Millisecond
	lateParityRate  = 8 << 20
)

// lateParity holds the segments that lack their parity. It is safe for concurrent use.
type lateParity struct {
	context context.Context
	hasRoom func(bytes int64) bool
	repair  func(segmentKey)

	mu    sync.Mutex
	left  []bareSegment
	timer *time.Timer // runs step; it stays set during that call
}

type bareSegment struct {
	key   segmentKey
	bytes int64
}

func newLateParity(c *Copy) *lateParity {
	return &lateParity{context: c.context, hasRoom: c.config.HasRoom, repair: func(key segmentKey) {
		if err := c.repair(c.context, key, purpose{}); err != nil && c.context.Err() == nil {
			c.suspect(key)
		}
	}}
}

func (p *lateParity) add(s bareSegment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left = append(p.left, s)
	if p.timer == nil {
		p.timer = time.AfterFunc(lateParityDelay, p.step)
	}
}

// step gives one segment its parity.
func (p *lateParity) step() {
	p.mu.Lock()
	s := p.left[0]
	p.mu.Unlock()
	pause, done := lateParityDelay, 0
	if p.hasRoom((s.bytes/baddisk.StripeBytes + 1) * baddisk.GuardBytes) {
		p.repair(s.key)
		pause, done = lateParityPause+time.Duration(s.bytes/lateParityRate)*time.Second, 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left, p.timer = p.left[done:], nil
	if len(p.left) > 0 && p.context.Err() == nil {
		p.timer = time.AfterFunc(pause, p.step)
	}
}

// stop ends the wait for the next step. REQUIRES: the context has ended.
func (p *lateParity) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
	}
}
