package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/replicate"
)

// A barrier is an empty submission. A leader proposes a barrier when another leader may have been
// elected without its knowledge. The barrier's commit proves that a majority still follows the proposer.
// Until that commit, nothing is delivered, and no publish is confirmed at a quorum below the majority.
//
// There are two reasons for a barrier:
//   - The loop was paused for pause.Threshold, as after a SIGSTOP. If the pause exceeds raft's
//     election timeout, the leader steps down instead.
//   - The leader's lease has run out: most mirrors have not answered for a while.

// electionTimeout is raft's election timeout.
const electionTimeout = time.Second

// checkPause measures how long the loop did not run, and reports whether that pause was longer than
// an election timeout. Messages queued during the pause are older than they appear. So after such a
// long pause, a leader must step down before raft handles those messages. The allowance postpones only that step, and
// not the barrier.
func (l *Loop) checkPause(now time.Time, allowance time.Duration) bool {
	var stood time.Duration
	if !l.lastRound.IsZero() && !l.quiescence.quiescent { // For a quiescent loop, Rouse verifies leadership.
		stood = now.Sub(l.lastRound)
	}
	if stood > pause.Threshold && l.config.Clustered && l.term != 0 {
		l.submitBarrier()
	}
	long := stood > electionTimeout+allowance
	if long {
		l.config.Logger.Warn("the group was paused", "group", l.config.Name, "for", stood)
		l.consensus.Paused()
	}
	l.lastRound = now
	return long
}

// checkLease submits a barrier when the leader's lease has run out.
func (l *Loop) checkLease() {
	if l.config.Clustered && !l.BarrierPending() && !l.consensus.HoldsLease() {
		l.submitBarrier()
	}
}

// submitBarrier submits a barrier. The new barrier replaces any pending one, because only an entry
// that was proposed after the latest pause or lease expiry proves leadership.
func (l *Loop) submitBarrier() {
	// Done follows the commit with any quorum. The default one would also wait for the replicas that the group lacks.
	barrier := &Submission{Ops: TakeOps(), Quorum: replicate.QuorumLeader}
	barrier.Done = func(o Outcome) {
		if o.Err == nil && l.barrier == barrier {
			l.barrier = nil
			l.Wake()
		}
	}
	l.barrier = barrier
	l.SubmitInternal(barrier)
}

// BarrierPending reports whether another broker may have become the leader unnoticed. Nothing may be
// delivered while it returns true.
func (l *Loop) BarrierPending() bool {
	return l.barrier != nil || l.isInDoubt || l.quiescence.unproved != 0 || (l.quiescence.quiescent && l.config.Clustered)
}
