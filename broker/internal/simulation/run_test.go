package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/bus"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// patience is how long a run waits for anything, once the faults have ended.
const patience = 90 * time.Second

// errFailed ends a run whose history has a failure.
var errFailed = errors.New("the run has failed")

// run directs one seed. It lives in the clients' bubble.
type run struct {
	*stage.Actor
	plan  plan
	bus   *bus.Bus
	hosts []*host

	played         []atomic.Pointer[string] // by incident: see blow.record
	lookout        lookout
	awaitsPromise  atomic.Pointer[blow] // see cutPowerAtPromise
	membersChanged atomic.Bool          // a disk is bad, or a broker is being removed
	faulting       sync.WaitGroup       // the faults that are under way
	background     sync.WaitGroup
}

func newRun(w *world.World, seed uint64, p plan) *run {
	r := &run{plan: p, bus: bus.New(w), played: make([]atomic.Pointer[string], len(p.script))}
	r.Actor = stage.New(w, seed, r.onPromise).NewActor("director")
	r.Doubt = r.doubtPromise
	r.Commits = func(broker string) { r.took(commitSent, broker, "") }
	r.bus.Tap(r.overhear)
	r.History.Note("seed %d: %v", seed, p)
	r.History.Tell("the storm's script is:%s", describeScript(p.script))
	for i := range p.founders + p.joiners {
		r.addHost(i >= p.founders)
	}
	for _, from := range r.hosts {
		for _, to := range r.hosts {
			if from != to {
				w.SetDistance(from.Host, to.Host, p.distance/2)
			}
		}
	}
	return r
}

// play goes through the phases. It leaves the failures in the history.
func (r *run) play() {
	r.playPhases(r.prepare, r.storm, r.checkPlayed, r.calm, r.end)
}

func (r *run) playPhases(phases ...func() error) {
	for _, phase := range phases {
		if err := phase(); err != nil {
			r.fail(err)
			break
		}
	}
	for _, h := range r.hosts {
		r.noteTears(h)
	}
	r.Close()
	r.faulting.Wait()
	r.background.Wait()
	for _, h := range r.hosts {
		h.kill()
	}
}

func (r *run) fail(err error) {
	if !errors.Is(err, errFailed) {
		r.History.Fail(cmp.Or(append(r.Stuck(), "")...), err.Error())
	}
}

func (r *run) prepare() error {
	founders := r.hosts[:r.plan.founders]
	for _, h := range founders {
		h.switchOn()
	}
	if err := r.await("the cluster to form", r.checkHealth); err != nil {
		return err
	}
	if err := r.declareQueues(); err != nil {
		return err
	}
	for _, troupe := range r.plan.troupes {
		if troupe.Prepare == nil {
			continue
		}
		if err := troupe.Prepare(r.NewActor(troupe.Name)); err != nil {
			return fmt.Errorf("preparing %s: %w", troupe.Name, err)
		}
	}
	if r.plan.observed {
		return r.observe()
	}
	return nil
}

// observe gives events, the firehose and a trace their work, so that the ledger shows whether they harm a message.
func (r *run) observe() error {
	all := stage.Object{"routing_key": "#"}
	return errors.Join(
		r.Declare("observed", stage.Object{"x-max-length": 10}),
		r.Prepare(http.MethodPost, "bindings/%2F/e/amq.rabbitmq.event/q/observed", all),
		r.Prepare(http.MethodPost, "bindings/%2F/e/amq.rabbitmq.trace/q/observed", all),
		r.Prepare(http.MethodPut, "vhosts/%2F", stage.Object{"tracing": true}),
		r.Prepare(http.MethodPut, "message-traces/%2F/all", stage.Object{"bodies": true}),
	)
}

func (r *run) storm() error {
	if err := errors.Join(r.cast(), r.playScript()); err != nil {
		return err
	}
	return r.clear()
}

func (r *run) cast() error {
	r.Pace, r.MovesQueues = r.pace(), r.plan.movesQueues
	r.Begin(stage.Stormy)
	if r.MovesQueues {
		r.keepMovingQueues()
	}
	for _, troupe := range r.plan.troupes {
		troupe.Cast(r.NewActor(troupe.Name))
	}
	return nil
}

