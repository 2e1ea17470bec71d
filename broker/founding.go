package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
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

func (b *Broker) founding() membership.Founding {
	logged := ""
	return membership.Founding{
		NeedsAll: b.config.Founders == foundersAll, Patience: cmp.Or(b.config.Machine.Scale.FoundingPatience, foundingPatience),
		Delay: b.config.foundingDelay(), Service: b.config.discoveryService(), Identity: b.log.Incarnation(),
		Waits: func(reason string) {
			b.life.SetNotReady(reason)
			if reason != logged {
				b.logger.Info("waiting for other brokers", "why", reason)
			}
			logged = reason
		},
	}
}

// awaitFounders returns when a listed broker with an empty log may vote.
func (b *Broker) awaitFounders(ctx context.Context) error {
	if !b.cluster.Founding.IsActive() {
		return nil
	}
	b.life.SetNotReady("this broker has no data, and asks the other brokers")
	return b.awaitOthersFor(b.config.foundingDelay()+leaderTimeout, func() error { return b.member.Found(ctx, b.founding()) })
}

// mayGrow reports whether a single broker opens to the listed ones. A plain list of one keeps the layout
// that earlier releases gave it.
func (c Config) mayGrow() bool {
	isPlainListOfOne := len(c.Cluster) == 1 && c.Founders != foundersAll
	return len(c.Cluster) > 0 && c.NATS == "" && !isPlainListOfOne
}

// beginsAlone reports whether a listed broker begins as a cluster of one, with a standalone broker's layout.
func (c Config) beginsAlone() bool {
	if !c.mayGrow() {
		return false
	}
	return datadir.IsStandalone(c.dataDirectory()) || (len(c.Cluster) == 1 && datadir.IsNew(c.dataDirectory()))
}

// enterCluster does what needs other brokers before the layout can be read.
func (b *Broker) enterCluster(ctx context.Context, endpoint *membership.Endpoint) (err error) {
	switch {
	case b.config.mustJoin():
		b.life.SetNotReady("the cluster has not admitted this broker yet")
		err = setting.AboutFlag("join", b.awaitOthers(func() error { return endpoint.Join(ctx, b.config.Join, b.log.Incarnation()) }))
	case b.config.beginsAlone():
		b.life.SetNotReady("this broker asks the other brokers whether they have a cluster")
		hasData := !datadir.IsNew(b.config.dataDirectory())
		err = b.awaitOthers(func() error { return endpoint.FoundAlone(ctx, b.founding(), hasData) })
	case len(b.config.Cluster) != 1:
		return nil
	}
	if err == nil && len(b.config.Cluster) == 1 && datadir.IsNew(b.config.dataDirectory()) {
		b.life.SetNotReady("this broker has no data, and listens for other brokers")
		err = b.awaitOthersFor(b.config.foundingDelay()+leaderTimeout, func() error { return endpoint.AwaitFormerCluster(ctx, b.founding()) })
		err = setting.AboutFlag("backbone", err)
	}
	b.config.Cluster = endpoint.Config().Peers
	return err
}

// awaitOthers runs a step of the start that may wait for ever. After leaderTimeout, it refuses clients.
func (b *Broker) awaitOthers(step func() error) error { return b.awaitOthersFor(leaderTimeout, step) }

// awaitOthersFor is like awaitOthers, for a step that usually takes longer.
func (b *Broker) awaitOthersFor(patience time.Duration, step func() error) error {
	refused := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		defer close(refused)
		b.refuseClients()
	})
	err := step()
	if !timer.Stop() {
		<-refused
	}
	return err
}

// refuseClients closes the ports for messages until the broker is ready, and tells the broker's owner.
func (b *Broker) refuseClients() {
	b.refuseOnce.Do(func() {
		if why := b.life.Partitioned(); why != nil {
			b.logger.Warn("clients are refused until most brokers can be reached", "err", why)
		} else {
			b.logger.Warn("clients are refused while this broker waits", "err", b.life.Readiness())
		}
		b.closePorts()
	})
}

func (b *Broker) closePorts() {
	b.listeners.Refuse()
	if b.config.OnCutOff != nil {
		b.config.OnCutOff(b)
	}
}
