package links

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// The engine retries a link's Spec.CleanUp until cleanUpPatience has passed. The pause between
	// tries doubles up to cleanUpTimeout, which also limits each try.
	cleanUpPatience = time.Hour
	cleanUpTimeout  = time.Minute
)

// cleanUpAfter starts the Spec.CleanUp of a runner that has ended, if its link was removed or changed.
// A link that only restarts, or moves to another broker, keeps what it has declared.
func (e *Engine) cleanUpAfter(ctx context.Context, r *runner, v *view) {
	if r.CleanUp != nil && v != nil && v.outdates(r.planned) {
		e.cleanUps.Go(func() { e.cleanUp(ctx, r) })
	}
}

// cleanUpAsLeader starts the clean-ups that link.Spec.HasOwnQueue asks of the topology's leader, for the links that
// have changed since its last call.
func (e *Engine) cleanUpAsLeader(ctx context.Context, v *view) {
	for _, p := range e.lastLinks {
		if p.HasOwnQueue && v.outdates(p) && e.mu.runners[p.ID] == nil && e.host.Replica.LeadingTerm() != 0 {
			e.cleanUpAfter(ctx, newRunner(p, 0, &e.config), v)
		}
	}
	e.lastLinks = v.links
}

func (e *Engine) cleanUp(ctx context.Context, r *runner) {
	a := &link.Attempt{ID: r.ID, Owner: r.Owner, Config: r.config}
	a.Update(func(l *apitypes.Link) { *l = r.Describe })
	end := time.Now().Add(cleanUpPatience)
	hasWarned := false
	backoff := base.Backoff{Min: link.MinReconnectDelay, Max: cleanUpTimeout}
	for pause := backoff.Min; ; pause = backoff.After(pause) {
		try, cancel := context.WithTimeout(ctx, cleanUpTimeout)
		err := e.host.Replica.CatchUp(try) // An outdated topology may lack a link that was defined again.
		if err == nil {
			err = link.Guard(r.logger, func() error { return r.CleanUp(try, a) })
		}
		cancel()
		if err == nil {
			return
		}
		if errors.Is(err, pumps.ErrLockRefused) && r.IsFederation() && !hasWarned {
			hasWarned = true
			r.logger.Warn("a removed or changed link can't clean up its queue at the upstream; give its user there all permissions for names that begin with 'federation: '", "err", err)
		}
		if time.Now().After(end) || base.Sleep(ctx, pause) != nil {
			if r.IsFederation() || r.HasOwnQueue {
				r.logger.Warn("a removed or changed link may have left a queue at its upstream; move the messages that you need, and then delete it", "err", err)
			}
			return
		}
	}
}
