package ledger

import (
	"slices"
	"time"
)

const (
	// resumeTime is how long after a fault a broker may need to resume its sessions. After a pause or a cut, a
	// leader can still give it up meanwhile.
	resumeTime = 5 * time.Second
	// wakeTime is how long after its pause a leader may take to learn of its successor, or to miss its mirrors.
	wakeTime = time.Second
)

// period includes both of its ends.
type period struct{ from, until time.Duration }

func (p period) overlaps(other period) bool { return p.from <= other.until && other.from <= p.until }

// Paused records that a broker stands with its clock, from now until the given time.
func (l *Ledger) Paused(broker string, until time.Duration) {
	l.Partitioned(broker, until)
	defer l.lock()()
	l.pauses[broker] = append(l.pauses[broker], period{l.config.Now(), until})
}

// Partitioned records that a leader may not hear from a broker, from now until the given time.
func (l *Ledger) Partitioned(broker string, until time.Duration) {
	l.Fault(until)
	defer l.lock()()
	l.absences[broker] = append(l.absences[broker], period{l.config.Now(), until + resumeTime})
}

// BrokerEnds records that a broker is killed, loses its power, begins to stop, or exits.
func (l *Ledger) BrokerEnds(broker string) {
	defer l.lock()()
	l.outages[broker] = append(l.outages[broker], period{l.config.Now(), forever})
}

// OutageEnds records that a broker serves again, or that the cluster no longer needs it.
func (l *Ledger) OutageEnds(broker string) {
	defer l.lock()()
	outages := l.outages[broker]
	for i := range outages {
		outages[i].until = min(outages[i].until, l.config.Now()+resumeTime)
	}
}

// troubles returns a new slice with all faults and outages. It requires the lock.
func (l *Ledger) troubles() []period {
	all := slices.Clone(l.faults)
	for _, outages := range l.outages {
		all = append(all, outages...)
	}
	return all
}

// mayBeGivenUp reports whether the queue's leader may have given up the consumer's broker between the delivery
// and the given time.
func (a *arrival) mayBeGivenUp(by time.Duration) bool {
	c := a.consumer
	return slices.ContainsFunc(c.l.absences[c.connection.broker], period{a.notBefore(), by}.overlaps)
}

// mayBeStale reports whether the delivery may come from a leader that woke up deposed, and knew nothing of another
// consumer's delivery. Such a leader has only messages from before its pause, and delivers them before all newer ones.
func (a *arrival) mayBeStale(other *arrival) bool {
	c := a.consumer
	return c != other.consumer && slices.ContainsFunc(c.l.pauses[c.connection.broker], func(pause period) bool {
		awake := pause.until + wakeTime
		return a.newest <= pause.from && pause.from <= min(a.at, other.at) && max(c.began, other.notBefore()) <= awake
	})
}
