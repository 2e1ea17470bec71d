package leaders

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/snapshot"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// election drives a group's elector (package elect) alongside the group's raft node. After each
// round of the group's loop, the election passes raft's state to the elector and carries out the
// elector's actions. The group's loop owns the election.
type election struct {
	*Config
	balanceLimiter *elect.BalanceLimiter                 // shared by all elections
	byGroup        *base.Table[entry.GroupID, *election] // all elections

	group   entry.GroupID
	loop    *raftgroup.Loop
	node    *replicate.Node
	elector *elect.Elector
	replica *snapshot.Replica
	gateway *gateway.Client

	// The fields actions, mirrors and voterMirrors are reusable buffers.
	actions      []elect.Action
	mirrors      []replicate.Mirror
	voterMirrors []elect.Mirror // the voting mirrors, with names instead of raft ids
	// leader and term are the values last reported to the gateway.
	leader string
	term   uint64
	// followed holds the same string as leader, for other goroutines to read.
	followed         atomic.Value
	waitingBeats     atomic.Int32 // see passBeat
	waitingDatagrams atomic.Int32 // see ReceiveRaftDatagram

	voters   []string                 // the voters last passed to the elector
	known    atomic.Pointer[[]string] // the same list as voters, for other goroutines to read
	changes  int                      // raft's count of membership changes when the voters were passed
	proposed proposedChange           // this broker's latest proposed change
	// Both fields identify a version of raft's members and of the cluster's layout. The field told holds the
	// version last passed to the elector. stableAt holds the latest version that needed no membership change.
	told, stableAt membershipVersion
	// The flag votes is true once this broker's replica is a voter. Until then the replica may be far behind.
	votes atomic.Bool
	// suspended is true if the elector did not run in the last round.
	suspended bool
	// quiescentAt is when the loop last became quiescent (idle). The field behind counts the ticks for
	// which this replica has lagged behind a quiescent leader.
	quiescentAt time.Time
	behind      int
	// transferredAt is when transferLeadership last tried a transfer. reportedAt is when OnRebalanced
	// was last called.
	transferredAt, reportedAt time.Time
	// completion is the latest attempt to repair this replica's streams before the group gives up another replica
	// (see shrink.go), or nil.
	completion *completion

	// checkpoints is kept for Elections.Replica.
	checkpoints *raftgroup.Checkpointer
	lastStatus  replicate.Status // raft's status when noteProgress last looked
}

func (e *election) newElector(now time.Time) (err error) {
	e.told = membershipVersion{} // The next tick tells the elector which brokers are up.
	e.elector, err = elect.New(elect.Config{
		Group: e.group, Self: e.Layout.Self(), Voters: e.voters, Jitter: e.Jitter, BalanceLimiter: e.balanceLimiter,
		IsSick: e.Health.IsSick, IsDraining: e.Layout.IsDraining,
	}, now)
	return err
}

func (e *election) setVoters(names []string) {
	e.voters = names
	e.known.Store(&names)
}

// AfterRound runs the elector after a round of the group's loop. The argument says whether that round included a
// tick. AfterRound implements raftgroup.Elections.
func (e *election) AfterRound(ticked bool) {
	if e.Lanes.Alone() { // A standalone broker needs no elector.
		e.suspended = true
		return
	}
	// A founding broker is empty, and ignores the other electors' messages until the other brokers have accepted it.
	// An election that began meanwhile could end before the preferred leader can take part. So the elector and raft's
	// own election timeout are both off during the founding. A group with one voter has no other broker to wait for.
	if e.IsFounding() && len(e.voters) > 1 {
		e.suspended = true
		e.node.DisableElectionTimeout(true)
		return
	}
	now := e.loop.Now()
	if e.suspended { // Start a new elector. The old one heard nothing, and would conclude that the leader is silent.
		e.suspended = false
		if err := e.newElector(now); err != nil {
			e.Broker.Fail(err)
			return
		}
	}
	if changes := e.node.MemberChanges().Count(); ticked || changes != e.changes {
		e.changes = changes
		e.updateVoters(now)
	}
	if ticked {
		e.proposeChange(now)
	}
	e.noteProgress()
	e.reportState(now)
	e.elector.Tick(now)
	// raft has elections of its own, which start after a timeout. The elector says when they must be off.
	e.node.DisableElectionTimeout(e.elector.DisablesElectionTimeout() || e.sitsOut())
	e.actions = e.elector.Actions(e.actions[:0])
	for i := range e.actions {
		e.perform(now, &e.actions[i])
	}
	if len(e.actions) > 0 {
		e.reportState(now)
		e.loop.Wake() // The actions have produced raft output for the loop to handle.
	}
	if ticked {
		e.Transfers.Tick(e.replica, now)
		e.askIfBehind() // A mirror that lags behind a quiescent leader asks for the rest.
	}
	if wake := e.elector.NextTick(); !wake.IsZero() {
		e.loop.WakeBy(now.Add(max(wake.Sub(now), time.Millisecond)))
	}
}

