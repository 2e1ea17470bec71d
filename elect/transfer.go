package elect

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// errTransfer is returned by TransferTo if leadership cannot be transferred.
var errTransfer = errors.New("elect: leadership cannot be transferred")

// announcedTransfer is a transfer of leadership that a leader announced.
type announcedTransfer struct {
	to     string
	term   uint64 // the term of the announcing leader
	reason Reason
	at     time.Time
}

// transferReasonTTL is how long an announced transfer counts as the reason for a change
// of leader.
const transferReasonTTL = 2 * time.Second

// HandOver begins a planned stop of this broker. If the broker leads the group, leadership goes to
// the living mirror that is most up to date, or to the next mirror if that transfer fails. From then
// on, this broker campaigns only as a last resort, and tells the others not to transfer leadership to
// it. The caller keeps calling Tick until HandedOver is true, or until the caller has waited long enough.
func (e *Elector) HandOver(now time.Time) {
	e.stopping = true
	e.step(now)
}

// HandedOver returns true if this broker does not lead the group.
func (e *Elector) HandedOver() bool { return !e.Leads() }

// HasSuccessors reports whether another voter is reachable and not stopping, and so could take
// over. If there is none, a stopping broker need not wait for a handover.
func (e *Elector) HasSuccessors() bool {
	return slices.ContainsFunc(e.voters, func(v voter) bool {
		return v.name != e.config.Self && v.up && !v.stopping
	})
}

// TransferTo transfers leadership to the named broker, at an operator's request. Automatic balancing
// of leadership is then off for the group, until its leader changes for another reason.
//
// Errors: errTransfer if this broker does not lead, or the named broker cannot take over.
func (e *Elector) TransferTo(now time.Time, name string) error {
	return e.transferTo(now, name, Ordered)
}

// PassOn transfers leadership to one of the named brokers, because this broker will lose its replica
// or must stop leading. Among the brokers that can take over, PassOn prefers one that is not sick, and then
// the one that is reachable from the most brokers. In a tie, the first in the list wins. Unlike TransferTo,
// PassOn does not turn off balancing.
func (e *Elector) PassOn(now time.Time, names []string) {
	names = slices.Clone(names)
	slices.SortStableFunc(names, fitnessOf(e).compare)
	for _, name := range names {
		if e.transferTo(now, name, Unstuck) == nil {
			return
		}
	}
}

func (e *Elector) transferTo(now time.Time, name string, reason Reason) error {
	v := e.voter(name)
	switch {
	case !e.Leads():
		return fmt.Errorf("%w: %s leads group %d, not %s", errTransfer, orNobody(e.leader.name), e.config.Group, e.config.Self)
	case v == nil:
		return fmt.Errorf("%w: %q is not a voter of group %d", errTransfer, name, e.config.Group)
	case name == e.config.Self:
		return nil
	case v.stopping:
		return fmt.Errorf("%w: %s is being stopped", errTransfer, name)
	case !v.up:
		return fmt.Errorf("%w: %s is not alive", errTransfer, name)
	case !v.canLead(now):
		return fmt.Errorf("%w: %s is reachable, but doesn't answer the leader of group %d", errTransfer, name, e.config.Group)
	}
	e.transfer(now, name, reason)
	return nil
}

func orNobody(name string) string {
	if name == "" {
		return "nobody"
	}
	return name
}

// transfer asks raft for the transfer and announces the reason to all voters.
func (e *Elector) transfer(now time.Time, to string, reason Reason) {
	e.transferring = announcedTransfer{to: to, term: e.local.Term, reason: reason, at: now}
	if v := e.voter(to); v != nil {
		v.transferredAt = now
	}
	e.broadcast(Message{Kind: Transferring, Term: e.local.Term, Reason: reason, Name: to})
	e.act(Action{Kind: TransferLeader, To: to})
}

