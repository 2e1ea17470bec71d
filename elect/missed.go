package elect

import "time"

// missedTime is how long a broker must be "missed" before the elector reacts. A broker is missed if
// other brokers cannot reach it. The delay is needed because a broker that has just started connects
// to its peers one by one.
const missedTime = 200 * time.Millisecond

// minMissedTenure is the minimum time that a missed broker keeps leadership. After a pause, each of
// two brokers may be told that the other cannot reach it. Without this minimum, the two would pass
// leadership back and forth until both have fresh reports.
const minMissedTenure = 500 * time.Millisecond

// updateMissed records which voters are missed, according to LocalState.Missed. It skips dead
// brokers: no peer can reach a dead broker, so such reports say nothing about that broker's links.
func (e *Elector) updateMissed(now time.Time) {
	for i := range e.voters {
		v := &e.voters[i]
		switch {
		case e.local.Missed[v.name] == 0 || (i != e.self && !v.canLead(now)):
			v.missedSince = time.Time{}
		case v.missedSince.IsZero():
			v.missedSince = now
		case now.Sub(v.missedSince) >= e.backoff.stretch(now, missedTime):
			v.missedAt = now
		}
	}
}

// isMissed reports whether other brokers have been unable to reach this broker for so long that the
// elector must react.
func (e *Elector) isMissed(now time.Time) bool { return e.voters[e.self].missedAt.Equal(now) }
