package log

import (
	"sync/atomic"
	"time"
)

// A busy log keeps dead records and spare files, because that saves copies. A log at rest gives that space back. It
// rests once it has got less than restBytes of appends in restTime.
const (
	restTime  = 10 * time.Second
	restBytes = 1 << 20
)

// restDetector sets no timer while nothing happens. The compactor's goroutine calls watch and look.
type restDetector struct {
	due        <-chan time.Time // fires when look must be called, or is nil
	isWatching atomic.Bool      // due is not nil
	appended   atomic.Int64     // bytes since the last watch began
	wasQuiet   atomic.Bool      // in the last period
	damaged    *segment         // one that compaction could not read, or nil
}

func (r *restDetector) watch() {
	if r.due == nil {
		r.wasQuiet.Store(r.isResting())
		r.appended.Store(0)
		r.due = time.After(restTime)
		r.isWatching.Store(true)
	}
}

func (r *restDetector) look() {
	r.due = nil
	r.isWatching.Store(false)
	r.wasQuiet.Store(r.appended.Load() < restBytes)
	if !r.wasQuiet.Load() {
		r.watch()
	}
}

func (r *restDetector) isResting() bool { return r.wasQuiet.Load() && r.appended.Load() < restBytes }

// dueAtRest is like due, with a tighter bound. It leaves out the newest segment, which compaction can't drop.
func (c *catalog) dueAtRest(slack int64) bool {
	if len(c.segments) < 2 {
		return false
	}
	return c.segments[0].live == 0 || c.sealedDead() > c.live*2/5+slack/16
}

// sealedDead returns the dead bytes of all segments but the newest.
func (c *catalog) sealedDead() int64 { return c.disk - c.live - (c.tail().size - c.tail().live) }

func (m *compactor) isDueAtRest() bool {
	return m.rest.isResting() && m.isDueBy((*catalog).dueAtRest, freeSegments)
}

// isDueBy applies a bound that the log could do without. It copies only while the disk has room for so many segments.
func (m *compactor) isDueBy(bound func(c *catalog, slack int64) bool, segments int64) bool {
	l := m.log
	l.mu.RLock()
	due, copies := bound(l.mu.catalog, l.options.SlackBytes), l.mu.segments[0].live > 0
	isDamaged := l.mu.segments[0] == m.rest.damaged
	l.mu.RUnlock()
	return due && (!copies || (!isDamaged && l.hasFree(segments*int64(l.options.SegmentBytes))))
}
