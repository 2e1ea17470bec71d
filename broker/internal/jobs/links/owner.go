package links

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// The topology stops the links of its own deleted users. This file does that for an owner whose rights come from
// another backend.

// ownerInterval is how often a running link looks such an owner up. The backend's cache answers most of the lookups.
const ownerInterval = 5 * time.Second

// CheckOwner returns why a user may not own a link's parameter, or "". The identity belongs to p.Owner.
func CheckOwner(p parameters.Parameter, owner *login.Identity) (problem string) {
	if users.IsOutsideOwner(p.Owner) && keepsOwnersRights(p) {
		if err := owner.CheckLasting(); err != nil {
			return err.Error()
		}
	}
	return ""
}

// keepsOwnersRights reports whether a parameter's links use the owner's rights for good.
func keepsOwnersRights(p parameters.Parameter) bool {
	if p.Component == parameters.ShovelComponent {
		return shovels.KeepsOwnersRights(p.Value)
	}
	return p.Component == parameters.UpstreamComponent // Each federation link has a local end.
}

// runWhileOwned makes an attempt for an outside owner, and ends it once that user is gone.
func (r *runner) runWhileOwned(ctx context.Context, a *link.Attempt) error {
	if err := r.checkLasting(); err != nil {
		return err
	}
	if err := a.CheckOwner(ctx); err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for base.Sleep(ctx, ownerInterval) == nil {
			if err := a.CheckOwner(ctx); err != nil {
				cancel(err)
			}
		}
	})
	err := r.Run(ctx, a)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkLasting repeats CheckOwner for a stored link, which another release or other settings may have accepted.
func (r *runner) checkLasting() error {
	p := r.Parameter()
	r.config.Metadata.View(func(s *topology.State) {
		stored, _ := s.Parameters().Get(&p)
		p.Value = stored.Value
	})
	if !r.IsFederation() && !keepsOwnersRights(p) {
		return nil
	}
	owner, err := r.config.Owner(r.Owner)
	if err != nil {
		return err
	}
	return owner.CheckLasting()
}
