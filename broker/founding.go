package broker

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// The values of Config.Founders.
const (
	foundersAll      = "all"
	foundersMajority = "majority"
)

// foundingPatience is how long a majority of founders waits for the silent ones.
const foundingPatience = 10 * time.Second

// foundingDelay is how long empty founders listen for brokers that joined later. Such a broker dials them once
// a second, or every two seconds while their hosts are down.
const foundingDelay = 2500 * time.Millisecond

func (c Config) foundingDelay() time.Duration {
	return cmp.Or(c.Machine.Scale.FoundingDelay, foundingDelay)
}

// founder owns the steps with which a starting broker founds a cluster, or joins one.
type founder struct {
	config      *Config // enterCluster updates config.Cluster
	life        *lifecycle.State
	logger      *slog.Logger
	gate        *startGate
	incarnation func() uint64 // identifies the log, once that is open
}

func (f *founder) founding() membership.Founding {
	logged := ""
	return membership.Founding{
		NeedsAll: f.config.Founders != foundersMajority, Patience: cmp.Or(f.config.Machine.Scale.FoundingPatience, foundingPatience),
		Delay: f.config.foundingDelay(), Service: f.config.discoveryService(), Identity: f.incarnation(),
		Waits: func(reason string) {
			f.life.SetNotReady(reason)
			if reason != logged {
				f.logger.Info("waiting for other brokers", "why", reason)
			}
			logged = reason
		},
	}
}

// awaitFounders returns when a listed broker with an empty log may vote.
func (f *founder) awaitFounders(ctx context.Context, c *cluster.Cluster, member *membership.Member) error {
	if !c.Founding.IsActive() {
		return nil
	}
	f.life.SetNotReady("this broker has no data, and asks the other brokers")
	return f.gate.awaitOthersFor(f.config.foundingDelay()+leaderTimeout, func() error { return member.Found(ctx, f.founding()) })
}

// mayGrow reports whether a single broker opens to the listed ones. With Founders set to "majority", a list of
// one keeps the layout that earlier releases gave it.
func (c Config) mayGrow() bool {
	isPlainListOfOne := len(c.Cluster) == 1 && c.Founders == foundersMajority
	return len(c.Cluster) > 0 && c.NATS == "" && !isPlainListOfOne
}

// beginsAlone reports whether a listed broker begins as a cluster of one, with a standalone broker's layout.
func (c Config) beginsAlone() bool {
	if !c.mayGrow() {
		return false
	}
	return datadir.IsStandalone(c.dataDirectory()) || (len(c.Cluster) == 1 && datadir.IsNew(c.dataDirectory()))
}

// enterCluster joins a cluster or begins one alone, if the broker must. It precedes the reading of the layout.
func (f *founder) enterCluster(ctx context.Context, endpoint *membership.Endpoint) (err error) {
	switch {
	case f.config.Discover != "" && len(f.config.Join) > 0 && datadir.IsNew(f.config.dataDirectory()):
		f.life.SetNotReady("neither site has admitted this broker yet")
		err = setting.AboutFlag("join", f.gate.awaitOthers(func() error { return endpoint.JoinActiveSite(ctx, f.config.Join, f.incarnation()) }))
	case f.config.mustJoin():
		f.life.SetNotReady("the cluster has not admitted this broker yet")
		err = setting.AboutFlag("join", f.gate.awaitOthers(func() error { return endpoint.Join(ctx, f.config.Join, f.incarnation()) }))
	case f.config.beginsAlone():
		f.life.SetNotReady("this broker asks the other brokers whether they have a cluster")
		hasData := !datadir.IsNew(f.config.dataDirectory())
		err = f.gate.awaitOthers(func() error { return endpoint.FoundAlone(ctx, f.founding(), hasData) })
	case len(f.config.Cluster) != 1:
		return nil
	}
	if err == nil && len(f.config.Cluster) == 1 && datadir.IsNew(f.config.dataDirectory()) {
		f.life.SetNotReady("this broker has no data, and listens for other brokers")
		err = f.gate.awaitOthersFor(f.config.foundingDelay()+leaderTimeout, func() error { return endpoint.AwaitFormerCluster(ctx, f.founding()) })
		err = setting.AboutFlag("backbone", err)
	}
	f.config.Cluster = endpoint.Config().Peers
	return err
}
