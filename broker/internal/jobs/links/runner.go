package links

import (
	"context"
	"errors"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

const (
	// workedAfter is how long an idle link must run to count as working.
	workedAfter = 30 * time.Second
	// rateInterval is the period over which a link's rate is measured.
	rateInterval = 2 * time.Second
)

// runner runs one link on this broker, under one assignment and with one Spec. It has a goroutine
// while the broker holds its lease.
type runner struct {
	*planned
	number  uint64 // the assignment's number
	config  *link.Config
	logger  *slog.Logger
	attempt atomic.Pointer[link.Attempt] // the latest attempt, which holds the status

	// The engine's goroutine owns these fields.
	cancel       context.CancelFunc
	done         chan struct{} // closed when the goroutine has ended; nil before the first start
	stopping     bool
	sampled      time.Time
	passedBefore uint64 // how many messages had passed at the time r.sampled

	// The link's goroutine owns these fields.
	logged           string // the last error that was logged; cleared once the link has worked
	passedAtFailure  uint64 // how many messages had passed at the last failure
	announced        atomic.Bool
	reported         atomic.Value // the last state that Config.OnState has got
	finished, gaveUp bool
	kept             any // see Attempt.kept
	fitting          int // see Attempt.fitting
}

func newRunner(p *planned, number uint64, config *link.Config) *runner {
	r := &runner{planned: p, number: number, config: config, sampled: time.Now()}
	r.logger = config.Logger.With("vhost", p.ID.Vhost, "kind", p.ID.Kind, "name", p.ID.Name)
	if p.ID.Upstream != "" {
		r.logger = r.logger.With("upstream", p.ID.Upstream)
	}
	status := p.status(config.Name)
	status.Since = time.Now()
	r.newAttempt(status)
	return r
}

// matches reports whether the runner may continue under the given plan and assignment.
func (r *runner) matches(p *planned, number uint64) bool {
	return r.number == number && r.revision == p.revision && r.Owner == p.Owner && r.Settings == p.Settings && r.ReconnectDelay == p.ReconnectDelay
}

// idle reports whether the runner has no goroutine.
func (r *runner) idle() bool { return r.done == nil || base.IsClosed(r.done) }

// start runs the link until the given context ends or r.stop is called, and then calls the callback.
// REQUIRES: r.idle().
func (r *runner) start(held context.Context, ended func()) {
	ctx, cancel := context.WithCancel(held)
	done := make(chan struct{})
	r.cancel, r.done = cancel, done
	go func() {
		defer ended()
		defer close(done)
		defer cancel()
		r.report(false)
		r.run(ctx)
		r.report(true)
	}()
}

// stop ends the link for good. It does not wait.
func (r *runner) stop() {
	r.stopping = true
	if r.cancel != nil {
		r.cancel()
	}
}

// run returns only when ctx has ended.
func (r *runner) run(ctx context.Context) {
	for ctx.Err() == nil && !r.finished && !r.gaveUp {
		err := r.try(ctx, r.newAttempt(r.attempt.Load().Status()))
		switch {
		case errors.Is(context.Cause(ctx), errNoLease):
			r.fail(errNoLease)
		case ctx.Err() != nil:
		case err == nil && !r.IsFederation():
			r.logger.Info("a link has finished", "messages", r.attempt.Load().Status().Passed)
			r.finished = true
		default:
			if err == nil {
				err = errors.New("the upstream ended the link")
			}
			if !errors.Is(err, errWaits) {
				r.fail(err)
			}
			if r.gaveUp = r.ReconnectDelay <= 0; !r.gaveUp {
				_ = base.Sleep(ctx, max(r.ReconnectDelay, link.MinReconnectDelay)) // The loop checks ctx.
			}
		}
	}
	if r.finished {
		r.deleteParameter(ctx)
	}
	<-ctx.Done()
}

// newAttempt returns an attempt that continues from the given status. So a link that keeps failing
// stays "terminated" while it tries again.
func (r *runner) newAttempt(status apitypes.Link) *link.Attempt {
	fence := topology.LinkFence(r.ID, r.number, r.config.Name)
	a := link.NewAttempt(&r.Spec, r.config, fence, status)
	a.Kept, a.Fitting = &r.kept, &r.fitting
	a.OnRunning, a.OnDown = r.announce, r.fail
	r.attempt.Store(a)
	return a
}

// announce logs that the link runs: at its start, and once after each logged error.
func (r *runner) announce() {
	r.report(false)
	if !r.announced.Swap(true) {
		r.logger.Info("a link is running")
	}
}

// try makes one attempt. It turns a panic into an error. Otherwise the panic would crash this broker,
// and the link would move to the next broker and crash that one too.
func (r *runner) try(ctx context.Context, a *link.Attempt) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer func() {
		if value := recover(); value != nil {
			err = link.PanicError(value)
			if r.logged != pumps.WithoutLocalPort(err) {
				r.logger.Error("a link panicked", "stack", string(debug.Stack()))
			}
		}
	}()
	// A move checks its owner before each batch, so that it can store its end.
	if users.IsOutsideOwner(r.Owner) && r.ID.Kind != linkstate.MoveLink {
		return r.runWhileOwned(ctx, a)
	}
	return r.Run(ctx, a)
}

// fail records the error of the latest attempt, and logs it. A repeat of the last logged error is
// logged only if the link has worked in between.
func (r *runner) fail(err error) {
	a := r.attempt.Load()
	was := a.Status()
	if was.State == apitypes.LinkRunning && (was.Passed > r.passedAtFailure || time.Since(was.Since) >= workedAfter) {
		r.logged = ""
	}
	r.passedAtFailure = was.Passed
	if text := pumps.WithoutLocalPort(err); text != r.logged {
		r.logged = text
		r.announced.Store(false)
		r.logger.Warn("a link has failed", "err", err, "reconnect_delay", r.ReconnectDelay)
	}
	a.Failed(err.Error())
	r.report(false)
}

// report calls Config.OnState, unless it knows the state already.
func (r *runner) report(hasEnded bool) {
	if r.config.OnState == nil {
		return
	}
	status := r.attempt.Load().Status()
	before := r.reported.Swap(status.State)
	if hasEnded || before != status.State {
		r.config.OnState(status, hasEnded)
	}
}

// deleteParameter deletes the parameter of a finished link. It tries at least once, even if ctx has
// ended. If the parameter stayed, the next broker would run the link again.
func (r *runner) deleteParameter(ctx context.Context) {
	for {
		request, cancel := context.WithTimeout(context.WithoutCancel(ctx), link.RequestTimeout)
		_, err := r.config.Metadata.Change(request, topology.AppendDeleteRevision(nil, r.Parameter(), r.revision))
		cancel()
		if err == nil || base.Sleep(ctx, roundInterval) != nil {
			return
		}
	}
}

// sample updates the link's rate once in each rateInterval.
func (r *runner) sample(now time.Time) {
	if elapsed := now.Sub(r.sampled); elapsed >= rateInterval {
		a := r.attempt.Load()
		passed := a.Status().Passed
		rate := float64(passed-min(r.passedBefore, passed)) / elapsed.Seconds()
		a.Update(func(l *apitypes.Link) { l.Rate = rate })
		r.sampled, r.passedBefore = now, passed
	}
}
