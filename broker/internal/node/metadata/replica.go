package metadata

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/registry"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// Entries releases the topology's log entries, which tells the log that it may reclaim their space. Every applied
// entry can be released. The state never refers back to an applied entry, and a restart replays only the entries
// above the checkpoint.
type Entries interface {
	// Release releases entries. They stay readable until a checkpoint covers them.
	Release(g entry.GroupID, indexes ...uint64)
	// ReleaseExcept releases the entries below the checkpoint, except those for which live returns true.
	ReleaseExcept(g entry.GroupID, live func(index uint64) bool)
}

// replica is the topology's raft group on this broker. Every connection reads its state.
//
// It is the raftgroup.StateMachine of the topology's loop. In each round, the loop calls Apply for every newly
// committed entry, and then AfterRound once. Apply reacts to one change. AfterRound does the work that depends only
// on the latest state.
type replica struct {
	cluster  *cluster.Cluster
	layout   *placement.Layout
	gateways *base.Table[entry.GroupID, *gateway.Client]
	observer Observer
	jobs     loopJobs

	loop   *raftgroup.Loop
	server *gateway.Server
	// The raft node and the log entries are nil in tests without a log.
	node        *replicate.Node
	checkpoints *raftgroup.Checkpointer
	entries     Entries
	// toRelease lists the entries applied in this round. trimmed is true once the entries that were
	// written before this process started have been released.
	toRelease   []uint64
	trimmed     bool
	effects     topology.Effects       // the effects of the latest entry; Apply reuses their memory
	onEvents    func([]topology.Event) // gets the changes that this broker has submitted: see WatchEvents
	watched     entry.SessionID        // the session of those changes
	isWatching  atomic.Bool            // see SetWatching
	results     ownResults             // the results of this broker's submissions, until their callers take them
	quorums     smallestQuorums        // the ack quorums that each group's queues use
	formatLevel atomic.Uint64          // the state's format level, readable without mu
	// members is the topology's member list that was last passed to Observer.OnMembers.
	members *memberlist.Members
	// version rises with each change of the topology. Connections compare it to notice outdated routes.
	version atomic.Uint64
	// started is true once clients may be served: see Store.ForgetTransient.
	started atomic.Bool
	// caughtUp is true once this replica has applied an entry of the leader's term: see isCurrent.
	caughtUp atomic.Bool
	// announced is the applied index that was last sent to the other brokers.
	announced uint64
	// linksChanged is described at Store.LinksChanged. linksVersion is the version of the links and
	// their assignments at the time of the last signal on that channel.
	linksChanged  chan struct{}
	linksVersion  uint64
	mqttWatcher   atomic.Pointer[MQTTWatcher]
	tracesWatcher atomic.Pointer[func()]

	mu lockedState
	// applied is notified after every applied entry.
	applied base.Signal
}

// lockedState holds the applied topology and its lock. Only the topology's loop changes it, so that loop may read
// it without the lock. A received checkpoint replaces the state, so no job may keep that pointer.
type lockedState struct {
	sync.RWMutex
	state           *topology.State
	routesChangedAt uint64 // an index; no applied entry above it has changed a route
}

// view runs f under the read lock.
func (l *lockedState) view(f func(*topology.State)) {
	l.RLock()
	defer l.RUnlock()
	f(l.state)
}

// loopJobs holds the jobs that the replica calls after an entry or a round.
type loopJobs struct {
	policies     *registry.Policies
	memoryQueues *registry.MemoryQueues
	discarder    *registry.Discarder
	overdueHolds *grouping.OverdueHolds
	flushes      *Flushes
	histories    *Histories
	journal      *Journal
	admissions   *admissions
	prover       *freshness.Prover
	upkeep       *upkeep
}

// open initializes the replica. Its loop does not run yet.
func (r *replica) open(c Config, state *topology.State) {
	r.cluster, r.layout, r.gateways, r.observer = c.Cluster, c.Layout, c.Gateways, c.Observer
	r.linksChanged = make(chan struct{}, 1)
	r.loop = raftgroup.New(c.LoopConfig)
	r.server = gateway.NewServer(r.loop, entry.Topology, c.Cluster.Peers.Living)
	r.server.Handle(readIndexes{local: r})
	r.quorums.open(state)
	r.mu.state, r.members = state, state.Members()
	r.formatLevel.Store(state.FormatLevel())
	r.mu.routesChangedAt = state.Applied()
	r.loop.SetMachine(r)
}

// AppendBatch implements raftgroup.StateMachine, and so do the methods below.
func (r *replica) AppendBatch(dst []byte, _ int64) []byte {
	if r.cluster.Alone() {
		r.cluster.Clock.RecordStep()
	}
	return topology.AppendBatch(dst, r.cluster.Clock.Date().UnixNano())
}

// Proposed lets distant mirrors commit the entry by themselves: see replicate.Outbox.ShareSyncs. A change waits until all
// brokers have applied it, and they would otherwise learn of the commit one round trip later.
func (r *replica) Proposed() {
	if r.node == nil || !r.loop.HasDistantMirrors() {
		return
	}
	for _, id := range r.node.Members().Voters {
		if id != r.layout.ID() {
			r.node.Outbox().ShareSyncs(id)
		}
	}
}

