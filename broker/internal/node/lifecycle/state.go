// Package lifecycle tracks whether a broker is ready, partitioned from its cluster, failed or stopping.
// It also owns the broker's background goroutines.
package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// State is the state of one broker. It is safe for concurrent use.
type State struct {
	context    context.Context
	cancel     context.CancelFunc
	goroutines sync.WaitGroup
	spawnMu    sync.RWMutex // prevents Spawn from adding a goroutine after Cancel

	ready          atomic.Bool
	readySince     atomic.Pointer[time.Time]
	hasStarted     atomic.Bool // the start is complete, so a rolling restart may go on: see Started
	standsBy       atomic.Bool
	paused         atomic.Bool // clients are kept away because of a partition or a stall; the process itself runs
	notReadyReason atomic.Pointer[error]
	cluster        atomic.Pointer[cluster.Cluster]

	// healthy ends when the broker fails. Its cause is the first fatal error.
	healthy  context.Context
	fail     context.CancelCauseFunc
	failOnce sync.Once
	tellOnce sync.Once
	failed   chan error // gets the error of Fail or Retire; tellOnce guards the only send
}

// New returns the state of a starting broker. The state's context keeps the values of ctx, but is not
// cancelled when ctx is.
func New(ctx context.Context) *State {
	s := &State{failed: make(chan error, 1)}
	s.context, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.healthy, s.fail = context.WithCancelCause(context.Background())
	s.SetNotReady("the log is being applied")
	return s
}

// Context returns a context that ends when the broker stops.
func (s *State) Context() context.Context { return s.context }

// Spawn runs f in a goroutine that Wait joins. After Cancel it returns false without running f, so
// it is safe to call at any time.
func (s *State) Spawn(f func()) bool {
	s.spawnMu.RLock()
	defer s.spawnMu.RUnlock()
	if s.context.Err() != nil {
		return false
	}
	s.goroutines.Go(f)
	return true
}

// Run calls Spawn for a function f that returns when its context ends.
func (s *State) Run(f func(context.Context)) { s.Spawn(func() { f(s.context) }) }

// Cancel ends the broker's context.
func (s *State) Cancel() {
	s.spawnMu.Lock()
	defer s.spawnMu.Unlock()
	s.cancel()
}

// Wait joins the spawned goroutines. REQUIRES: Cancel was called.
func (s *State) Wait() { s.goroutines.Wait() }

// Ready reports whether the broker serves clients.
func (s *State) Ready() bool { return s.ready.Load() && s.healthy.Err() == nil }

// SetReady records that the broker serves clients. A failed broker never becomes ready.
func (s *State) SetReady() {
	now := time.Now()
	s.readySince.Store(&now)
	s.ready.Store(true)
}

// SetNotReady records the reason why the clients of a starting broker have to wait.
func (s *State) SetNotReady(reason string) { s.setNotReady(apitypes.KindStarting, reason) }

// SetStopping records that the broker serves no more clients, because it stops.
func (s *State) SetStopping() { s.setNotReady(amqp.KindShutdown, "the broker stops") }

func (s *State) setNotReady(kind amqp.Kind, reason string) {
	err := apitypes.WithKind(kind, errors.New(reason))
	s.notReadyReason.Store(&err)
	s.ready.Store(false)
}

// SetPaused records whether the broker keeps its clients away, because it is or was partitioned or stalled.
func (s *State) SetPaused(paused bool) { s.paused.Store(paused) }

// Paused returns the value of the last SetPaused.
func (s *State) Paused() bool { return s.paused.Load() }

var errCatchingUp = apitypes.WithKind(apitypes.KindStarting, errors.New("the broker was partitioned or stalled, and refuses clients until it has caught up"))

// Readiness returns the reason why clients have to wait, or nil if they are served.
func (s *State) Readiness() error {
	err := s.Outage()
	switch {
	case err != nil && s.Paused():
		return fmt.Errorf("%w; it refuses clients until it is back", err)
	case err != nil && s.Cluster().Founding.IsActive(): // Only the founding's reason says how to go on.
		return fmt.Errorf("%w; %v", err, *s.notReadyReason.Load())
	case err != nil:
		return err
	case !s.Ready():
		return *s.notReadyReason.Load()
	case s.Paused():
		return errCatchingUp
	}
	return nil
}

// Fail records a fatal error. The broker is no longer ready, and its owner (the code that started it) receives the
// error from Failed. Only the first call has an effect.
func (s *State) Fail(err error) {
	s.failOnce.Do(func() {
		s.setNotReady(apitypes.KindBrokerFailed, "the broker has failed")
		s.fail(apitypes.WithKind(apitypes.KindBrokerFailed, err))
		s.tellOwner(err)
	})
}

