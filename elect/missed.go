package elect

import "time"

// missedTime is how long a broker must be missed by (be unreachable for) other brokers before the
// elector reacts.
// The delay is needed because a broker that has just started connects to its peers one by one.
const missedTime = 200 * time.Millisecond

// minMissedTenure is the minimum time that a missed broker keeps leadership. After a pause, two
// brokers may each hear that the other cannot reach them. Without this minimum, they would pass
// leadership back and forth until both have fresh reports.
const minMissedTenure = 500 * time.Millisecond

// updateMissed updates the voters from LocalState.Missed. It skips dead brokers: all peers miss a
// dead broker, which says nothing about its links.
func (e *Elector) updateMissed(now time.Time) {
	for i := range e.voters {
		v := &e.voters[i]
		switch {
		case e.local.Missed[v.name] == 0 || i != e.self && !v.canTakeOver(now):
			v.missedSince = time.Time{}
		case v.missedSince.IsZero():
			v.missedSince = now
		case now.Sub(v.missedSince) >= e.backoff.stretch(now, missedTime):
			v.missedAt = now
		}
	}
}

// isMissed reports whether other brokers have missed this one for long enough to act.
func (e *Elector) isMissed(now time.Time) bool { return e.voters[e.self].missedAt.Equal(now) }