func (r *run) clear() error {
	var over atomic.Bool
	r.background.Go(func() {
		r.faulting.Wait()
		over.Store(true)
	})
	r.Begin(stage.Clearing)
	return r.await("the faults and the operator's changes to end", func() error {
		if !over.Load() {
			return errors.New("one goes on")
		}
		return r.checkHealth()
	})
}

func (r *run) calm() error {
	if err := r.await("the end of a queue's limit", r.liftParkedLimit); err != nil {
		return err
	}
	r.Begin(stage.Calm)
	return r.await("all clients to be served", r.checkActors)
}

func (r *run) end() error {
	r.Begin(stage.Ending)
	if err := r.await("all clients to finish", r.checkActors); err != nil {
		return err
	}
	if err := r.sweep(); err != nil {
		return err
	}
	r.Ledger.Judge() // It comes first, because it names the messages.
	if err := r.await("the counts to balance", r.checkCounts); err != nil {
		return err
	}
	return errors.Join(r.judgeStories(), r.await("all moves to finish", r.checkMoves), r.await("the groups to grow", r.checkGrowth))
}

// await repeats a check until it passes, or the run fails.
func (r *run) await(what string, check func() error) error {
	for end := r.World.Now() + patience; len(r.History.Failures()) == 0; r.wait(200 * time.Millisecond) {
		err := check()
		if err == nil {
			return nil
		}
		if r.World.Now() > end {
			return fmt.Errorf("waited %v for %s: %w", patience, what, err)
		}
	}
	return errFailed
}

func (r *run) checkActors() error {
	if stuck := r.Stuck(); len(stuck) > 0 {
		return fmt.Errorf("these are stuck: %v", stuck)
	}
	return nil
}

// members returns the hosts whose brokers should serve clients.
func (r *run) members() []*host {
	return slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool { return !h.started() || h.removed.Load() || h.standsBy.Load() })
}

func (r *run) servingHost() *host { return stage.Pick(r.Actor, r.members()) }

// checkHealth demands that every member serves, reaches the others, and has no alarm. A member may still count as sick.
func (r *run) checkHealth() error {
	for _, h := range r.members() {
		if !h.serves() {
			return fmt.Errorf("%s is not ready", h.Name)
		}
	}
	for _, h := range r.members() {
		status, err := r.status(h)
		if err != nil {
			return err
		}
		if status.Paused {
			return fmt.Errorf("%s keeps its clients away", h.Name)
		}
		if status.FormatLevel != topology.FormatLevel {
			return fmt.Errorf("%s is at format level %d", h.Name, status.FormatLevel)
		}
		for _, b := range status.Brokers {
			isStalled := b.Health != nil && b.Health.State == apitypes.Stalled
			if b.State != "removed" && (!b.Running || b.Alarm != "" || isStalled) {
				return fmt.Errorf("%s sees %+v", h.Name, b)
			}
		}
	}
	return nil
}

func (r *run) checkMoves() error {
	status, err := r.status(r.servingHost())
	if err == nil && status.QueuesRelocating+status.RebalancesLeft > 0 {
		err = fmt.Errorf("%d queues and %d copies still move", status.QueuesRelocating, status.RebalancesLeft)
	}
	return err
}

// checkGrowth demands a group for each broker, unless an operator has chosen their number.
func (r *run) checkGrowth() error {
	status, err := r.status(r.servingHost())
	if err != nil || !r.plan.grows || status.GroupsBy == "operator" {
		return err
	}
	groups := len(status.Groups) - 1 // One holds the metadata.
	if brokers := len(r.members()); groups < brokers {
		return fmt.Errorf("%d brokers have %d queue groups, want one for each", brokers, groups)
	}
	if groups > r.plan.groups {
		r.Reach(groupsGrew)
	}
	return nil
}

func (r *run) noteTears(h *host) {
	disk, _ := h.now()
	for range disk.Counts().TornFiles {
		r.Reach(fileTorn)
	}
}
