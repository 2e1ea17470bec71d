package elect

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Role is this broker's raft role in the group. The values match replicate.Role.
type Role uint8

// The roles.
const (
	Follower Role = iota
	PreCandidate
	Candidate
	Leader
)

// LocalState is this broker's own state in the group.
type LocalState struct {
	Role Role
	// Term is raft's current term.
	Term uint64
	// Leader is the name of the leader that raft knows, "" for none.
	Leader string
	// Last is the position of raft's last entry, durable or not. Voters compare this position.
	Last entry.Position
	// Fence is a raft term. This member durably refuses all leaders of lower terms, because a Fence
	// action told it to. A refused leader cannot append anything after the position LocalState.Last.
	Fence uint64
	// OldestWrite is the start time of the log's oldest unsynced write, or zero.
	OldestWrite time.Time
	// SmallestQuorum is the smallest ack quorum in use in the group, or 0 for the
	// majority. If 1 < SmallestQuorum < majority, election rounds wait until the voters report log
	// positions that a fence has made final.
	SmallestQuorum int
	// QuorumAssumed is true while SmallestQuorum is only the worst case, because this broker has yet to
	// learn the queues' quorums. This broker then waits for fences, but does not ask the others to.
	QuorumAssumed bool
	// Missed maps a broker's name to the number of living brokers that can't reach that broker. The map
	// is nil if all links work. It may include brokers that don't vote, and must not be changed.
	Missed map[string]int
	// Mirrors is the leader's view of the other voters. The list may be incomplete. The caller may
	// reuse the slice after SetState returns.
	Mirrors []Mirror
}

// Mirror is the leader's view of another voter.
type Mirror struct {
	Name string
	// Match is the highest index that the mirror is known to have.
	Match uint64
	// Active is true if the mirror answered within an election timeout.
	Active bool
}

// voter is this broker's view of one voter, which may be this broker itself.
type voter struct {
	name string
	// up is true if the backbone reaches the voter. stopping is true if the voter has
	// begun to shut down since it came up. A stopping voter would hand over any leadership at once.
	up, stopping bool
	upAt         time.Time // when the voter last came up

	// These fields hold the log position that the voter last reported. positionAt is when the report
	// arrived, or zero if the position is no longer valid.
	positionAt                              time.Time
	round, term                             uint64
	last                                    entry.Position
	fenced, needsFences, unfit, campaigning bool
	fencedSince                             time.Time
	// leaderAliveAt is when the voter last objected to an election round with a LeaderAlive message.
	leaderAliveAt time.Time

	// These fields are maintained only on the leader. activeAt is when the voter was last active.
	// caughtUpSince is when the voter began to be alive, well and caught up, or zero. Caught up means
	// at most caughtUp entries behind. transferredAt is when the voter was last given leadership.
	match                                  uint64
	activeAt, caughtUpSince, transferredAt time.Time
	// missedSince is when this voter, though alive, became unreachable for other brokers, or zero.
	// missedAt is the latest time at which the voter had been unreachable for at least missedTime.
	missedSince, missedAt time.Time

	// losses counts how often the voter was lost while leading. lostAt is the time of the last loss.
	losses int
	lostAt time.Time
}

// If the gap between two inputs exceeds stallAfter, this broker assumes that its own process was
// paused. The leader's silence then proves nothing. The Elector's owner must call Tick at intervals
// shorter than stallAfter.
const stallAfter = 150 * time.Millisecond

// drainTime is how long stale messages may keep arriving after a pause.
const drainTime = 20 * time.Millisecond

// Elector watches the leader of one group on one broker. One goroutine owns it.
type Elector struct {
	config Config
	voters []voter
	// self is this broker's index in voters, -1 for a learner.
	self  int
	local LocalState
	// lastInput is when the last input came. After a pause, received positions are ignored until the
	// time staleUntil, because they may be old.
	lastInput, staleUntil time.Time

	leader  leader
	timeout adaptiveTimeout
	backoff backoff
	// fenceTerm is the term of the last Fence action. This broker ignores leaders of terms below
	// refusedBelow, which may be higher than fenceTerm during a round.
	// Invariant: fenceTerm <= refusedBelow.
	fenceTerm, refusedBelow uint64
	round                   *round
	// lastCampaign is this broker's latest campaign.
	lastCampaign campaign
	// transferring is the last leadership transfer that this broker or a leader announced.
	transferring announcedTransfer
	// stopping is true while this broker is being stopped. stoppingSentAt is when this broker last sent
	// a Stopping message.
	stopping       bool
	stoppingSentAt time.Time
	// pendingPromotion is a promotion (a change of leader) that this broker observed. The Elector does
	// not publish it before the time pendingUntil, because the new leader may still report the promotion
	// itself. earlyPromotion holds a new leader's report that arrived before that leader's first beat.
	pendingPromotion *Promotion
	pendingUntil     time.Time
	earlyPromotion   *Promotion

	actions []Action
}