// reportState passes raft's state to the elector. It also tells the beater (which sends heartbeats)
// whether this broker leads, and tells the gateway about a new remote leader.
func (e *election) reportState(now time.Time) {
	s := e.node.Status()
	leader := e.Layout.Name(s.Leader)
	local := elect.LocalState{
		Role: elect.Role(s.Role), Term: s.Term, Leader: leader, Last: s.Last,
		Fence:       e.node.Fenced(),       // This replica refuses the leaders of lower terms.
		OldestWrite: e.Health.WriteBegan(), // It reveals a hung disk.
		Missed:      e.Routes.Missed(),     // how many brokers can't reach each broker
	}
	local.SmallestQuorum, local.QuorumAssumed = e.Broker.SmallestQuorum(e.group)
	if s.Role == replicate.Leader {
		e.mirrors = e.node.Mirrors(e.mirrors[:0])
		e.voterMirrors = e.voterMirrors[:0]
		for _, m := range e.mirrors {
			if m.Learner {
				continue
			}
			e.voterMirrors = append(e.voterMirrors, elect.Mirror{
				Name: e.Layout.Name(m.ID), Match: m.Match, Active: m.Heard,
			})
		}
		local.Mirrors = e.voterMirrors
	}
	e.elector.SetState(now, local)
	if e.elector.Leads() {
		e.Heartbeats.beater.Lead(now, elect.Beat{Group: e.group, Term: s.Term, Position: s.Last})
	} else {
		e.Heartbeats.beater.Resign(e.group)
	}
	if leader != e.leader || s.Term != e.term {
		e.leader, e.term = leader, s.Term
		e.followed.Store(leader)
		if leader != "" && s.Role != replicate.Leader {
			e.gateway.SetLeader(leader, s.Term)
		}
	}
}

// sitsOut reports whether this broker drops all raft messages: see package health. Its raft then hears no leader, and
// must neither campaign nor ask for entries.
func (c *Config) sitsOut() bool { return c.Health.SitsOut(c.Layout.Self()) }

// rejects reports whether a message comes from a leader that this mirror has agreed to replace, for example because the
// leader's disk hangs. Such a leader still sends raft's heartbeats. If this mirror accepted them, raft would follow
// that leader again, and so cancel every election.
func (e *election) rejects(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		return m.GetTerm() < e.elector.RefusesBelow()
	}
	return false
}

// perform carries out one action of the elector.
func (e *election) perform(now time.Time, a *elect.Action) {
	var err error
	switch a.Kind {
	case elect.Send:
		err = e.Lanes.Backbone().Send(backbone.Beats, a.To, elect.AppendMessage(nil, a.Message))
	case elect.ForgetLeader:
		err = e.node.ForgetLeader()
	case elect.Campaign:
		// Unless a.Term is 0, the campaign must be for exactly that term. raft campaigns for its own term plus one.
		if a.Term > 1 {
			err = e.node.RaiseTerm(a.Term - 1)
		}
		if err != nil {
			break
		}
		if a.Term == 0 || e.node.Status().Term < a.Term { // Skip a term that raft has reached already.
			err = e.node.Campaign()
		}
	case elect.TransferLeader:
		err = e.node.TransferLeader(e.voterID(a.To))
	case elect.Fence: // Refuse the leaders of all terms below a.Term.
		e.node.Fence(a.Term)
		e.reportState(now)
	case elect.Promoted:
		// The group has a new leader. The elector calls that a promotion.
		e.Promotions.add(*a.Promotion)
		// A new leader waits for each broker's gateway to resume its session, and consumers stall meanwhile. A former
		// leader that fell silent or handed over has probably stopped, so tell the group's server to wait only briefly
		// for that broker.
		suspected := ""
		if r := a.Promotion.Reason; r == elect.Silent || r == elect.HandedOver {
			suspected = a.Promotion.From
		}
		e.Servers.Get(e.group).Suspect(suspected)
	}
	if err != nil {
		e.Logger.Debug("election", "group", e.group, "action", a.Kind.String(), "to", a.To, "err", err)
	}
}

// TellCommits sends the commit index to a broker's replica immediately. Called on the group's loop.
func (e *election) TellCommits(to string) {
	layout := e.Layout
	if to == layout.Self() {
		return
	}
	e.node.Outbox().SendCommits(func(id uint64) bool { return layout.Name(id) == to })
}

// NeverReached, Switching, Heard, Transfer and HasMember implement gateway.Peers, through which the group's gateway
// server asks about the other brokers.
func (e *election) NeverReached() []string      { return e.Peers.Unmet() }
func (e *election) Switching() []string         { return e.Routes.Switching() }
func (e *election) Heard(name string) time.Time { return e.Routes.Heard(name) }
func (e *election) Transfer(to string) error    { return e.elector.TransferTo(e.loop.Now(), to) }

// HasMember reports whether the group still needs the member with the given raft id. It returns true for every id until
// the last membership change is durable, because a removed member's vote may be needed until then.
func (e *election) HasMember(id uint64) bool {
	return e.node.Members().Has(id) || !e.node.MemberChanges().Durable()
}

// ShareSyncs lets the named broker's replica commit entries before this leader does: see replicate.Outbox.ShareSyncs.
// That broker can then confirm publishes without waiting for the leader's answer. Only queue groups confirm that way,
// so the topology skips this. ShareSyncs implements gateway.Peers.
func (e *election) ShareSyncs(with string) {
	if e.group == entry.Topology {
		return
	}
	if id := e.voterID(with); id != 0 {
		e.node.Outbox().ShareSyncs(id)
	}
}

// noteProgress notifies Config.Progress, which only a standby has, if raft's status has changed. It is called after
// each round of the group's loop.
func (e *election) noteProgress() {
	if e.Progress == nil {
		return
	}
	if now := e.node.Status(); now != e.lastStatus {
		e.lastStatus = now
		e.Progress.Notify()
	}
}
