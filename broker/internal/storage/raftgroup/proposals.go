package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// proposal is a submission that has been proposed, with the index of its log entry.
type proposal struct {
	index      uint64
	submission *Submission
	early      bool      // the entry may be applied before its fsync
	timedFrom  time.Time // zero unless the stopwatch times the submission
}

// proposals lists the proposed submissions that are not applied yet, in log order.
type proposals struct {
	list    []proposal
	applied int // list[:applied] are applied
	checked int // list[:checked] were confirmed before their commit (see Loop.confirm), or need no such confirm
}

func (p *proposals) len() int { return len(p.list) - p.applied }

// next returns the oldest proposal. REQUIRES: len > 0.
func (p *proposals) next() proposal { return p.list[p.applied] }

func (p *proposals) last() proposal { return p.list[len(p.list)-1] }

// removeNext removes the oldest proposal. O(1) amortised.
func (p *proposals) removeNext() {
	p.list[p.applied] = proposal{}
	p.applied++
	p.checked = max(p.checked, p.applied)
	if p.applied == len(p.list) {
		p.list, p.applied, p.checked = p.list[:0], 0, 0
	} else if p.applied > 1024 && p.applied > len(p.list)/2 {
		rest := copy(p.list, p.list[p.applied:])
		clear(p.list[rest:])
		p.list, p.checked, p.applied = p.list[:rest], p.checked-p.applied, 0
	}
}

// Complete reports the outcome of an applied submission to its submitter. It does nothing unless
// the submission is this loop's oldest proposal. Entries are applied in the order in which they were
// proposed, so any other submission is from an earlier leader or is a duplicate.
func (l *Loop) Complete(session entry.SessionID, seq, index uint64, o Outcome) {
	if l.proposals.len() == 0 {
		return
	}
	next := l.proposals.next()
	s := next.submission
	if s.Session != session || s.Seq != seq {
		return
	}
	l.pace.applied(index, l.Now())
	l.proposals.removeNext()
	o.Early = next.early
	if l.consensus.ConfirmedIndex(s.Quorum) < index {
		next.index = index
		l.quorumWaits.add(quorumWait{next, o.Clone(), l.Now()})
		s.runOnApplied()
		return
	}
	l.succeed(next, o)
}

// succeed completes a submission that is applied and has its ack quorum.
func (l *Loop) succeed(p proposal, o Outcome) {
	p.submission.complete(o)
	if !p.timedFrom.IsZero() {
		l.stopwatch.report(l.Now().Sub(p.timedFrom))
	}
}

// confirm confirms the submissions whose quorum is reached. A weak quorum needs fewer replicas than a
// commit, so a submission with a weak quorum is confirmed before the commit. Other submissions are
// confirmed after the commit. While a barrier (a check that this broker still leads) is pending, no
// submission is confirmed early, because a newer leader may not have that submission.
func (l *Loop) confirm() {
	p := &l.proposals
	for p.checked < len(p.list) && !l.BarrierPending() {
		next := p.list[p.checked]
		if next.submission.OnWeakQuorum != nil {
			if l.consensus.ConfirmedIndex(next.submission.Quorum) < next.index {
				break
			}
			next.submission.OnWeakQuorum()
		}
		p.checked++
	}
	l.quorumWaits.confirm(l.consensus.ConfirmedIndex, l.succeed)
}

// refuseProposed fails all submissions that are proposed but not confirmed.
func (l *Loop) refuseProposed(err error) {
	proposed, waits := l.proposals.list[l.proposals.applied:], l.quorumWaits
	l.proposals, l.quorumWaits = proposals{}, nil
	waits.refuse(err) // The submissions that wait for a quorum are older, so they fail first.
	for _, p := range proposed {
		p.submission.complete(Outcome{Err: err})
	}
}