func (r *replica) AppendSubmission(dst []byte, s entry.SessionID, seq uint64, ops []byte) []byte {
	return topology.AppendSubmission(dst, s, seq, ops)
}

// Apply applies a committed entry, passes its effects on, and answers the senders of its submissions.
func (r *replica) Apply(term, index uint64, payload []byte) error {
	r.checkpoints.EntryApplied(term, index, len(payload))
	fx := &r.effects
	fx.Reset()
	fx.Watched = 0
	if r.isWatching.Load() {
		fx.Watched = r.watched
	}
	if err := r.changeState(term, index, payload, fx); err != nil {
		return err
	}
	r.toRelease = append(r.toRelease, index)
	r.updateQueues(index, fx)
	r.notifyWatchers(fx)
	for i := range fx.Results {
		o := &fx.Results[i]
		r.loop.Complete(o.Session, o.Sequence, index, raftgroup.Outcome{Topology: o.Ops, Index: index})
	}
	return nil
}

// changeState applies an entry to the state. Under the same lock, it changes all that readers must see together with
// the new state. For example, cached routes become outdated, and the groups of deleted queues get those queues' records.
func (r *replica) changeState(term, index uint64, payload []byte, fx *topology.Effects) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.state.SetTerm(term)
	err := r.mu.state.Apply(index, payload, fx)
	r.results.keep(index, fx.Results)
	if fx.Changed {
		r.outdateRoutes()
	}
	r.formatLevel.Store(r.mu.state.FormatLevel())
	r.noteMembers()
	r.noteLinks()
	r.jobs.memoryQueues.Revive(fx.QueuesAdded)
	r.jobs.discarder.Discard(fx.QueuesDeleted, fx.VhostsDeleted)
	r.applied.Notify()
	return err
}

// updateQueues passes an entry's effects on queues and routes to the jobs. It skips two of them while the replica
// catches up after a start: see isCurrent.
func (r *replica) updateQueues(index uint64, fx *topology.Effects) {
	r.quorums.change(fx.QueuesAdded, nil)
	r.quorums.change(fx.QueuesConfigured, nil)
	r.relocated(index, fx.QueuesRelocated)
	r.quorums.change(nil, fx.QueuesDeleted)
	r.jobs.flushes.forget(fx.QueuesDeleted)
	// HistoriesBound lists the queues with the recent messages of the exchanges that have got a new binding.
	if len(fx.HistoriesBound) > 0 && r.isCurrent() {
		r.jobs.histories.bound(index, fx.HistoriesBound)
	}
	if fx.Changed {
		r.version.Add(1) // outdateRoutes explains this second rise.
	}
	// QueuesConfigured lists the queues whose policies may have changed.
	if len(fx.QueuesConfigured) > 0 && r.isCurrent() {
		r.jobs.policies.Apply(fx.QueuesConfigured)
	}
}

// notifyWatchers reports an entry's effects to the other parts of the broker.
func (r *replica) notifyWatchers(fx *topology.Effects) {
	if fx.MQTTChanged {
		// FormerHolders have lost their MQTT sessions. The argument false says that this list is complete.
		r.mqttChanged(fx.FormerHolders, false)
	}
	if fx.TracesChanged || len(fx.VhostsDeleted) > 0 {
		r.tracesChanged()
	}
	r.jobs.journal.audit(fx.Journaled)
	if len(fx.Events) > 0 {
		r.onEvents(fx.Events)
		fx.Events = nil
	}
	if fx.LimitsChanged {
		r.cluster.Statuses.AnnounceSoon() // The other brokers need the local usage to enforce the limits.
	}
	if len(fx.QueuesDeleted) > 0 {
		r.observer.OnQueuesDeleted(fx.QueuesDeleted)
	}
	if len(fx.UsersDeleted)+len(fx.VhostsDeleted) > 0 {
		r.observer.OnDeleted(fx.UsersDeleted, fx.VhostsDeleted)
	}
	if len(fx.RightsChanged) > 0 {
		r.observer.OnRights(fx.RightsChanged)
	}
}

// outdateRoutes raises the version, so that connections check their cached routes again. It is the first of two rises
// for one change. Apply takes these steps:
//
//  1. The version rises under the lock. If it rose only later, a refresh could see the entry as applied while a
//     connection still trusts an older route.
//  2. If the entry is a step of a relocation, relocated raises the counter Store.Relocations. That counter asks the
//     connections to submit the publishes that they have already routed.
//  3. The version rises again. A connection with cached routes checks the counter when it sees a new version. It may
//     have done so between steps 1 and 2, too early, and the second rise makes it check again.
//
// REQUIRES: mu held.
func (r *replica) outdateRoutes() {
	r.mu.routesChangedAt = r.mu.state.Applied()
	r.version.Add(1)
}

