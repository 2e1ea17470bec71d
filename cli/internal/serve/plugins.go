package serve

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
)

// plugins finds out which flags change when rabbitmq-plugins edits enabled_plugins beside a running broker.
type plugins struct {
	node        *rabbitconf.Node
	given       map[string]string // the flags that take precedence over RabbitMQ's configuration
	leftAtStart []rabbitconf.Left
	latest      atomic.Pointer[map[string]string] // the flags of the last call of apply; nil before the first
}

// pluginListeners lists the listeners that a plugin opens.
var pluginListeners = protocolconf.ListenersWhere(func(l protocolconf.Listener) bool { return l.Plugin != "" })

// apply returns a configuration as the enabled plugins now change it. The warnings name the settings that have lost
// their effect since the start, such as a listener that must stay closed.
func (p *plugins) apply(config broker.Config) (_ broker.Config, warnings []string, _ error) {
	translation, err := translateSafely(p.node)
	if err != nil {
		return config, nil, err
	}
	flags := maps.Clone(p.given)
	for _, f := range translation.Flags {
		flags[f.Name] = f.Value
	}
	for _, l := range pluginListeners {
		*l.AddressIn(&config) = strings.TrimPrefix(flags[l.Flag], "-")
	}
	config.HTTP = cmp.Or(config.HTTP, "-") // The broker would replace "" by its default.
	config.EventExchange = flags["event-exchange"] == "true"

	// The translation has TLS settings only for the listeners that it opens.
	config.TLSCert, config.TLSKey = flags["tls-cert"], flags["tls-key"]
	config.TLSClientCA, config.TLSClientOptional = flags["tls-client-ca"], flags["tls-client-optional"] == "true"
	if config.TLSOptions, err = parseMapping(tlsconf.Flag, flags[tlsconf.Flag]); err != nil {
		return config, nil, err
	}
	for _, l := range translation.Left {
		if l.Loss == rabbitconf.Notable && !slices.Contains(p.leftAtStart, l) {
			warnings = append(warnings, l.Label()+": "+l.Why)
		}
	}
	p.latest.Store(&flags)
	return config, warnings, nil
}

// reader returns the value for broker.Config.ReadPlugins. p may be nil.
func (p *plugins) reader(config broker.Config) func() (broker.Config, []string, error) {
	if p == nil {
		return nil
	}
	return func() (broker.Config, []string, error) { return p.apply(config) }
}

// forRestart returns the configuration for a broker that starts again in this process. p may be nil.
func (p *plugins) forRestart(config broker.Config) broker.Config {
	if p == nil {
		return config
	}
	changed, _, err := p.apply(config)
	if err != nil {
		config.Logger.Warn("the enabled plugins can't be applied; keeping the earlier ones", "err", err)
		return config
	}
	return changed
}

// hasApplied reports whether a change of the plugins has given a flag the value. p may be nil.
func (p *plugins) hasApplied(flag, value string) bool {
	if p == nil || p.latest.Load() == nil {
		return false
	}
	isListener := slices.ContainsFunc(pluginListeners, func(l protocolconf.Listener) bool { return l.Flag == flag })
	applied := (*p.latest.Load())[flag]
	if flag == "event-exchange" {
		return value == cmp.Or(applied, "false")
	}
	return isListener && value == applied
}
