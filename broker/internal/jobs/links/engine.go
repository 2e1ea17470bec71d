package links

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// roundInterval is the longest time between two rounds while the cluster has links.
	roundInterval = 500 * time.Millisecond
	// roundPause is the shortest time between two rounds, so that one round handles a burst of changes.
	roundPause = 10 * time.Millisecond
	// pausePerPlan lengthens the pause after a round to this multiple of the time that the round spent
	// in Plan. Plan holds the topology's read lock, and its cost grows with the number of links. Without
	// the longer pause, a stream of new federated queues would keep the lock busy.
	pausePerPlan = 9
	// startGrace is how long a starting broker may keep its links while it does not serve clients yet.
	startGrace = 3 * time.Second
	// maxChanges limits the assignments that one commit changes.
	maxChanges = 1000
)

// Replica holds the methods of metadata.Store that only the engine needs. They are documented there.
type Replica interface {
	LinksChanged() <-chan struct{}
	CatchUp(ctx context.Context) error
	ReachLeader(ctx context.Context) error
	LeadingTerm() uint64
	Unreachable() map[string]time.Time
}

// HostConfig holds the engine's dependencies that links don't see.
type HostConfig struct {
	Replica Replica
	// Serves reports whether this broker serves clients, and is well. Only such a broker runs links.
	Serves func() bool
	// PlanMore, if not nil, returns further links. It has the same duties as Plan.
	PlanMore func(*topology.State) []link.Spec
	// Shovels maps the name of each static shovel of this broker to its keys, in JSON.
	Shovels map[string]string
}

// Engine runs the links that are assigned to this broker. On the topology's leader it also assigns
// the links of the whole cluster.
type Engine struct {
	config link.Config
	host   HostConfig
	views  viewCache
	wake   chan struct{} // signals that a link's goroutine has ended
	cancel context.CancelFunc
	done   chan struct{} // closed when the engine's goroutine has ended
	// cleanUps holds the goroutines of cleanUpAfter.
	cleanUps sync.WaitGroup

	// The engine's goroutine owns these fields. After that goroutine has ended, HandOver owns them.
	lease  lease
	leader leader
	// lastLinks holds the links that cleanUpAsLeader has last seen.
	lastLinks []*planned
	// graceEnds is when startGrace ends. It is zero once the broker has served clients.
	graceEnds time.Time
	// released maps a link to the number of an assignment that this broker has asked to delete. Such a
	// link must not start again, because a delete request that has timed out may still be applied.
	released map[linkstate.LinkID]uint64

	// Only the engine's goroutine changes the runners, so it reads them without the lock.
	mu struct {
		sync.Mutex
		runners map[linkstate.LinkID]*runner
	}
}

// Start returns an engine that runs until ctx ends or Stop is called. The caller must call Stop.
func Start(ctx context.Context, config link.Config, host HostConfig) *Engine {
	if host.PlanMore == nil {
		return start(ctx, config, host, Plan)
	}
	return start(ctx, config, host, func(s *topology.State) []link.Spec {
		return append(Plan(s), stopAfterTakeover(s, host.PlanMore(s))...)
	})
}

func start(ctx context.Context, config link.Config, host HostConfig, plan func(*topology.State) []link.Spec) *Engine {
	e := &Engine{
		config: config, host: host, views: viewCache{metadata: config.Metadata, plan: plan},
		wake: make(chan struct{}, 1), done: make(chan struct{}),
		lease: lease{replica: host.Replica}, graceEnds: time.Now().Add(startGrace), released: make(map[linkstate.LinkID]uint64),
	}
	e.views.static = shovels.Configured{Broker: config.Name, Values: host.Shovels}
	e.mu.runners = make(map[linkstate.LinkID]*runner)
	ctx, e.cancel = context.WithCancel(ctx)
	go e.run(ctx)
	return e
}

// Stop stops this broker's links and waits for them. It is idempotent.
func (e *Engine) Stop() {
	e.cancel()
	<-e.done
}

// HandOver calls Stop, and then gives this broker's links back, so that other brokers continue them
// at once. If ctx ends first, they continue after reassignAfter.
func (e *Engine) HandOver(ctx context.Context) {
	e.Stop()
	for ctx.Err() == nil {
		ops := e.appendReleases(nil, e.views.current(), false)
		if len(ops) == 0 || !e.commit(ctx, ops) {
			return
		}
	}
}

// run does a round after each change. Without links it has no timer.
func (e *Engine) run(ctx context.Context) {
	defer close(e.done)
	defer e.cleanUps.Wait()
	defer e.stopAll(ctx)
	for {
		var next <-chan time.Time
		if e.round(ctx) {
			next = time.After(roundInterval)
		}
		select {
		case <-next:
		case <-e.wake:
		case <-e.host.Replica.LinksChanged():
		case <-ctx.Done():
		}
		pause := pausePerPlan * time.Duration(e.views.spent.Swap(0))
		if base.Sleep(ctx, min(max(pause, roundPause), renewEvery)) != nil {
			return
		}
		discardSignal(e.wake) // The coming round covers all signals so far.
		discardSignal(e.host.Replica.LinksChanged())
	}
}

func discardSignal(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}

