package raftgroup

import "time"

// An idle group becomes quiescent: its loop stops ticking, and the heartbeats between brokers
// (elect.Beat) show that its leader is alive. This matters because most groups are idle, and a tick
// costs as much as a message.
//
// New work rouses (wakes) the loop, which then ticks again. Functions passed to CallUrgent are the
// exception: each of them decides for itself whether to call Rouse.
//
// A roused leader may have been deposed without knowing, so it delivers nothing until a
// ReadIndex round confirms its leadership. Such a round is faster than waiting for the commit of
// the submission that roused the loop.

const (
	// quietTicks is the number of idle ticks after which a loop becomes quiescent.
	quietTicks = 10
	// quiescentTick is how often a quiescent loop polls for work that causes no wakeup.
	quiescentTick = time.Second
)

// quiescence tracks whether the loop is quiescent. The zero value is a ticking loop.
type quiescence struct {
	quiet     int // ticks in a row in which nothing happened
	quiescent bool
	interval  time.Duration // the time until the next tick, while the loop is quiescent
	unproved  uint64        // the ReadIndex round that must confirm the leadership after Rouse; 0 for none
}

// Quiescent reports whether the loop is idle and has stopped ticking.
func (l *Loop) Quiescent() bool { return l.quiescence.quiescent }

// tickInterval returns the time from the last tick to the next.
func (l *Loop) tickInterval() time.Duration {
	if l.quiescence.quiescent {
		return l.quiescence.interval
	}
	return TickInterval
}

// busy records activity: it resets the count of idle ticks and rouses the loop.
func (l *Loop) busy() {
	l.quiescence.quiet = 0
	l.Rouse()
}

// Rouse makes a quiescent loop tick again.
func (l *Loop) Rouse() {
	q := &l.quiescence
	if !q.quiescent {
		return
	}
	q.quiescent, q.quiet = false, 0
	now := l.Now()
	l.lastRound = now
	l.consensus.InvalidateLease()
	if l.elections != nil {
		l.elections.Roused(now)
	}
	if l.term != 0 && l.config.Clustered {
		l.reads.round++
		q.unproved = l.reads.round
		l.consensus.ReadIndex(q.unproved)
	}
}

// checkProof ends a roused leader's wait once ReadIndex has confirmed that this broker still leads.
func (l *Loop) checkProof() {
	if q := &l.quiescence; q.unproved != 0 && l.consensus.ReadConfirmed() >= q.unproved {
		q.unproved = 0
	}
}

// considerQuiescence is called at each tick.
func (l *Loop) considerQuiescence(now time.Time) {
	q := &l.quiescence
	due, idle := l.isIdle(now)
	switch {
	case !idle:
		l.busy()
	case q.quiet < quietTicks:
		q.quiet++
	default:
		if !q.quiescent && l.elections != nil {
			l.elections.Quiesced(now)
		}
		q.quiescent, q.interval = true, quiescentTick
		if !due.IsZero() {
			q.interval = min(q.interval, due.Sub(now))
		}
	}
}

// isIdle reports whether the loop has no pending work and no timer that fires by the next tick. It
// also returns the time of the state machine's next timer, or zero if there is none.
func (l *Loop) isIdle(now time.Time) (due time.Time, idle bool) {
	if l.err != nil || len(l.pending)+l.proposals.len()+l.quorumWaits.len()+len(l.reads.waiting) > 0 ||
		l.barrier != nil || l.quiescence.unproved != 0 || !l.consensus.Idle() || (l.elections != nil && !l.elections.MayQuiesce(now)) {
		return time.Time{}, false
	}
	due, idle = l.machine.NextDue()
	return due, idle && (due.IsZero() || due.Sub(now) > TickInterval)
}
