package links

import (
	"context"
	"errors"
	"maps"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

var (
	// ErrNotFound is returned for a link that does not exist.
	ErrNotFound = errors.New("no such link")
	// ErrNoOwner is returned when a user who is not an administrator restarts a link without an owner.
	ErrNoOwner = errors.New("the link has no owner, so only an administrator can start it")
)

// Statuses returns the status of the links on this broker, sorted by id. It omits a link whose
// definition or assignment has just changed, so that a caller that has changed a link never sees the
// link's old status.
func (e *Engine) Statuses() (list []apitypes.Link) {
	v := e.views.current()
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range base.Sorted(maps.Keys(e.mu.runners), linkstate.LinkID.Compare) {
		if r, p := e.mu.runners[id], v.byID[id]; p != nil && !p.Unlisted && !r.stopping && r.matches(p, v.assigned[id].Number) {
			list = append(list, r.attempt.Load().Status())
		}
	}
	return list
}

// Planned returns all links of the cluster, sorted by id. A link that can't run is "stopped". Every
// other link is "starting" and names its broker. For the real state, call Statuses on that broker.
func (e *Engine) Planned() (list []apitypes.Link) {
	v := e.views.current()
	for _, p := range v.links {
		if p.Unlisted {
			continue
		}
		status := p.status(v.assigned[p.ID].Broker)
		if status.Node == "" && status.Reason == "" {
			status.Reason = "the link waits for a broker"
		}
		list = append(list, status)
	}
	return list
}

// Restart restarts a link, on whichever broker it runs. If the link has no owner, an administrator
// becomes its owner.
//
// Errors: ErrNotFound; ErrNoOwner; ErrOldBrokers; apitypes.ErrRefused if the link has a problem that a
// restart can't solve; the errors of Metadata.Change.
func (e *Engine) Restart(ctx context.Context, id linkstate.LinkID, user string, isAdministrator bool) error {
	v := e.views.current()
	p, a := v.byID[id], v.assigned[id]
	switch {
	case p == nil:
		return ErrNotFound
	case p.Problem == noOwner && !isAdministrator:
		return ErrNoOwner
	case p.Problem == noOwner:
		return e.adopt(ctx, p.Parameter(), user)
	case p.Problem != "":
		return apitypes.Refused("%s", p.Problem)
	case a.Broker == "" || a.Revoked:
		return nil // The link is about to start anyway.
	}
	// If another change of the assignment comes first, that change restarts the link.
	_, err := e.config.Metadata.Change(ctx, topology.AppendAssignLink(nil, id, a.Number, a.Broker, false))
	return err
}

// adopt makes user the owner of the parameter with the given key.
func (e *Engine) adopt(ctx context.Context, key parameters.Parameter, user string) error {
	var stored parameters.Parameter
	e.config.Metadata.View(func(s *topology.State) {
		stored = objects.ByKey(append(s.Parameters().All(), s.Parameters().MigrationRecord()))[key.Key()]
	})
	stored.Owner = user
	results, err := e.config.Metadata.Change(ctx, topology.AppendAdoptParameter(nil, stored))
	switch {
	case err != nil:
		return err
	case results[0].Code == topology.Missing:
		return ErrNotFound
	case results[0].Code == topology.NoUser:
		return apitypes.Refused("a link needs a user as its owner, and there is no user %q", user)
	}
	return nil
}
