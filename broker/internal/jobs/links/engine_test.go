package links

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// engineRig is a cluster of one broker with a topology in memory. It runs in a synctest bubble, which
// also fails the test if a goroutine outlives the engine.
type engineRig struct {
	*Engine
	t                                  *testing.T
	changed                            chan struct{}
	partitioned, stopped               atomic.Bool
	commits, renewals, plans, attempts atomic.Int64
	polls                              atomic.Int64
	// While streaming is set, each round finds a changed definition, and each plan takes slowPlan.
	streaming atomic.Bool

	// guard is a lock. A plan sleeps while it holds the lock, and the bubble's clock would stand still
	// for good if another goroutine waited for a sync.Mutex then.
	guard chan struct{}
	state *topology.State
	log   strings.Builder
}

const slowPlan = 50 * time.Millisecond

var rigLink = linkstate.LinkID{Vhost: "/", Kind: linkstate.ShovelLink, Name: "s"}

// withEngine starts an engine that creates one link for each parameter. Each attempt of a link calls run.
func withEngine(t *testing.T, delay time.Duration, run func(ctx context.Context, a *link.Attempt, nth int64) error, test func(*engineRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &engineRig{t: t, state: topology.New(), changed: make(chan struct{}, 1), guard: make(chan struct{}, 1)}
		r.apply(topology.AppendPutMembers(topology.AppendRaiseFormatLevel(nil, topology.LowestLevel), &memberlist.Members{
			Version: 1, Cluster: 1, Founders: []string{"b1"}, Next: 2, Replicas: 1,
			Brokers: []memberlist.Member{{Number: 1, Name: "b1", State: memberlist.Active, RaftIDs: []uint64{1}}},
			Groups:  []memberlist.Placement{{Brokers: []uint64{1}, Founders: []uint64{1}}, {Brokers: []uint64{1}, Founders: []uint64{1}}},
		}))
		plan := func(s *topology.State) (specs []link.Spec) {
			r.plans.Add(1)
			if r.streaming.Load() {
				<-time.After(slowPlan)
			}
			for _, p := range s.Parameters().All() {
				specs = append(specs, link.Spec{ID: rigLink, Owner: p.Owner, Settings: p.Value, ReconnectDelay: delay, Run: func(ctx context.Context, a *link.Attempt) error {
					return run(ctx, a, r.attempts.Add(1))
				}})
			}
			return specs
		}
		serves := func() bool {
			r.polls.Add(1)
			if r.streaming.Load() {
				r.apply(topology.AppendPutParameter(nil, parameters.Parameter{Name: "p", Value: "1"}))
			}
			return !r.stopped.Load()
		}
		r.Engine = start(t.Context(), link.Config{Name: "b1", Metadata: r, Logger: slog.New(slog.NewTextHandler(r, nil))}, HostConfig{Replica: r, Serves: serves}, plan)
		defer r.Stop()
		test(r)
	})
}

func (r *engineRig) View(f func(*topology.State)) {
	r.guard <- struct{}{}
	defer func() { <-r.guard }()
	f(r.state)
}

func (r *engineRig) Write(line []byte) (n int, err error) {
	r.View(func(*topology.State) { n, err = r.log.Write(line) })
	return n, err
}

func (r *engineRig) apply(ops []byte) []topology.OpResult {
	var fx topology.Effects
	r.View(func(s *topology.State) {
		if err := s.Apply(s.Applied()+1, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, s.Applied()+1, ops), &fx); err != nil {
			r.t.Error(err)
		}
	})
	select {
	case r.changed <- struct{}{}:
	default:
	}
	return fx.Results[0].Ops
}

