package raftgroup

import "time"

const (
	// MaxBatchBytes bounds the size of one entry, unless a single submission is larger. To read one
	// message from disk, the broker must read the whole entry, so a higher bound is not always better.
	MaxBatchBytes = 512 << 10
	// maxInFlight is how many entries may wait for their fsync. Submissions that arrive meanwhile go
	// into the next batch. Two entries keep the disk busy; more would only make the batches smaller.
	maxInFlight = 2
	// AckLinger is the usual value of Config.AckLinger. Acks linger (are delayed) so that they share
	// one entry, and so need only one fsync on each mirror. maxLingering is the maximum number of
	// submissions that may linger.
	AckLinger    = 25 * time.Millisecond
	maxLingering = 64
	// ownLinger bounds the lingering of the group's own submissions, because they make messages ready.
	ownLinger = 5 * time.Millisecond
	// appendDelay is how long the leader waits for a commit, before it turns to the mirrors that a majority
	// usually doesn't need.
	appendDelay = 5 * time.Millisecond
)

// Submit queues a submission for the next batch. It fails the submission if the loop has ended or
// this broker does not lead.
func (l *Loop) Submit(s *Submission) {
	switch {
	case l.err != nil:
		s.complete(Outcome{Err: l.err})
	case l.term == 0:
		s.complete(Outcome{Err: ErrNotLeader})
	default:
		l.busy()
		l.lingerEnd = l.lingerEndWith(s)
		l.pending = append(l.pending, s)
	}
}

// SubmitInternal queues a submission from the group itself. Such a submission belongs to no session.
func (l *Loop) SubmitInternal(s *Submission) {
	l.internal++
	s.Session, s.Seq = 0, l.internal
	l.Submit(s)
	l.Wake()
}

// lingerEndWith returns the value of lingerEnd once s joins the pending submissions.
func (l *Loop) lingerEndWith(s *Submission) (end time.Time) {
	joins := len(l.pending) > 0
	switch {
	case joins && l.lingerEnd.IsZero():
		return l.lingerEnd
	case s.MayLinger && s.Session == 0:
		end = l.Now().Add(min(ownLinger, l.config.AckLinger))
	case s.MayLinger:
		end = l.Now().Add(l.config.AckLinger)
	case s.Session != 0 && l.config.CommitDelay > 0:
		end = l.proposedAt.Add(l.config.CommitDelay)
	case s.MayWait && l.config.AckLinger > 0 && s.OnWeakQuorum != nil: // Its confirm must not depend on the mirrors' pace.
		end = l.proposedAt.Add(publishLinger)
	case s.MayWait && l.config.AckLinger > 0:
		end = l.proposedAt.Add(l.pace.linger())
	case s.Session != 0 && l.config.AckLinger > 0 && l.config.Clustered && l.pace.isCrowdedFor(s):
		end = l.proposedAt.Add(l.pace.queueing())
	}
	if joins && l.lingerEnd.Before(end) {
		return l.lingerEnd
	}
	return end
}

// lingers reports whether the pending submissions can wait for further submissions. Acks can wait:
// no client waits for them, and a message stops counting toward the consumer's prefetch limit as soon
// as its ack arrives. With a commit delay, publishes that closely follow the last entry can wait too.
func (l *Loop) lingers() bool {
	n := len(l.pending)
	return n > 0 && n < maxLingering && l.Now().Before(l.lingerEnd)
}

// Flush makes the loop propose the pending submissions without lingering.
func (l *Loop) Flush() {
	if l.lingers() {
		l.lingerEnd = time.Time{}
		l.Wake()
	}
}

// After runs f once all earlier submissions are applied or refused, or immediately if there are
// none. This lets a client read its own publishes.
func (l *Loop) After(f func()) {
	var last *Submission
	switch {
	case len(l.pending) > 0:
		last = l.pending[len(l.pending)-1]
		l.Flush()
	case l.proposals.len() > 0:
		last = l.proposals.last().submission
	default:
		f()
		return
	}
	last.OnApplied = append(last.OnApplied, f)
}

