package membership

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// JoinActiveSite is like Join, for a broker that lists its own site, and doesn't know which site is the active one. It
// asks its own site to admit it as an active broker, and the other site as Join does. Only an active broker answers, so
// this broker gets the role of its site.
func (l *Endpoint) JoinActiveSite(ctx context.Context, otherSite []string, identity uint64) error {
	config := l.Config()
	own := config.Peers[config.Name]
	ownSite := slices.DeleteFunc(slices.Sorted(maps.Values(config.Peers)), func(at string) bool { return at == own })
	config.Logger.Info("joining a cluster", "own site", ownSite, "other site", otherSite, "as", config.Name, "reached at", own)
	asking, stop := context.WithCancel(ctx)
	defer stop()
	admitted := make(chan *memberlist.Members, 2)
	var askers sync.WaitGroup
	ask := func(at []string, asStandby bool) {
		if members := l.askUntilAdmitted(asking, at, identity, asStandby); members != nil {
			admitted <- members
			stop()
		}
	}
	askers.Go(func() { ask(ownSite, false) })
	askers.Go(func() { ask(otherSite, l.AsStandby) })
	askers.Wait()
	if len(admitted) == 0 {
		return fmt.Errorf("join: %w", context.Cause(ctx))
	}
	return l.enter(map[string]string{config.Name: own}, <-admitted, identity)
}

// askUntilAdmitted returns the cluster's members, or nil once ctx has ended. It logs a failure once a minute.
func (l *Endpoint) askUntilAdmitted(ctx context.Context, at []string, identity uint64, asStandby bool) *memberlist.Members {
	config := l.Config()
	for logged := (time.Time{}); len(at) > 0; {
		members, err := l.askToJoin(ctx, backbone.AskOnce, config.Peers[config.Name], at, identity, asStandby)
		if err == nil {
			return members
		}
		if base.Sleep(ctx, surveyInterval) != nil {
			break
		}
		if time.Since(logged) >= time.Minute {
			logged = time.Now()
			config.Logger.Info("a site has not admitted this broker: only an active one can", "err", err)
		}
	}
	return nil
}
