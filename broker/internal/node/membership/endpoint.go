package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// MinSecret is the minimum length of a new cluster's secret, in bytes.
const MinSecret = 16

// Endpoint holds the settings with which this broker reaches the other brokers. The settings change when
// this broker joins a cluster, or when it is standalone and begins to let others join (Member.Open).
type Endpoint struct {
	// AsStandby makes this broker join as a standby. It must be set before any method is called.
	AsStandby bool

	data       datadir.Directory
	config     atomic.Pointer[backbone.Config]
	nextSecret atomic.Value // a second secret with which other brokers may log in, or ""
	sightings  sightings    // what this broker, while empty, has learned of an existing cluster
}

// NewEndpoint returns the endpoint of the broker with the given data directory.
func NewEndpoint(data datadir.Directory, c backbone.Config) *Endpoint {
	if c.Secret != "" && len(c.Secret) < MinSecret && c.NATS == "" {
		c.Logger.Warn("the cluster's secret is short: an eavesdropper on the brokers' traffic could guess it",
			"characters", len(c.Secret), "recommended", MinSecret)
	}
	l := &Endpoint{data: data}
	l.nextSecret.Store("")
	c.NextSecret = func() string { return l.nextSecret.Load().(string) }
	// The backbone calls OnStranger if it hears from an unknown broker whose cluster has the same founders as this
	// broker's list. That tells an empty broker that its cluster exists already.
	c.OnStranger = l.sightings.noteStranger
	l.config.Store(&c)
	return l
}

// Config returns the current settings.
func (l *Endpoint) Config() backbone.Config { return *l.config.Load() }

// checkNewSecret returns an error if the secret is too short to be the key of a new cluster's traffic. An existing
// cluster keeps its secret, also for brokers that join it. On loopback, a cluster needs no secret at all.
func (l *Endpoint) checkNewSecret() error {
	c := l.Config()
	isKey := c.NATS == "" && c.TLS == nil && !backbone.IsLoopback(address.Host(cmp.Or(c.Listen, c.Peers[c.Name])))
	if !isKey || len(c.Secret) >= MinSecret {
		return nil
	}
	return fmt.Errorf("the cluster secret has %d characters, and a new cluster needs %d: an eavesdropper could guess it; create one with openssl rand -hex 32",
		len(c.Secret), MinSecret)
}

// AcceptSecret lets other brokers log in with the given secret as well as with this broker's own. An operator can then
// change the cluster's secret by restarting one broker after another.
func (l *Endpoint) AcceptSecret(next string) {
	if next == l.Config().Secret {
		next = ""
	}
	if l.nextSecret.Swap(next) != next && next != "" {
		l.Config().Logger.Info("brokers with the new cluster secret are now accepted; restart this broker so that it uses the new secret too")
	}
}

// Connect connects to the other brokers, and starts the background checks of this broker's membership. REQUIRES:
// the groups are open.
func (m *Member) Connect(ctx context.Context) error {
	m.Life.SetNotReady("this broker is not yet listening for the other brokers")
	m.Cluster.Replacements.WarnIfNotMember()
	own := m.claim()
	if own != nil {
		if err := m.checkNamesakes(ctx, own); err != nil {
			return err
		}
	}
	if err := m.Cluster.Start(ctx); err != nil {
		return err
	}
	if own != nil {
		m.Life.Run(m.watchNamesakes)
	}
	m.Life.SetCluster(m.Cluster)
	if !m.Cluster.Alone() {
		// WatchRemoval stops a broker that was removed. An empty broker may have the name of a removed founder, but
		// must join again instead of stopping. So while this broker is still founding (it is empty, and waits for the
		// others to accept it), the watch doesn't run. endFounding starts it later.
		if !m.Cluster.Founding.IsActive() {
			m.Life.Spawn(func() { m.WatchRemoval(m.askOthers) })
		}
		m.Life.Spawn(m.warnOfLoopback)
		m.Life.Run(m.watchFounders)
		m.Life.Run(m.watchTakeover)
		m.Life.Run(m.watchTakeoverByName)
	}
	m.Life.Run(m.warnFormerSite)
	return nil
}

