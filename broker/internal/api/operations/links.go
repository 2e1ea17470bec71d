package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// PlannedLinks implements httpserver.Source.
func (s *Source) PlannedLinks() []apitypes.Link {
	if !s.isOpen.Load() {
		return nil
	}
	return s.Links.Planned()
}

// RunningLinks implements httpserver.Source.
func (s *Source) RunningLinks() []apitypes.Link {
	if !s.isOpen.Load() {
		return nil
	}
	return s.Links.Statuses()
}

// ReportedLinks implements metrics.Source.
func (s *Source) ReportedLinks() []apitypes.Link {
	own := s.RunningLinks()
	unassigned := slices.DeleteFunc(s.PlannedLinks(), func(l apitypes.Link) bool {
		return l.Node != "" || slices.ContainsFunc(own, func(other apitypes.Link) bool { return other.Compare(&l) == 0 })
	})
	leads := func(g apitypes.ClusterGroup) bool { return g.ID == uint32(entry.Topology) && g.Leader == s.Name }
	if len(unassigned) > 0 && slices.ContainsFunc(s.Groups(), leads) {
		return append(own, unassigned...)
	}
	return own
}

// RestartLink implements httpserver.Source.
func (s *Source) RestartLink(ctx context.Context, id topology.LinkID, user string, isAdministrator bool) error {
	if err := s.notServing(); err != nil {
		return err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	switch err := s.Links.Restart(ctx, id, user, isAdministrator); {
	case errors.Is(err, links.ErrNotFound):
		return apitypes.ErrNotFound
	case errors.Is(err, links.ErrNoOwner):
		return fmt.Errorf("%w: %w", apitypes.ErrForbidden, err)
	case errors.Is(err, links.ErrOldBrokers):
		return fmt.Errorf("%w: %w", apitypes.ErrRefused, err)
	default:
		return err
	}
}
