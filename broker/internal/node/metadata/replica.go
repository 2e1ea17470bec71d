package metadata

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// Entries is the interface for releasing the topology's log entries. The state never refers back to an
// applied entry, and a restart replays only the entries above the checkpoint.
type Entries interface {
	// Release releases entries. They stay readable until a checkpoint covers them.
	Release(g entry.GroupID, indexes ...uint64)
	// ReleaseExcept releases the entries below the checkpoint, except those for which live returns true.
	ReleaseExcept(g entry.GroupID, live func(index uint64) bool)
}

// replica is the topology's raft group on this broker. Every connection reads its state. The
// group's loop calls the replica's methods.
type replica struct {
	store  *Store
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
	effects     topology.Effects
	onEvents    func([]topology.Event) // see WatchEvents
	results     ownResults
	quorums     smallestQuorums
	relocations relocations
	formatLevel atomic.Uint64 // the state's format level, readable without mu
	// members is the list last passed to OnMembers. The field aligned holds the time at which
	// alignMembers last checked the member list.
	members *topology.Members
	aligned time.Time
	// proposing is true while a submission made by propose is in flight.
	proposing atomic.Bool
	version   atomic.Uint64
	// started is true once clients may be served: see Store.ForgetTransient.
	started atomic.Bool
	// announced is the applied index that was last sent to the other brokers.
	announced uint64
	// linksChanged is described at Store.LinksChanged. linksVersion is the version of the links and
	// their assignments at the time of the last signal on that channel.
	linksChanged chan struct{}
	linksVersion uint64

	mu struct {
		sync.RWMutex
		state           *topology.State
		routesChangedAt uint64 // no later entry has changed a route
	}
	// applied is notified after every applied entry.
	applied base.Signal
}

// open initializes the replica. Its loop does not run yet.
func (m *Store) open(state *topology.State) {
	r := &m.replica
	r.store, r.linksChanged = m, make(chan struct{}, 1)
	r.loop = raftgroup.New(m.LoopConfig)
	r.server = gateway.NewServer(r.loop, entry.Topology, m.Cluster.Peers.Living)
	r.server.Handle(readIndexes{replica: r})
	r.quorums.open(state)
	r.mu.state, r.members = state, state.Members()
	r.formatLevel.Store(state.FormatLevel())
	r.mu.routesChangedAt = state.Applied()
	r.loop.SetMachine(r)
}

// Join attaches the replica's raft node, checkpointer and log.
func (m *Store) Join(node *replicate.Node, checkpoints *raftgroup.Checkpointer, entries Entries) {
	r := &m.replica
	r.node, r.checkpoints, r.entries = node, checkpoints, entries
	checkpoints.SetState(r)
}

// Loop returns the loop that owns the replica. The method Server returns the server that handles all
// brokers' gateways while this broker leads.
func (m *Store) Loop() *raftgroup.Loop                { return m.replica.loop }
func (m *Store) Server() *gateway.Server              { return m.replica.server }
func (m *Store) Node() *replicate.Node                { return m.replica.node }
func (m *Store) Checkpoints() *raftgroup.Checkpointer { return m.replica.checkpoints }

// View runs f on the local topology under a read lock. f must not block. It may retain only the
// records of queues and exchanges, which are immutable.
func (m *Store) View(f func(*topology.State)) {
	r := &m.replica
	r.mu.RLock()
	defer r.mu.RUnlock()
	f(r.mu.state)
}

// Version returns a number that changes with every change of the topology.
func (m *Store) Version() uint64 { return m.replica.version.Load() }

// Change proposes ops to the topology's leader and waits until they are applied locally. It then
// waits up to a second for all living brokers to apply them, and skips the others. It returns their results, even if the leader
// changes. After an error the ops may have been applied, or may still be, but are not resent to a later leader.
func (m *Store) Change(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	hasOps := len(ops) > 0
	o, err := m.commit(ctx, ops)
	if err != nil {
		return nil, err
	}
	if hasOps && o.Topology == nil {
		return nil, errResultsLost
	}
	if err := m.enforce(ctx, o.Index); err != nil {
		return nil, err
	}
	return o.Topology, nil
}

// CatchUp waits until every topology change committed so far is applied locally.
func (m *Store) CatchUp(ctx context.Context) error {
	_, err := m.commit(ctx, raftgroup.TakeOps())
	return err
}