// round brings this broker's links in line with the topology. It returns false if there is nothing to
// do until the topology changes.
func (e *Engine) round(ctx context.Context) (busy bool) {
	v, serves := e.views.current(), e.host.Serves()
	e.cleanUpAsLeader(ctx, v)
	if len(v.wanted)+len(v.assigned)+len(e.mu.runners)+len(v.staticUpdates) == 0 && !slices.Contains(v.withdrawn, e.config.Name) {
		e.lease.drop()
		return false
	}
	if serves {
		e.graceEnds = time.Time{}
	} else if time.Now().Before(e.graceEnds) {
		return true
	}
	own := e.own(v, serves)
	e.stopOthers(ctx, v, own)
	if len(own) > 0 {
		e.lease.keep(ctx)
		held := e.lease.valid()
		v = e.views.current() // Read the topology again, because acquiring a lease brings the local topology up to date.
		own = e.own(v, serves)
		e.stopOthers(ctx, v, own)
		if held {
			e.startMissing(v, own)
		}
	} else if len(e.mu.runners) == 0 {
		e.lease.drop()
	}
	ops := e.appendReleases(slices.Clone(v.staticUpdates), v, serves)
	changes := e.leader.decide(time.Now(), e.host.Replica.LeadingTerm(), v, e.host.Replica.Unreachable())
	for _, c := range changes[:min(len(changes), maxChanges)] {
		ops = topology.AppendAssignLink(ops, c.id, c.replaces, c.broker, c.revoked)
	}
	if len(ops) > 0 {
		e.commit(ctx, ops)
	}
	return true
}

// own returns the links that this broker should run, with the numbers of their assignments.
func (e *Engine) own(v *view, serves bool) map[linkstate.LinkID]uint64 {
	own := make(map[linkstate.LinkID]uint64)
	for _, l := range v.wanted {
		if a := v.assigned[l.id]; serves && a.Broker == e.config.Name && !a.Revoked && e.released[l.id] != a.Number {
			own[l.id] = a.Number
		}
	}
	return own
}

// stopOthers stops the runners that are outdated, and forgets them once they have ended.
func (e *Engine) stopOthers(ctx context.Context, v *view, own map[linkstate.LinkID]uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	for id, r := range e.mu.runners {
		if number, isOwn := own[id]; !isOwn || !r.matches(v.byID[id], number) {
			r.stop()
		}
		r.sample(now)
		if r.stopping && r.idle() {
			delete(e.mu.runners, id)
			e.cleanUpAfter(ctx, r, v)
		}
	}
}

// startMissing starts the links that have no goroutine. A link's new runner waits until the old one
// has ended.
func (e *Engine) startMissing(v *view, own map[linkstate.LinkID]uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range base.Sorted(maps.Keys(own), linkstate.LinkID.Compare) {
		if v.byID[id].Describe.Static && len(v.staticUpdates) > 0 {
			continue // The record may be from a former configuration.
		}
		if e.mu.runners[id] == nil {
			e.mu.runners[id] = newRunner(v.byID[id], own[id], &e.config)
		}
		if r := e.mu.runners[id]; r.idle() && !r.stopping {
			r.start(e.lease.held, e.wakeUp)
		}
	}
}

func (e *Engine) wakeUp() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// appendReleases appends the ops that give back the links that this broker has stopped. It also tells
// the leader whether this broker accepts assignments of links.
func (e *Engine) appendReleases(ops []byte, v *view, serves bool) []byte {
	// A broker withdraws only together with its last releases. Otherwise the leader would revoke its links first, and a
	// broker whose disk hangs would never learn the numbers with which to give them back.
	mayWithdraw := len(v.wanted) > 0 && len(e.mu.runners) == 0
	if withdrawn := slices.Contains(v.withdrawn, e.config.Name); withdrawn == serves && (serves || mayWithdraw) {
		ops = topology.AppendWithdrawBroker(ops, e.config.Name, !serves)
	}
	maps.DeleteFunc(e.released, func(id linkstate.LinkID, number uint64) bool { return v.assigned[id].Number != number })
	own := e.own(v, serves)
	for id, a := range v.assigned {
		if a.Broker == e.config.Name && own[id] == 0 && e.mu.runners[id] == nil {
			e.released[id] = a.Number
		}
	}
	ids := base.Sorted(maps.Keys(e.released), linkstate.LinkID.Compare)
	for _, id := range ids[:min(len(ids), maxChanges)] {
		ops = topology.AppendAssignLink(ops, id, e.released[id], "", false)
	}
	return ops
}

// commit reports whether the ops were applied. If not, the next round decides again.
func (e *Engine) commit(ctx context.Context, ops []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, link.RequestTimeout)
	defer cancel()
	_, err := e.config.Metadata.Change(ctx, ops)
	if err != nil {
		e.config.Logger.Debug("can't change the assignments of links yet", "err", err)
	}
	return err == nil
}

// stopAll stops all links and waits for them.
func (e *Engine) stopAll(ctx context.Context) {
	e.stopOthers(ctx, nil, nil)
	for _, r := range e.mu.runners {
		<-r.done
	}
	e.stopOthers(ctx, nil, nil)
	e.lease.drop()
}
