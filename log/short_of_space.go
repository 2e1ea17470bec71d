package log

import "math"

// Below the disk alarm, the usual bound of twice the live bytes is too loose. Dead letters then write as much as their
// consumers free, and the dead records would use up the rest of the disk. So a log that is short of space compacts as
// soon as it gains one byte for at most seven that it copies.
//
// If the dead records are enough to end the alarm, the log compacts at any cost, because all publishers wait for that.

const (
	shortGainFraction = 8
	// shortSegments is the room that those copies need: one segment takes them, and one the acks meanwhile.
	shortSegments = 2
)

// SetShortOfSpace tells the log whether its disk is below the alarm. Safe from any goroutine.
func (l *Log) SetShortOfSpace(is bool) {
	l.compactor.isShortOfSpace.Store(is)
	if is {
		l.compactor.trigger()
	}
}

// SetFreeLimit tells the log the free bytes at which the disk alarm ends. Safe from any goroutine.
func (l *Log) SetFreeLimit(bytes int64) { l.compactor.freeLimit.Store(bytes) }

// FreeSpace returns the free bytes of the file system that holds the segments.
func (l *Log) FreeSpace() (int64, error) { return l.files.FreeSpace(l.mu.dir) }

// dueWhenShort is like due, with the tightest bound. Either the oldest segment is worth its copies, or the whole log is.
func (c *catalog) dueWhenShort(slack int64) bool {
	if len(c.segments) < 2 {
		return false
	}
	dead, oldest := c.sealedDead(), c.segments[0]
	isWorthIt := oldest.size-oldest.live >= oldest.size/shortGainFraction || dead >= c.disk/shortGainFraction
	return isWorthIt && dead > slack/16
}

// overhead returns an upper bound on the dead bytes that a compaction of all segments writes itself: its synced and
// front records, and hard states. Those are no gain, and compaction would never end if it tried to free them.
func (c *catalog) overhead() int64 { return c.disk/2048 + int64(len(c.segments)+len(c.groups))*256 }

// lack returns the bytes that must be freed to end the alarm, or the largest number if no bytes can end it.
func (m *compactor) lack() int64 {
	free, err := m.log.FreeSpace()
	if limit := m.freeLimit.Load(); err == nil && free < limit {
		return limit - free
	}
	return math.MaxInt64
}

func (m *compactor) isDueWhenShort() bool {
	if !m.isShortOfSpace.Load() {
		return false
	}
	lack := m.lack()
	isDue := func(c *catalog, slack int64) bool {
		return c.dueWhenShort(slack) || c.sealedDead()-c.overhead() >= lack
	}
	return m.isDueBy(isDue, shortSegments)
}

// sealIfThatEndsAlarm begins a new segment if the end of the alarm needs the dead records of the newest one.
func (m *compactor) sealIfThatEndsAlarm() {
	if !m.isShortOfSpace.Load() {
		return
	}
	m.compacting.Lock()
	defer m.compacting.Unlock()
	l, lack := m.log, m.lack()
	l.mu.RLock()
	sealedGain, gain := l.mu.sealedDead()-l.mu.overhead(), l.mu.disk-l.mu.live-l.mu.overhead()
	oldest := l.mu.segments[0]
	l.mu.RUnlock()
	if sealedGain < lack && lack <= gain && l.hasFree(shortSegments*int64(l.options.SegmentBytes)) {
		_ = l.writer.do(&task{front: oldest, seals: true}) // The record drops no segment. A failure stops the log.
	}
}
