package raftgroup

import "time"

// alarm is a loop's only timer for deadlines between two ticks. Most deadlines pass unused: a publish
// ends the lingering of acks, for example. A timer for each deadline would wake a thread for nothing
// after almost every message.
//
// Each round names the deadlines that still matter. The timer is set only if it would otherwise miss
// the earliest of them. If it fires too early, the round that follows names the deadline again.
type alarm struct {
	wanted time.Time // the earliest deadline that this round has named, or zero
	at     time.Time // when the timer fires, or last fired
	stop   func() bool
}

// WakeBy asks for a round no later than the given time. The request holds for one round, so a
// caller that still waits must repeat it in the next.
func (l *Loop) WakeBy(deadline time.Time) {
	if a := &l.alarm; a.wanted.IsZero() || deadline.Before(a.wanted) {
		a.wanted = deadline
	}
}

// setAlarm is the last step of a round.
func (l *Loop) setAlarm() {
	a := &l.alarm
	wanted := a.wanted
	a.wanted = time.Time{}
	if wanted.IsZero() {
		return
	}
	now := l.Now()
	if a.at.After(now) && !a.at.After(wanted) {
		return
	}
	if a.stop != nil {
		a.stop()
	}
	a.at, a.stop = wanted, l.config.AfterFunc(wanted.Sub(now), l.Wake)
}