// actAsLeader performs a leader's periodic checks. It transfers leadership if this broker is
// stopping or sick, if a mirror is stuck (see hasStuckMirror), or if more brokers can reach another voter than
// can reach this broker. In all other cases it checks whether a preferred broker should lead (see
// Elector.balance).
func (e *Elector) actAsLeader(now time.Time) {
	e.leader.beganSick = e.leader.beganSick && e.config.IsSick(e.config.Self)
	if !e.transferring.at.IsZero() && e.transferring.term == e.local.Term && now.Sub(e.transferring.at) < e.config.Timing.TransferTimeout {
		return
	}
	switch {
	case e.stopping:
		if to := e.successor(now, anyVoter); to != nil {
			e.transfer(now, to.name, HandedOver)
		}
	case e.ReliefDue():
		if to := e.successor(now, fitnessOf(e).canRelieve); to != nil {
			e.transfer(now, to.name, Sick)
		}
	case e.hasStuckMirror(now):
		if to := e.successor(now, anyVoter); to != nil {
			e.transfer(now, to.name, Unstuck)
		}
	case e.isMissed(now):
		if now.Sub(e.leader.since) < minMissedTenure {
			return
		}
		if to := e.successor(now, anyVoter); to != nil && fitnessOf(e).compare(to.name, e.config.Self) < 0 {
			e.transfer(now, to.name, Unstuck)
		}
	default:
		e.balance(now)
	}
}

// successor returns the best eligible mirror that can take over leadership, or nil. It prefers a mirror that
// was not tried recently. Next it follows fitness.compare, then it prefers the mirror that is most up to
// date, and finally the one that comes first in Config.Voters.
func (e *Elector) successor(now time.Time, isEligible func(*voter) bool) *voter {
	var best *voter
	for i := range e.voters {
		v := &e.voters[i]
		if i != e.self && v.canLead(now) && isEligible(v) && (best == nil || e.isBetterSuccessor(now, v, best)) {
			best = v
		}
	}
	return best
}

func anyVoter(*voter) bool { return true }

func (e *Elector) isBetterSuccessor(now time.Time, v, than *voter) bool {
	tried, thanTried := now.Sub(v.transferredAt) < transferReasonTTL, now.Sub(than.transferredAt) < transferReasonTTL
	order := fitnessOf(e).compare(v.name, than.name)
	switch {
	case tried != thanTried:
		return thanTried
	case order != 0:
		return order < 0
	}
	return v.match > than.match
}

// activeLifetime is how long a mirror counts as active after raft has reported it as active. Raft
// clears its activity flags after each election timeout, and this lifetime bridges the resulting gap.
const activeLifetime = 500 * time.Millisecond

// canLead reports whether a mirror is alive and not being stopped, as far as the
// leader knows. A stopping mirror would only hand leadership back.
func (v *voter) canLead(now time.Time) bool {
	return v.up && !v.stopping && now.Sub(v.activeAt) < activeLifetime
}

// hasStuckMirror reports whether a mirror has refused this leader for at least FencedMirrorTimeout
// because of a Fence. That happens when the mirror stays in an election round while the other mirrors
// still follow the leader. A fence is permanent, so the mirror can follow only a leader with a higher
// term.
func (e *Elector) hasStuckMirror(now time.Time) bool {
	for i := range e.voters {
		v := &e.voters[i]
		if i == e.self || !v.fenced || v.round <= e.local.Term || v.positionAt.IsZero() || now.Sub(v.positionAt) > fencedLifetime {
			continue
		}
		if now.Sub(v.fencedSince) >= e.config.Timing.FencedMirrorTimeout {
			return true
		}
	}
	return false
}

// fencedLifetime is how long the log position that a fenced mirror reported stays valid. This time
// exceeds the longest interval at which positions are sent.
const fencedLifetime = time.Second

// updateMirrors records the progress of each voter, as the leader sees it. A voter that is absent from the given
// list keeps its match index and is not marked as active.
func (e *Elector) updateMirrors(now time.Time, mirrors []Mirror) {
	for _, m := range mirrors {
		if v := e.voter(m.Name); v != nil {
			v.match = m.Match
			if m.Active {
				v.activeAt = now
			}
		}
	}
	for i := range e.voters {
		v := &e.voters[i]
		switch {
		case !v.canLead(now) || e.config.IsSick(v.name) || v.match+caughtUp < e.local.Last.Index:
			v.caughtUpSince = time.Time{}
		case v.caughtUpSince.IsZero():
			v.caughtUpSince = now
		}
	}
}
