package log

// Below the disk alarm, the usual bound of twice the live bytes is too loose. Dead letters then write as much as their
// consumers free, and the dead records would use up the rest of the disk. So a log that is short of space compacts as
// soon as it gains one byte for at most seven that it copies.

const shortGainFraction = 8

// SetShortOfSpace tells the log whether its disk is below the alarm. Safe from any goroutine.
func (l *Log) SetShortOfSpace(is bool) {
	l.compactor.isShortOfSpace.Store(is)
	if is {
		l.compactor.trigger()
	}
}

// dueWhenShort is like due, with the tightest bound. Either the oldest segment is worth its copies, or the whole log is.
func (c *catalog) dueWhenShort(slack int64) bool {
	if len(c.segments) < 2 {
		return false
	}
	dead, oldest := c.sealedDead(), c.segments[0]
	isWorthIt := oldest.size-oldest.live >= oldest.size/shortGainFraction || dead >= c.disk/shortGainFraction
	return isWorthIt && dead > slack/16
}

func (m *compactor) isDueWhenShort() bool {
	if !m.isShortOfSpace.Load() {
		return false
	}
	return m.isDueBy((*catalog).dueWhenShort, 2) // One segment takes the copies, and one the acks meanwhile.
}