// Retire asks the broker's owner to stop the broker, for a reason that is no fault, such as a new role. Like Fail,
// it sends err to the channel Failed. Unlike Fail, it doesn't mark a ready broker as failed, so the stop is a clean
// one that completes the clients' pending requests. A broker that is not ready simply fails.
func (s *State) Retire(err error) {
	if s.Ready() {
		s.tellOwner(err)
	} else {
		s.Fail(err)
	}
}

func (s *State) tellOwner(err error) { s.tellOnce.Do(func() { s.failed <- err }) }

// Failure returns the broker's fatal error, or nil if it has not failed.
func (s *State) Failure() error { return context.Cause(s.healthy) }

// Failed returns a channel that receives the fatal error once. It is meant for the broker's owner.
func (s *State) Failed() <-chan error { return s.failed }

// OnFailure calls f when the broker fails, and passes the fatal error. The returned function cancels
// that call if it has not started yet.
func (s *State) OnFailure(f func(error)) (stop func() bool) {
	return context.AfterFunc(s.healthy, func() { f(s.Failure()) })
}

// SetCluster records that the broker's cluster has started.
func (s *State) SetCluster(c *cluster.Cluster) { s.cluster.Store(c) }

// Cluster returns the broker's cluster, or nil before it has started.
func (s *State) Cluster() *cluster.Cluster { return s.cluster.Load() }

// PartitionTimeout is how long a broker without a majority waits before it fails a client's method, or sends its
// clients away. The other brokers may be back in a moment.
const PartitionTimeout = 3 * time.Second

var errTooLong = fmt.Errorf("no answer within %v", gateway.CallTimeout)

// Partitioned returns an error if this broker has no majority, and so can't change anything. The error
// lists the unreachable brokers. With a majority, Partitioned returns nil.
func (s *State) Partitioned() error {
	c := s.Cluster()
	if c == nil || !c.Elections.LacksMajority(entry.Topology) {
		return nil
	}
	var away []string
	for _, p := range c.Overview.Peers() {
		if !p.Up {
			away = append(away, p.Name)
		}
	}
	if len(away) == 0 { // The missing voter must be a removed broker, which Overview.Peers doesn't list.
		away = []string{"a broker that is being removed"}
	}
	err := fmt.Errorf("%s has no majority of the brokers: it can't reach %s", c.Layout.Self(), strings.Join(away, ", "))
	return apitypes.WithKind(apitypes.KindNoMajority, err)
}

// Stalled returns an error if this broker has waited for its disk, or for a change of the topology, for many seconds.
func (s *State) Stalled() error {
	if c := s.Cluster(); c != nil {
		return c.Health.Stall()
	}
	return nil
}

// Outage returns an error while this broker can change nothing, because it is partitioned or stalled.
func (s *State) Outage() error { return cmp.Or(s.Partitioned(), s.Stalled()) }

// hopeless returns the reason why a client's method should wait no longer, or nil. A stalled broker that keeps its
// clients lets them wait, because they have no better broker.
func (s *State) hopeless() error {
	if err := s.Partitioned(); err != nil || !s.Paused() {
		return err
	}
	return s.Stalled()
}

// awaitHopeless returns the result of hopeless as soon as there is one, or the cause of ctx.
func (s *State) awaitHopeless(ctx context.Context) (why error) {
	c := s.Cluster()
	if c == nil {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	ended := base.Await(ctx, c.Peers.NextChange, func() bool {
		why = s.hopeless()
		return why != nil
	})
	return cmp.Or(why, ended)
}

// CallContext returns a context that limits how long a client's method may wait for other brokers. The context ends
// after gateway.CallTimeout. It ends earlier if PartitionTimeout has passed and the broker has no majority, or is
// stalled and sends its clients away. The context's cause says why it ended.
func (s *State) CallContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, giveUp := context.WithCancelCause(ctx)
	ctx, cancel := context.WithTimeoutCause(ctx, gateway.CallTimeout, errTooLong)
	patience := PartitionTimeout
	// A paused broker has already waited PartitionTimeout, and is sending its clients away. A second wait would
	// delay that, because a client's socket closes only after the client's last calls have ended.
	if s.Paused() {
		patience = 0
	}
	timer := time.AfterFunc(patience, func() {
		giveUp(s.awaitHopeless(ctx))
	})
	return ctx, func() {
		timer.Stop()
		cancel()
		giveUp(nil)
	}
}