// HasUnapplied reports whether a submission is neither applied nor refused yet.
func (l *Loop) HasUnapplied() bool { return len(l.pending) > 0 || l.proposals.len() > 0 }

// propose proposes batches of pending submissions as long as the log keeps up. It reports whether
// it proposed any.
func (l *Loop) propose() bool {
	if l.isSuspended() {
		l.WakeBy(l.suspendedUntil)
		return false
	}
	if l.lingers() {
		l.WakeBy(l.lingerEnd)
		return false
	}
	l.lingerEnd = time.Time{} // From now on they wait for the log, not for the alarm.
	proposed := false
	for l.term != 0 && len(l.pending) > 0 && l.consensus.InFlight() < maxInFlight {
		count, size := l.nextBatch()
		// A large payload is too costly to build in vain, in each round until the earlier entries are committed.
		if size > MaxBatchBytes && !l.consensus.Accepts(size) {
			return proposed
		}
		l.long.expect(size, l.elections)
		l.proposedAt = l.Now()
		payload := l.machine.AppendBatch(l.batchBuffer(size), l.proposedAt.UnixNano())
		for _, s := range l.pending[:count] {
			l.consensus.ExpectQuorum(s.Quorum)
			payload = l.machine.AppendSubmission(payload, s.Session, s.Seq, s.Ops)
		}
		index, err := l.consensus.Propose(payload)
		if size > MaxBatchBytes {
			GiveOps(payload)
		}
		if err != nil {
			// This broker no longer leads, or too much data is uncommitted. Retry at the next tick or
			// when a write completes.
			return proposed
		}
		if l.lastWasEarly = l.isEarly(l.pending[:count]); l.lastWasEarly {
			l.consensus.MarkEarly()
		}
		l.pace.proposed(index, count, l.proposedAt)
		l.machine.Proposed()
		for _, s := range l.pending[:count] {
			s.releaseOps()
			l.proposals.list = append(l.proposals.list, proposal{index, s, l.lastWasEarly, l.stopwatch.start(l.proposedAt)})
		}
		rest := copy(l.pending, l.pending[count:])
		clear(l.pending[rest:])
		l.pending = l.pending[:rest]
		proposed = true
	}
	return proposed
}

// nextBatch returns how many of the pending submissions fit into MaxBatchBytes, and an upper bound on their size.
func (l *Loop) nextBatch() (count, size int) {
	size = 64
	for _, s := range l.pending {
		if count > 0 && size+len(s.Ops)+32 > MaxBatchBytes {
			break
		}
		count, size = count+1, size+len(s.Ops)+32
	}
	return count, size
}

// batchBuffer returns an empty buffer with room for the given number of bytes. One that is larger
// than MaxBatchBytes belongs to the pool of ops.
func (l *Loop) batchBuffer(size int) []byte {
	if size > MaxBatchBytes {
		return withPages(TakeOpsFor(size))
	}
	if cap(l.spareBatch) < size {
		l.spareBatch = make([]byte, 0, max(size, 4<<10))
	}
	return l.spareBatch[:0]
}

// sendDelayed sends the delayed appends if they wait for their commit, and nothing was applied for appendDelay.
func (l *Loop) sendDelayed() {
	if !l.consensus.AppendsDelayed() {
		l.delayEnd = time.Time{}
		return
	}
	now := l.Now()
	if l.delayEnd.IsZero() {
		l.delayEnd = now.Add(appendDelay)
	}
	if now.Before(l.delayEnd) {
		l.WakeBy(l.delayEnd)
		return
	}
	l.delayEnd = time.Time{}
	l.consensus.SendDelayed()
}

// SuspendProposals keeps the log from growing for the given time. It replaces an earlier call, so 0 ends the wait.
func (l *Loop) SuspendProposals(d time.Duration) { l.suspendedUntil = l.Now().Add(d) }

func (l *Loop) isSuspended() bool {
	return !l.suspendedUntil.IsZero() && l.Now().Before(l.suspendedUntil)
}