// commit is like Change, but does not wait for other brokers to apply the ops, and their results may be lost.
func (m *Store) commit(ctx context.Context, ops []byte) (raftgroup.Outcome, error) {
	if len(ops) > 0 && m.FormatLevel() < topology.LowestLevel { // For example, a queue expires while this broker starts.
		if err := m.AwaitFormatLevel(ctx, topology.LowestLevel); err != nil {
			return raftgroup.Outcome{}, err
		}
	}
	g, r := m.Gateways.Get(entry.Topology), &m.replica
	done := r.results.expect(g.Session)
	defer done()
	submission := &gateway.Submission{Ops: m.withAuthor(ctx, ops)}
	o, err := g.Await(ctx, submission)
	if err == nil {
		err = r.await(ctx, o.Index)
	}
	if own, found := r.results.take(submission.Sequence()); found {
		o = own
		tellJournaled(ctx, o.Topology)
	}
	return o, err
}

// await waits until the entry at index is applied here.
func (r *replica) await(ctx context.Context, index uint64) error {
	if err := r.store.Await(ctx, func(s *topology.State) bool { return s.Applied() >= index }); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// AppendBatch implements raftgroup.StateMachine, and so do the methods below.
func (r *replica) AppendBatch(dst []byte, now int64) []byte { return topology.AppendBatch(dst, now) }

func (r *replica) Proposed() {}

func (r *replica) AppendSubmission(dst []byte, s entry.SessionID, seq uint64, ops []byte) []byte {
	return topology.AppendSubmission(dst, s, seq, ops)
}

func (r *replica) Apply(term, index uint64, payload []byte) error {
	r.checkpoints.EntryApplied(term, index, len(payload))
	fx := &r.effects
	fx.Reset()
	r.mu.Lock()
	r.mu.state.SetTerm(term)
	err := r.mu.state.Apply(index, payload, fx)
	r.results.keep(index, fx.Results)
	if fx.Changed {
		r.outdateRoutes()
	}
	r.formatLevel.Store(r.mu.state.FormatLevel())
	r.noteMembers()
	r.noteLinks()
	r.store.revive(fx.QueuesAdded)
	r.store.discard(fx.QueuesDeleted, fx.VhostsDeleted)
	r.applied.Notify()
	r.mu.Unlock()
	if err != nil {
		return err
	}
	r.toRelease = append(r.toRelease, index)
	r.relocated(index, fx.QueuesRelocated)
	r.historiesBound(index, fx.HistoriesBound)
	if fx.Changed {
		r.quorums.change(fx.QueuesAdded, fx.QueuesDeleted)
		r.version.Add(1)
	}
	if len(fx.QueuesConfigured) > 0 && r.isCurrent() {
		r.store.applyPolicies(fx.QueuesConfigured)
	}
	if fx.MQTTChanged {
		r.store.mqttChanged(fx.FormerHolders, false)
	}
	if fx.TracesChanged || len(fx.VhostsDeleted) > 0 {
		r.store.tracesChanged()
	}
	r.store.audit(fx.Journaled)
	if len(fx.Events) > 0 {
		r.onEvents(fx.Events)
		fx.Events = nil
	}
	if fx.LimitsChanged {
		r.store.Cluster.Statuses.AnnounceSoon() // The other brokers need the local usage to enforce the limits.
	}
	if len(fx.QueuesDeleted) > 0 {
		r.store.Observer.OnQueuesDeleted(fx.QueuesDeleted)
	}
	if len(fx.UsersDeleted)+len(fx.VhostsDeleted) > 0 {
		r.store.Observer.OnDeleted(fx.UsersDeleted, fx.VhostsDeleted)
	}
	for i := range fx.Results {
		o := &fx.Results[i]
		r.loop.Complete(o.Session, o.Sequence, index, raftgroup.Outcome{Topology: o.Ops, Index: index})
	}
	return nil
}

// outdateRoutes must run before a refresh sees the entry as applied, so that no connection keeps a cached route
// from before it. The version must rise again after the relocations are counted. REQUIRES: mu held.
func (r *replica) outdateRoutes() {
	r.mu.routesChangedAt = r.mu.state.Applied()
	r.version.Add(1)
}

func (r *replica) AfterRound() {
	if applied := r.mu.state.Applied(); applied != r.announced {
		r.announce()
	}
	if r.node != nil && !r.quorums.known.Load() {
		// Applying an entry of the leader's term proves that this replica has caught up.
		if s := r.node.Status(); s.Leader != 0 && s.Applied.Term == s.Term {
			r.quorums.known.Store(true)
			queues := r.mu.state.AllQueues()
			r.store.applyPolicies(queues)
			r.store.warnOfDrops(queues...)
			r.warnOfFormerRules()
		}
	}
	r.raiseFormatLevel()
	if !r.mu.state.IsBelowLowestLevel() {
		r.alignMembers()
		r.releaseHeld()
	}
	r.server.AfterRound()
	r.release()
	r.checkpoints.AfterRound(r.loop)
}

// isCurrent reports whether the local topology has caught up since this broker started. A stale
// topology may contain deleted policies, and applying those could drop messages.
func (r *replica) isCurrent() bool { return r.node == nil || r.quorums.known.Load() }

// release releases the applied entries.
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

func (r *replica) announce() {
	r.shareView()
	r.announced = r.mu.state.Applied()
	r.store.Cluster.Applied.Announce(r.announced, r.flushed(), r.phase())
}

func (r *replica) Lead(term uint64) {
	r.server.Lead()
	r.store.Gateways.Get(entry.Topology).SetLeader(r.store.Layout.Self(), term)
}

func (r *replica) Follow() { r.server.Follow() }

// NextDue sets no deadline. The leader's work on the member list and the format level is not urgent,
// so that work can wait for the occasional tick that even a quiescent loop gets.
func (r *replica) NextDue() (due time.Time, idle bool) {
	return time.Time{}, r.server.Idle() && (r.loop.Term() == 0 || (!r.proposing.Load() && len(r.mu.state.Relocating()) == 0))
}

func (r *replica) LoopEnded(error) {
	r.applied.Notify()
	r.relocations.flushed.Notify()
}

// Snapshot needs no lock, because only the loop's goroutine changes the state.
func (r *replica) Snapshot() func(io.Writer) error { return r.mu.state.Snapshot() }

// Weight counts only the queues, at about 100 bytes each.
func (r *replica) Weight() int64 { return 100 * int64(r.mu.state.QueueCount()) }

// Restore reads a state that another broker has sent.
func (r *replica) Restore(at entry.Position, in io.Reader) (adopt func(), err error) {
	state, err := topology.Restore(in)
	if err != nil {
		return nil, fmt.Errorf("checkpoint of the topology at %v: %w", at, err)
	}
	if state.Applied() != at.Index {
		return nil, fmt.Errorf("checkpoint of the topology at %v: its state has a different applied index, %d", at, state.Applied())
	}
	return func() { r.adopt(state) }, nil
}

// Installed is called once the adopted checkpoint is written to the log.
func (r *replica) Installed() {
	if r.entries != nil {
		r.trim()
	}
}

// adopt switches to a received state. It also performs the side effects that the skipped entries
// would have had on queues, users and vhosts.
func (r *replica) adopt(state *topology.State) {
	r.mu.Lock()
	old := r.mu.state
	state.Replace(old)
	r.mu.state = state
	r.outdateRoutes()
	r.formatLevel.Store(state.FormatLevel())
	r.noteMembers()
	r.noteLinks()
	added, deleted := missing(state, old), missing(old, state)
	r.store.revive(added)
	r.store.discard(deleted, emptiedVhosts(old, state))
	r.applied.Notify()
	r.mu.Unlock()
	r.quorums.change(added, deleted)
	r.version.Add(1)
	r.relocated(state.Applied(), differences(old, state))
	if r.isCurrent() {
		r.store.applyPolicies(state.AllQueues())
	}
	r.store.Observer.OnDeleted(nil, nil)
	r.store.Observer.OnQueuesDeleted(deleted)
	r.store.mqttChanged(nil, true)
	r.store.tracesChanged()
	r.store.Cluster.Statuses.AnnounceSoon() // The limits may have changed.
}

// emptiedVhosts returns the vhosts of the old state that have kept none of their queues. A checkpoint
// doesn't tell such a vhost from one that was deleted and created again.
func emptiedVhosts(old, state *topology.State) (names []string) {
	kept := make(map[string]bool)
	for _, q := range old.AllQueues() {
		kept[q.Vhost] = kept[q.Vhost] || state.QueueByID(q.ID) != nil
	}
	for _, vhost := range old.Vhosts() {
		if !kept[vhost.Name] {
			names = append(names, vhost.Name)
		}
	}
	return names
}

// missing returns the queues of the first state that the second lacks.
func missing(from, in *topology.State) (queues []*topology.Queue) {
	for _, q := range from.AllQueues() {
		if in.QueueByID(q.ID) == nil {
			queues = append(queues, q)
		}
	}
	return queues
}