// Open lets other brokers join this standalone broker, and persists the settings for the next
// start. clients holds the URLs to advertise to clients from now on.
func (m *Member) Open(ctx context.Context, o apitypes.Opening, clients []string) error {
	_, _, err := net.SplitHostPort(o.Backbone)
	switch {
	case err != nil:
		return fmt.Errorf("backbone %q: write HOST:PORT, as other brokers reach this one", o.Backbone)
	case address.IsWildcard(o.Backbone):
		return fmt.Errorf("backbone %q: name the address at which other brokers reach this one", o.Backbone)
	case len(o.Secret) < MinSecret:
		return fmt.Errorf("the cluster's secret has %d characters, and needs %d", len(o.Secret), MinSecret)
	}
	known := m.Metadata.Members()
	if known == nil { // The topology has no member list yet.
		return errors.New("the broker has just begun to write newer formats: try again in a moment")
	}
	if _, err := placement.WithBackbone(known, o.Backbone, o.Replicas, o.Groups); err != nil { // Only validate.
		return err
	}
	settings := m.Endpoint.Config()
	settings.Peers, settings.Listen, settings.Secret = map[string]string{settings.Name: o.Backbone}, o.Backbone, o.Secret
	// Cluster.Open starts the backbone, and uses it only if the callback has persisted the change.
	err = m.Cluster.Open(ctx, settings, clients, func() error {
		if err := datadir.KeepOpened(m.Endpoint.data, o.Backbone, o.Secret); err != nil {
			return err
		}
		err := m.Metadata.ChangeMembers(ctx, func(members *memberlist.Members) (*memberlist.Members, error) {
			return placement.WithBackbone(members, o.Backbone, o.Replicas, o.Groups)
		})
		if err == nil {
			err = m.KeepMembers(m.Metadata.Members())
		}
		return err
	})
	if err != nil {
		return err
	}
	m.Endpoint.config.Store(&settings)
	m.Life.Spawn(func() { m.WatchRemoval(m.askOthers) })
	m.Life.Run(m.watchFounders)
	m.Life.Run(m.watchTakeover)
	m.Logger.Info("other brokers can join this one", "at", o.Backbone)
	return nil
}

// AnnounceAddress writes this broker's backbone address into the topology. If that fails, it
// retries in the background.
func (m *Member) AnnounceAddress(ctx context.Context) {
	at := m.Endpoint.Config().Peers[m.name]
	if address.IsWildcard(at) {
		return // The broker is standalone, or its address is only in the other brokers' flags.
	}
	m.announce(ctx, func(members *memberlist.Members) (*memberlist.Members, error) {
		return placement.WithAddress(members, m.Layout.ID(), at)
	})
}

// warnOfLoopback logs a warning if some brokers have loopback addresses and others don't. It
// resolves names, because a machine's own name often resolves to loopback. Such a mix of addresses is
// not an error, since the brokers may be connected through a tunnel.
func (m *Member) warnOfLoopback() {
	if m.Endpoint.Config().NATS != "" { // With external NATS servers, brokers don't dial each other.
		return
	}
	var loopback, others []string
	for _, name := range m.Layout.Names() {
		at := m.Cluster.Roster.Address(name)
		if name == m.name && !address.IsWildcard(m.Endpoint.Config().Listen) {
			at = m.Endpoint.Config().Listen
		}
		switch ips, _ := net.DefaultResolver.LookupIP(m.Life.Context(), "ip", address.Host(at)); {
		case len(ips) == 0: // The backbone warns about names that don't resolve.
		case ips[0].IsLoopback():
			loopback = append(loopback, name+"="+at)
		default:
			others = append(others, name+"="+at)
		}
	}
	if len(loopback) > 0 && len(others) > 0 {
		m.Logger.Warn("brokers on other machines can't reach a loopback address: change it in --backbone or --cluster", "loopback", loopback, "others", others)
	}
}
