package operations

import (
	"context"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// Promote implements httpserver.Source, as do the other methods in this file.
func (s *Source) Promote(ctx context.Context, request apitypes.PromoteRequest) (*apitypes.Takeover, error) {
	takeover, err := s.Site.Promote(ctx, request)
	if err != nil {
		return nil, apitypes.Refused("%w", err)
	}
	return standby.DescribeTakeover(takeover), nil
}

func (s *Source) SwitchSites(ctx context.Context) error {
	return s.changeSites(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		if err := s.Site.CheckSwitch(); err != nil && !m.IsSwitching() {
			return nil, err
		}
		return placement.BeginSwitch(m)
	})
}

func (s *Source) LimitStandbys(ctx context.Context, rate int64) error {
	return s.changeSites(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		next := m.NextVersion()
		next.StandbyRate = rate
		return next, nil
	})
}

func (s *Source) StartLinks(ctx context.Context) error {
	return s.changeSites(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		next := m.NextVersion()
		next.LinksStopped = false
		return next, nil
	})
}

func (s *Source) changeSites(ctx context.Context, change func(*memberlist.Members) (*memberlist.Members, error)) error {
	if s.Layout.StandsBy() {
		return apitypes.Refused("%s is a standby: ask a broker of the active site, which has %s", s.Name, strings.Join(s.Layout.Names(), ", "))
	}
	return s.changeMembers(ctx, change)
}
