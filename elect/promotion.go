package elect

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Reason is why a leader was promoted.
type Reason uint8

// The reasons.
const (
	// Started: no broker knew of an earlier leader.
	Started Reason = iota + 1
	// Silent: the leader's heartbeats stopped.
	Silent
	// Gone: the backbone lost the route to the leader, or the leader announced that it is stopping.
	Gone
	// HandedOver: the leader's broker is being stopped.
	HandedOver
	// Balanced: leadership was transferred to the preferred broker.
	Balanced
	// Ordered: an operator requested the transfer.
	Ordered
	// Unstuck: one broker could not work with the leader, though others could. Either that broker could
	// not reach the leader, or it had a Fence against the leader's term. Such a broker accepts entries
	// again only in a higher term.
	Unstuck
	// Raft: raft's own election timeout expired, or the reason is unknown.
	Raft
	// Sick: the leader's broker was much slower than the others. Releases before 0.7.0 can't read this reason.
	Sick
)

var reasonNames = [...]string{
	"unknown", "started", "silent", "gone", "handed over", "balanced", "ordered", "unstuck", "raft", "sick",
}

// String returns the reason as shown in status output.
func (r Reason) String() string {
	if int(r) < len(reasonNames) {
		return reasonNames[r]
	}
	return reasonNames[0]
}

// MirrorPosition is one mirror's log position in an election round.
type MirrorPosition struct {
	Broker   string
	Position entry.Position
	// Fenced is true if the mirror had a fence, which means that it durably refused earlier leaders.
	// Those leaders could then no longer append entries after Position.
	Fenced bool
	// Unfit is true if the mirror's log was hanging, or the mirror's broker was sick or being stopped.
	Unfit bool
}

// Promotion describes a change of a group's leader. The description comes from the new leader's
// report or, if that report got lost, from a mirror's own observation.
type Promotion struct {
	Group entry.GroupID
	// When holds the time at which this broker learned of the new leader.
	When time.Time
	// From is the previous leader, "" if none was known; To is the new one.
	From, To string
	// Term is the new leader's term.
	Term   uint64
	Reason Reason
	// Clean is false if an ack quorum below the majority was in use and the election compared too few
	// positions. In that case a confirmed message may be lost.
	Clean bool
	// Leaderless is how long the group had no leader, counted from when the previous leader was last
	// heard from.
	Leaderless time.Duration
	// Positions lists the positions that were compared, best first.
	Positions []MirrorPosition
}

// completedBy combines a mirror's own observation with the new leader's report. A leader that succeeds itself after
// a pause of its process counts only from the end of that pause, so the mirror knows better how long it was missing.
func (p Promotion) completedBy(report Promotion) Promotion {
	report.When = p.When
	if report.From == report.To && p.From == report.From && (report.Reason == Silent || report.Reason == Gone) {
		report.Leaderless = max(report.Leaderless, p.Leaderless)
	}
	return report
}

// promotionWait is how long a mirror waits for the new leader's report of a promotion. If no report
// arrives, the mirror records its own observation.
const promotionWait = 200 * time.Millisecond

// promoted handles a change of leader: it records the change and returns the reason for it. The
// method must be called before e.leader changes.
func (e *Elector) promoted(now time.Time, to string, term uint64) Reason {
	if e.pendingPromotion != nil {
		e.publishPending()
	}
	p := Promotion{
		Group: e.config.Group, When: now, From: e.leader.nameOrPrevious(), To: to, Term: term,
		Reason: Raft, Clean: true, Leaderless: now.Sub(e.leader.heardAt),
	}
	if e.round != nil {
		p.Reason, p.Positions = e.round.reason, e.rankedPositions(now)
	}
	if h := e.transferring; h.to == to && h.term < term && now.Sub(h.at) < transferReasonTTL {
		p.Reason, p.Leaderless = h.reason, now.Sub(h.at)
	}
	if v := e.voter(p.From); v != nil && (p.Reason == Silent || p.Reason == Gone || p.Reason == Unstuck) {
		if now.Sub(v.lostAt) > lossMemory*e.config.Timing.BalanceCooldown {
			v.losses = 0
		}
		v.losses++
		v.lostAt = now
		if v.up {
			e.backoff.replaced(now, v.name)
		}
	}
	known := e.leader.term > 0 || e.round != nil
	switch {
	case to == e.config.Self:
		// The round may have been renumbered since this broker campaigned in it.
		if e.round != nil && (e.lastCampaign.round == e.round.number || e.lastCampaign.round == term) {
			p.Clean, p.Positions = e.lastCampaign.clean, e.lastCampaign.positions
		}
		if p.Reason == Raft && known {
			// The previous leader may have transferred leadership. Its message that gives the reason
			// for the transfer can arrive after this broker has become the leader.
			e.pendingPromotion, e.pendingUntil = &p, now.Add(promotionWait/2)
			break
		}
		e.announce(p)
	case e.earlyPromotion != nil && e.earlyPromotion.Term == term:
		p = p.completedBy(*e.earlyPromotion)
		e.record(p)
	case known:
		e.pendingPromotion, e.pendingUntil = &p, now.Add(promotionWait)
	default: // The leader was elected before this broker started.
	}
	return p.Reason
}

// receivePromotion handles a new leader's report of its promotion.
func (e *Elector) receivePromotion(now time.Time, from string, m Message) {
	if m.Promotion == nil {
		return
	}
	p := *m.Promotion
	switch {
	case p.To != from:
	case e.pendingPromotion != nil && e.pendingPromotion.Term == p.Term && e.pendingPromotion.To == p.To:
		e.record(e.pendingPromotion.completedBy(p))
	case p.Term > e.leader.term:
		e.earlyPromotion = &p
		e.hearLeader(now, from, p.Term)
	}
}

// publishPending stops waiting for a better report, and publishes the pending promotion as it is.
func (e *Elector) publishPending() {
	if p := *e.pendingPromotion; p.To == e.config.Self {
		e.announce(p)
	} else {
		e.record(p)
	}
}

// announce tells all brokers that this broker was promoted, and why.
func (e *Elector) announce(p Promotion) {
	e.record(p)
	account := Message{Kind: Elected, Term: p.Term, Reason: p.Reason, Name: p.To, Promotion: &p}
	e.broadcast(account)
	for _, name := range e.config.Listeners {
		e.send(name, account)
	}
}

// receiveTransfer handles the announcement of a transfer. The announcement may arrive after the
// transfer itself. In that case it supplies the reason for the pending promotion.
func (e *Elector) receiveTransfer(now time.Time, m Message) {
	e.transferring = announcedTransfer{to: m.Name, term: m.Term, reason: m.Reason, at: now}
	if p := e.pendingPromotion; p != nil && p.To == m.Name && p.Term > m.Term && p.To == e.config.Self {
		p.Reason, e.leader.ordered = m.Reason, m.Reason == Ordered
		e.publishPending()
	}
}

// record reports a promotion to the Elector's owner.
func (e *Elector) record(p Promotion) {
	e.pendingPromotion, e.earlyPromotion = nil, nil
	e.act(Action{Kind: Promoted, Promotion: &p})
}