// relocated is called when the entry at index has taken a step in the relocation of queues. It starts a flush, which
// waits for the publishes that are still in flight to the old groups.
func (r *replica) relocated(index uint64, queues []topology.RelocatedQueue) {
	if len(queues) == 0 {
		return
	}
	var now []*topology.Queue
	for _, q := range queues {
		now = append(now, q.Now)
	}
	r.quorums.change(now, nil) // Ack quorums are counted by group, and a queue's group may have changed.
	r.jobs.flushes.follow(queues)
	queues = slices.Clone(queues) // The caller's topology.Effects reuses this slice.
	r.jobs.flushes.start(index, func(count uint64) { r.jobs.flushes.flush(count, queues) })
}

// AfterRound runs after each round of the loop. The jobs upkeep and overdueHolds act only on the leader.
func (r *replica) AfterRound() {
	if applied := r.mu.state.Applied(); applied != r.announced {
		r.announce()
	}
	if !r.isCurrent() && r.hasAppliedLeadersTerm() {
		r.becomeCurrent()
	}
	r.jobs.upkeep.raiseFormatLevel(r.mu.state)
	// These two jobs propose ops, so they wait until the cluster has a format level that this release writes.
	if !r.mu.state.IsBelowLowestLevel() {
		r.jobs.upkeep.alignMembers(r.mu.state, r.node)
		r.jobs.overdueHolds.Release(r.mu.state.Registry().Relocating())
	}
	r.server.AfterRound()
	r.release()
	r.checkpoints.AfterRound(r.loop)
}

// isCurrent reports whether the local topology has caught up since this broker started, that is, has applied an entry
// of the leader's term. Until then, Apply skips two jobs:
//
//   - It applies no policies to queues. A stale topology may contain deleted policies, which could drop messages.
//   - It starts no flush for a new binding of an exchange with a history, because the broker has no clients yet.
func (r *replica) isCurrent() bool { return r.node == nil || r.caughtUp.Load() }

func (r *replica) hasAppliedLeadersTerm() bool {
	s := r.node.Status()
	return s.Leader != 0 && s.Applied.Term == s.Term
}

// becomeCurrent ends the catching up, and applies the policies that Apply has left out so far.
func (r *replica) becomeCurrent() {
	r.jobs.flushes.holdAll(r.mu.state.Registry().Relocating())
	r.caughtUp.Store(true)
	queues := r.mu.state.Registry().All()
	r.jobs.policies.Apply(queues)
	r.jobs.policies.WarnOfDrops(queues...)
	r.jobs.policies.WarnOfFormerRules(r.mu.state)
}

// release releases the entries that this round has applied. Its first call also releases those below the checkpoint,
// which this process has never applied.
func (r *replica) release() {
	if r.entries != nil {
		if !r.trimmed {
			r.trimmed = true
			r.trim()
		}
		r.entries.Release(entry.Topology, r.toRelease...)
	}
	r.toRelease = r.toRelease[:0]
}

// trim releases all entries below the checkpoint.
func (r *replica) trim() {
	r.entries.ReleaseExcept(entry.Topology, func(uint64) bool { return false })
}

// Announce sends the local applied index to the other brokers.
func (m *Store) Announce() { m.replica.loop.Call(m.replica.announce) }

// announce tells the other brokers how far this one has applied and flushed, and whether it serves clients yet.
func (r *replica) announce() {
	r.shareView()
	r.announced = r.mu.state.Applied()
	r.cluster.Applied.Announce(r.announced, r.jobs.flushes.flushedUpTo(r.announced), r.phase())
}

// shareView gives the prover the facts on which a proof rests (see package freshness): the applied index, the
// topology's voters, and this broker's admission.
func (r *replica) shareView() {
	if r.node == nil {
		return
	}
	r.jobs.prover.SetView(freshness.View{Applied: r.mu.state.Applied(), Voters: r.node.Members().Voters, Admission: r.jobs.admissions.own()})
}

func (r *replica) Lead(term uint64) {
	r.server.Lead()
	r.gateways.Get(entry.Topology).SetLeader(r.layout.Self(), term)
}

func (r *replica) Follow() { r.server.Follow() }

// NextDue sets no deadline, and only reports whether the loop is idle, so that it may stop ticking. A leader is not
// idle while it proposes a new member list or format level (the job upkeep), or while a queue is being relocated. The
// periodic checks for such a proposal are not urgent, so they can wait for the occasional tick that even a quiescent
// loop gets.
func (r *replica) NextDue() (due time.Time, idle bool) {
	if !r.server.Idle() {
		return time.Time{}, false
	}
	if r.loop.Term() == 0 { // This broker doesn't lead.
		return time.Time{}, true
	}
	hasWork := r.jobs.upkeep.proposing.Load() || len(r.mu.state.Registry().Relocating()) > 0
	return time.Time{}, !hasWork
}

// LoopEnded wakes the goroutines that wait for an entry or a flush, so that they notice the loop's end.
func (r *replica) LoopEnded(error) {
	r.applied.Notify()
	r.jobs.flushes.flushed.Notify()
}