// New returns the elector of a group, with no leader known and every peer down.
//
// Errors: errConfig.
func New(config Config, now time.Time) (*Elector, error) {
	if err := config.validate(); err != nil {
		return nil, err
	}
	e := &Elector{config: config, lastInput: now, leader: leader{heardAt: now, silentSince: now}}
	e.setVoters(config.Voters)
	return e, nil
}

func (e *Elector) setVoters(names []string) {
	before := e.voters
	e.voters = make([]voter, len(names))
	e.self = slices.Index(names, e.config.Self)
	for i, name := range names {
		e.voters[i].name = name
		if was := slices.IndexFunc(before, func(v voter) bool { return v.name == name }); was >= 0 {
			e.voters[i] = before[was]
		}
	}
}

// SetVoters changes the voters. The list begins with the preferred leader. A new voter counts as down
// until PeerUp is called for it.
//
// Errors: errConfig.
func (e *Elector) SetVoters(now time.Time, voters []string) error {
	if err := validVoters(voters); err != nil {
		return err
	}
	e.setVoters(voters)
	e.step(now)
	return nil
}

// SetListeners changes Config.Listeners.
func (e *Elector) SetListeners(names []string) { e.config.Listeners = names }

// SetState reports this broker's state in the group. The owner calls it at each tick and whenever
// raft may have changed the state. If there are other inputs at the same moment, SetState comes first.
func (e *Elector) SetState(now time.Time, local LocalState) {
	e.noteInput(now)
	mirrors := local.Mirrors
	local.Mirrors = nil
	e.local = local
	switch {
	case local.Role == Leader && local.Term >= e.leader.term:
		if e.leader.name != e.config.Self || e.leader.term != local.Term {
			e.setLeader(now, e.config.Self, local.Term)
		}
		e.leader.heardAt, e.leader.silentSince = now, now
		e.updateMirrors(now, mirrors)
		e.updateMissed(now)
	case e.leader.name == e.config.Self:
		e.clearLeader(now)
	}
	if local.Role != Leader && local.Leader != "" && local.Leader != e.config.Self && local.Term >= e.fenceTerm &&
		(local.Term > e.leader.term || (local.Term == e.leader.term && e.leader.name == "")) {
		e.setLeader(now, local.Leader, local.Term)
	}
	e.step(now)
}

// Tick advances time. The owner calls it every 10 to 50 ms unless the group is quiescent, and also
// at the time that NextTick returns. Before each call, the owner passes in any received messages.
func (e *Elector) Tick(now time.Time) {
	e.noteInput(now)
	e.step(now)
}

// noteInput records the time of an input. A gap above stallAfter means that this broker was paused.
// The silence of other brokers then proves nothing, because their messages may still be unread.
func (e *Elector) noteInput(now time.Time) {
	if gap := now.Sub(e.lastInput); gap > stallAfter {
		e.leader.silentSince, e.staleUntil = now, now.Add(drainTime)
		for i := range e.voters {
			e.voters[i].caughtUpSince = time.Time{}
		}
	}
	e.lastInput = now
}

// NextTick returns the time of an extra Tick, or zero if the next regular tick is soon enough.
func (e *Elector) NextTick() time.Time {
	if e.round != nil {
		return e.lastInput.Add(5 * time.Millisecond)
	}
	silence := e.leader.silentSince.Add(e.toleratedSilence(e.lastInput, e.config.Timing.LeaderTimeout))
	if e.Leads() || !silence.Before(e.lastInput.Add(BeatInterval)) {
		return time.Time{}
	}
	return silence
}

// step does whatever is due.
func (e *Elector) step(now time.Time) {
	if e.pendingPromotion != nil && !now.Before(e.pendingUntil) {
		e.publishPending()
	}
	if e.stopping && e.self >= 0 && now.Sub(e.stoppingSentAt) >= BeatInterval {
		e.stoppingSentAt = now
		e.broadcast(Message{Kind: Stopping, Term: e.local.Term})
	}
	switch {
	case e.self < 0:
		e.closeRound() // A learner only listens.
	case e.Leads():
		e.actAsLeader(now)
	case e.local.Role == Leader:
		// Another broker leads in a higher term, and raft will soon learn of that term.
	case e.round != nil:
		e.decide(now)
	case e.isLeaderMissing(now, e.config.Timing.LeaderTimeout):
		e.openRound(now, 0)
		e.decide(now)
	}
}

