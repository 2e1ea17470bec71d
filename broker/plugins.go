package broker

import (
	"context"
	"maps"

	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/eventexchange"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/servers"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// pluginSwitch turns the listeners of plugins and the event exchange on and off in a running broker.
type pluginSwitch struct {
	config    *Config
	life      *lifecycle.State
	listeners *listeners.Set
	servers   servers.All
	http      *httpserver.Server
	access    *localaccess.Access
	events    *eventexchange.Switch
	endpoint  *membership.Endpoint
	statuses  *peers.Statuses
}

func newPluginSwitch(b *Broker, all servers.All) *pluginSwitch {
	return &pluginSwitch{
		config: &b.config, life: b.life, listeners: b.listeners, servers: all, http: b.http, access: b.access,
		events: b.eventExchange, endpoint: b.endpoint, statuses: b.cluster.Statuses,
	}
}

// apply implements operations.PluginSwitch.
func (p *pluginSwitch) apply() (warnings []string, finish func(context.Context) error, err error) {
	if p.config.ReadPlugins == nil {
		return []string{"the broker was started without --rabbitmq-config, so it reads no enabled_plugins: " +
			"choose its ports with mirrormq serve --http, --stomp and the like"}, nil, nil
	}
	wanted, warnings, err := p.config.ReadPlugins()
	if err != nil {
		return nil, nil, err
	}
	// The stop waits for spawned goroutines before it closes the listeners, so it can't miss a new one.
	done := make(chan error)
	if !p.life.Spawn(func() { done <- p.changeListeners(wanted.withDefaults().listeners()) }) {
		return nil, nil, apitypes.NotReady("the broker is stopping")
	}
	err = <-done
	p.events.Set(wanted.EventExchange)
	return warnings, p.events.Declare, err
}

// hasMissedPlugins reports whether the enabled plugins have changed since the configuration was read. A start script
// may run rabbitmq-plugins while the broker can't answer it yet.
func (c Config) hasMissedPlugins() bool {
	if c.ReadPlugins == nil {
		return false
	}
	now, _, err := c.ReadPlugins()
	return err != nil || now.EventExchange != c.EventExchange || !maps.Equal(now.withDefaults().listeners().Addresses, c.listeners().Addresses)
}

func (p *pluginSwitch) changeListeners(wanted listeners.Config) error {
	change, err := p.listeners.Change(wanted)
	for _, source := range change.Certificates {
		p.life.Run(source.Follow)
	}
	// The clients of streams ask for this broker's address as soon as they have logged in.
	p.statuses.SetOwnAddresses(p.listeners.Advertised(p.endpoint.Config().Peers[p.config.Name]))
	for _, l := range change.Opened {
		switch l.Row.Protocol {
		case protocolconf.ProtocolHTTP:
			p.http.Serve(l.Listener)
		case protocolconf.ProtocolMetrics:
			p.http.ServeMetrics(l.Listener)
		default:
			p.servers.Serve(l.Listener, l.Row)
		}
	}
	if moved := p.access.At(p.listeners.Addr(listeners.HTTP)); moved.API != p.access.API {
		p.access = moved
		p.config.writeAccess(moved)
	}
	p.config.Logger.Info("the listeners follow the enabled plugins", p.listeners.Attr())
	return err
}
