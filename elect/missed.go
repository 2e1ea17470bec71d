package elect

import "time"

// missedTime is how long others must have missed a broker before that counts: one that has
// just come meets them one after the other.
const missedTime = 200 * time.Millisecond

// missedLeads is how long a broker leads at least that others miss. After a standstill each may
// hear that the other misses it, and they would hand leadership to and fro until both know better.
const missedLeads = 500 * time.Millisecond

// updateMissed takes which brokers others miss. One that is dead is missed by all, which says
// nothing of its links.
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

// isMissed reports whether others miss this broker.
func (e *Elector) isMissed(now time.Time) bool { return e.voters[e.self].missedAt.Equal(now) }