// Receive handles a message from the named broker.
func (e *Elector) Receive(now time.Time, from string, m Message) {
	e.noteInput(now)
	if from == e.config.Self || m.Group != e.config.Group {
		return
	}
	v := e.voter(from)
	if v == nil {
		e.answerUnknown(now, from, m)
		return
	}
	switch m.Kind {
	case LeaderMissing:
		if !now.Before(e.staleUntil) { // Skip a message that may be stale; the sender repeats it.
			e.receivePosition(now, v, m)
		}
	case LeaderAlive:
		if m.Name == from {
			e.hearLeader(now, from, m.Term)
		}
		v.leaderAliveAt, v.positionAt = now, time.Time{}
	case Transferring:
		e.receiveTransfer(now, m)
		v.stopping = v.stopping || m.Reason == HandedOver
	case Stopping:
		v.stopping = true
	case Elected:
		e.receivePromotion(now, from, m)
	}
	e.step(now)
}

// PeerUp records that the backbone reaches a broker.
func (e *Elector) PeerUp(now time.Time, name string) {
	e.noteInput(now)
	if v := e.voter(name); v != nil && !v.up {
		v.up, v.stopping, v.upAt = true, false, now
		if e.round != nil && name != e.config.Self {
			e.send(name, e.positionMessage(now))
		}
	}
	e.step(now)
}

// PeerDown records that the backbone lost the route to a broker, or that the broker
// announced its stop.
func (e *Elector) PeerDown(now time.Time, name string) {
	e.noteInput(now)
	if v := e.voter(name); v != nil {
		v.up, v.stopping, v.positionAt, v.fenced, v.leaderAliveAt = false, false, time.Time{}, false, time.Time{}
	}
	e.backoff.lost(name)
	if name == e.leader.name && name != e.config.Self {
		e.leader.routeLostAt = now
	}
	e.step(now)
}

// Actions appends the actions requested since the last call to dst.
func (e *Elector) Actions(dst []Action) []Action {
	dst = append(dst, e.actions...)
	clear(e.actions)
	e.actions = e.actions[:0]
	return dst
}

// Leads reports whether this broker leads the group and has heard of no leader of a higher term. If
// a leader's process was paused, its Elector may hear of the new leader before raft does. The broker
// may send beats, confirms and deliveries only while Leads is true.
func (e *Elector) Leads() bool { return e.local.Role == Leader && e.leader.name == e.config.Self }

// RefusesBelow returns the lowest term whose leader this broker accepts, or 0 if the broker accepts
// every leader. The owner must drop appends, heartbeats and snapshots of lower terms. Once a majority
// agrees that the leader is lost, that leader's messages only disturb the election: each message
// would end this broker's candidacy and change this broker's log position. Unlike a Fence, the
// refusal ends when the leader is heard again.
func (e *Elector) RefusesBelow() uint64 { return e.refusedBelow }

// DisablesElectionTimeout reports whether raft's ticks must not start elections. There are two reasons:
//   - The group's smallest ack quorum requires fenced positions (see the package documentation), and
//     raft would elect a mirror without comparing those positions.
//   - The leader is quiescent, and sends raft no heartbeats. This holds only for a voter, whose elector
//     notices if that leader is lost. A broker that is being removed has only raft's timeout for that,
//     and refuses its vote until then.
func (e *Elector) DisablesElectionTimeout() bool {
	return (e.local.Role != Leader && e.needsFences()) || (e.self >= 0 && e.LeaderQuiescent())
}

func (e *Elector) voter(name string) *voter {
	for i := range e.voters {
		if e.voters[i].name == name {
			return &e.voters[i]
		}
	}
	return nil
}

// majority returns how many votes elect a leader.
func (e *Elector) majority() int { return len(e.voters)/2 + 1 }

// unfit reports whether this broker should lead only as a last resort: its log hangs, or it is sick or being stopped.
func (e *Elector) unfit(now time.Time) bool {
	return e.stopping || hangs(now, e.local.OldestWrite, e.config.Timing.DiskHang) || e.config.IsSick(e.config.Self)
}