// reach counts a call. If the broker is partitioned, reach blocks until ctx ends.
func (r *engineRig) reach(ctx context.Context, count *atomic.Int64) error {
	count.Add(1)
	if r.partitioned.Load() {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (r *engineRig) Change(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	if err := r.reach(ctx, &r.commits); err != nil {
		return nil, err
	}
	return r.apply(ops), nil
}

func (r *engineRig) LinksChanged() <-chan struct{}         { return r.changed }
func (r *engineRig) CatchUp(ctx context.Context) error     { return r.reach(ctx, &r.commits) }
func (r *engineRig) ReachLeader(ctx context.Context) error { return r.reach(ctx, &r.renewals) }
func (r *engineRig) LeadingTerm() uint64                   { return 1 }
func (r *engineRig) Unreachable() map[string]time.Time     { return nil }

func (r *engineRig) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// put stores the link's parameter, and gives the engine a second to react.
func (r *engineRig) put(value, owner string) {
	p := parameters.Parameter{Vhost: "/", Component: parameters.ShovelComponent, Name: "s", Value: value, Owner: owner}
	r.apply(topology.AppendPutOwnedParameter(nil, p))
	r.pass(time.Second)
}

// expect checks the link's state and the number of its attempts. The state "" means no link.
func (r *engineRig) expect(state string, attempts int64) (l apitypes.Link) {
	r.t.Helper()
	if all := append(r.Statuses(), r.Planned()...); len(all) > 0 {
		l = all[0]
	}
	if l.State != state || r.attempts.Load() != attempts {
		r.t.Fatalf("the link is %+v after %d attempts, want %q after %d", l, r.attempts.Load(), state, attempts)
	}
	return l
}

func (r *engineRig) expectLogged(text string, times int) {
	r.t.Helper()
	var log string
	r.View(func(*topology.State) { log = r.log.String() })
	if strings.Count(log, text) != times {
		r.t.Fatalf("want %q %d times in the log:\n%s", text, times, log)
	}
}

func runUntilStopped(ctx context.Context, a *link.Attempt, _ int64) error {
	a.Running(false)
	<-ctx.Done()
	return nil
}

// A plan holds the topology's read lock, so declarations wait for it.
func TestEngineSpendsLittleTimeOnPlansDuringAStreamOfChanges(t *testing.T) {
	withEngine(t, time.Second, runUntilStopped, func(r *engineRig) {
		const stream = 10 * time.Second
		r.streaming.Store(true)
		r.put("1", "")
		before := r.plans.Load()
		r.pass(stream)
		if spent := time.Duration(r.plans.Load()-before) * slowPlan; spent == 0 || spent > stream/8 {
			t.Errorf("plans took %v of %v, want about a tenth", spent, stream)
		}
	})
}

func TestEngineIsIdleWithoutLinksAndCommitsNothingForARunningOne(t *testing.T) {
	withEngine(t, time.Second, runUntilStopped, func(r *engineRig) {
		r.put("1", users.Guest)
		commits, plans := r.commits.Load(), r.plans.Load()
		ops, _ := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 1, Vhost: "/", Name: "q"})
		r.apply(ops)
		r.pass(time.Minute)
		r.expect(apitypes.LinkRunning, 1)
		if r.commits.Load() != commits || r.plans.Load() != plans {
			t.Errorf("%d more commits and %d more plans, want none", r.commits.Load()-commits, r.plans.Load()-plans)
		}
		r.put("", "")
		before := r.polls.Load() + r.renewals.Load()
		r.pass(time.Minute)
		r.expect("", 1)
		if r.polls.Load()+r.renewals.Load() != before {
			t.Error("the engine still does rounds, want none without links")
		}
	})
}

func TestEngineLogsAnErrorOnceUntilItChangesOrTheLinkHasWorked(t *testing.T) {
	run := func(_ context.Context, a *link.Attempt, nth int64) error {
		switch {
		case nth == 7:
			a.Passed(3)
		case nth < 4:
			return fmt.Errorf("read 127.0.0.1:%d->127.0.0.1:1: reset", 40000+nth)
		}
		a.Running(false)
		return errors.New("refused")
	}
	withEngine(t, 5*time.Second, run, func(r *engineRig) {
		r.put("1", users.Guest)
		r.pass(25 * time.Second)
		r.expectLogged("reset", 1)
		r.expectLogged("refused", 1)
		r.expectLogged("a link is running", 2)
		r.pass(20 * time.Second)
		r.expectLogged("refused", 2)
		if l := r.expect(apitypes.LinkTerminated, 10); l.Reason != "refused" || l.Passed != 3 {
			t.Errorf("the link is %+v, want the reason and 3 passed messages", l)
		}
	})
}

