package operations

import (
	"context"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// Promote implements httpserver.ClusterAdmin, as do the other methods in this file.
func (a *ClusterAdmin) Promote(ctx context.Context, request apitypes.PromoteRequest) (*apitypes.Takeover, error) {
	takeover, err := a.site.Promote(ctx, request)
	if err != nil {
		return nil, apitypes.Refused("%w", err)
	}
	return standby.DescribeTakeover(takeover), nil
}

func (a *ClusterAdmin) SwitchSites(ctx context.Context) error {
	return a.changeSites(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		if err := a.site.CheckSwitch(); err != nil && !m.IsSwitching() {
			return nil, err
		}
		return placement.BeginSwitch(m)
	})
}

func (a *ClusterAdmin) LimitStandbys(ctx context.Context, rate int64) error {
	return a.changeSites(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		next := m.NextVersion()
		next.StandbyRate = rate
		return next, nil
	})
}

func (a *ClusterAdmin) StartLinks(ctx context.Context) error {
	return a.changeSites(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		next := m.NextVersion()
		next.LinksStopped = false
		return next, nil
	})
}

func (a *ClusterAdmin) changeSites(ctx context.Context, change func(*memberlist.Members) (*memberlist.Members, error)) error {
	if a.layout.StandsBy() {
		return apitypes.Refused("%s is a standby: ask a broker of the active site, which has %s", a.name, strings.Join(a.layout.Names(), ", "))
	}
	return a.changeMembers(ctx, change)
}