func TestEngineWithoutReconnectDelayWaitsForARestartEvenAfterAPanic(t *testing.T) {
	withEngine(t, 0, func(context.Context, *link.Attempt, int64) error { panic("secret") }, func(r *engineRig) {
		r.put("1", users.Guest)
		r.partitioned.Store(true)
		r.pass(time.Minute)
		r.partitioned.Store(false)
		r.pass(time.Minute)
		r.expect(apitypes.LinkTerminated, 1)
		r.expectLogged("secret", 0)
		if err := r.Restart(t.Context(), rigLink, "ann", false); err != nil {
			t.Fatal(err)
		}
		r.pass(time.Second)
		r.expect(apitypes.LinkTerminated, 2)
	})
}

func TestEngineRunsLinksOnlyWithALeaseAndWhileTheBrokerServes(t *testing.T) {
	withEngine(t, 0, runUntilStopped, func(r *engineRig) {
		r.put("1", users.Guest)
		r.partitioned.Store(true)
		r.pass(10 * time.Second)
		r.expect(apitypes.LinkTerminated, 1)
		r.partitioned.Store(false)
		r.pass(5 * time.Second)
		r.expect(apitypes.LinkRunning, 2)
		r.stopped.Store(true)
		r.pass(time.Second)
		if l := r.expect(apitypes.LinkStarting, 2); l.Node != "" {
			t.Errorf("the link is assigned to %s, want no broker", l.Node)
		}
		r.stopped.Store(false)
		r.pass(time.Second)
		r.expect(apitypes.LinkRunning, 3)
	})
}

func TestEngineStartsALinkWithoutOwnerOnlyForAnAdministrator(t *testing.T) {
	withEngine(t, time.Second, runUntilStopped, func(r *engineRig) {
		r.put("1", "")
		if err := r.Restart(t.Context(), rigLink, users.Guest, false); !errors.Is(err, ErrNoOwner) {
			t.Errorf("a restart by another user returned %v, want ErrNoOwner", err)
		}
		r.pass(time.Minute)
		r.expect(apitypes.LinkStopped, 0)
		if err := r.Restart(t.Context(), rigLink, users.Guest, true); err != nil {
			t.Fatal(err)
		}
		r.pass(time.Second)
		if l := r.expect(apitypes.LinkRunning, 1); l.Owner != users.Guest {
			t.Errorf("the owner is %q, want guest", l.Owner)
		}
	})
}

func TestEngineEndsTheOldAttemptBeforeTheNewOneAndMeasuresTheRate(t *testing.T) {
	run := func(ctx context.Context, a *link.Attempt, _ int64) error {
		for a.Running(false); ctx.Err() == nil; a.Passed(1) {
			<-time.After(10 * time.Millisecond)
		}
		<-time.After(3 * time.Second)
		return ctx.Err()
	}
	withEngine(t, time.Second, run, func(r *engineRig) {
		r.put("1", users.Guest)
		r.put("2", users.Guest)
		r.expect(apitypes.LinkStarting, 1)
		r.pass(10 * time.Second)
		if l := r.expect(apitypes.LinkRunning, 2); l.Rate < 99 || l.Rate > 101 {
			t.Errorf("the rate is %v, want 100", l.Rate)
		}
	})
}

func TestEngineNeverRepeatsAFinishedLink(t *testing.T) {
	run := func(context.Context, *link.Attempt, int64) error { <-time.After(2 * time.Second); return nil }
	withEngine(t, time.Second, run, func(r *engineRig) {
		r.put("1", users.Guest)
		r.partitioned.Store(true) // The parameter can't be deleted yet, and the lease expires.
		r.pass(time.Minute)
		r.partitioned.Store(false)
		r.pass(5 * time.Second)
		r.expect("", 1)
	})
}
