package rabbitmqctl

import (
	"context"
	"errors"
	"net/http"
	"os"
	"slices"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

var builtInPlugins = rabbitconf.BuiltInPlugins()

// opensPort reports whether a plugin opens a port. The other built-in plugins work whether or not they
// are enabled.
func opensPort(plugin string) bool {
	return slices.ContainsFunc(protocolconf.Listeners, func(l protocolconf.Listener) bool { return l.PluginName() == plugin })
}

// dependenciesOf returns the built-in plugins that a plugin enables implicitly.
func dependenciesOf(name string) []string {
	return without(withDependencies([]string{name}), []string{name})
}

// withDependencies returns the plugins and their dependencies, sorted.
func withDependencies(names []string) []string { return protocolconf.WithDependencies(names...) }

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// onlyBuiltIn returns the plugins that MirrorMQ has.
func onlyBuiltIn(names []string) []string { return without(names, without(names, builtInPlugins)) }

// pluginSet is the state of the plugins: in the file enabled_plugins, and in the broker.
type pluginSet struct {
	path     string   // path of enabled_plugins; "" if the broker does not read RabbitMQ's configuration
	override string   // if a variable lists the plugins instead of the file, where it is set; otherwise ""
	enabled  []string // the explicitly enabled plugins; if no file or variable lists them, the plugins that work
	online   bool     // a broker answered
	working  []string // the built-in plugins that work in that broker
}

// plugins returns the state of the plugins. It reads the configuration, and also asks the broker
// unless --offline is given.
func (x *ctl) plugins(ctx context.Context) (*pluginSet, error) {
	if x.has("online") && x.has("offline") {
		return nil, badArgument("Cannot set both online and offline")
	}
	listed, err := rabbitconf.EnabledPlugins(os.Getenv("MIRRORMQ_RABBITMQ_CONFIG"))
	if err != nil {
		return nil, fail(exitBadData, "Could not read enabled plugins file: %v", err)
	}
	p := &pluginSet{path: listed.Path, override: listed.Override, enabled: sortedSet(listed.Names), working: builtInPlugins}
	if !x.has("offline") {
		err := p.ask(ctx, x)
		if errors.Is(err, errOtherBroker) || (err != nil && x.has("online")) { // The file belongs to this machine's broker.
			return nil, err
		}
	}
	if p.path == "" && p.override == "" {
		p.enabled = p.working
	}
	return p, nil
}

// ask finds out which plugins work in the running broker.
func (p *pluginSet) ask(ctx context.Context, x *ctl) error {
	if err := x.connect(ctx, false); err != nil {
		return err
	}
	listeners, err := x.listeners(ctx)
	if err != nil {
		return err
	}
	p.online = true
	var open []string
	for _, l := range listeners {
		open = append(open, protocolconf.FindListener(l.Protocol).PluginName())
	}
	open = withDependencies(open) // A protocol's plugin also works if it listens only for WebSocket.
	p.working = slices.DeleteFunc(slices.Clone(p.working), func(name string) bool { return opensPort(name) && !slices.Contains(open, name) })
	return nil
}

// running returns the plugins that are enabled, and work in the running broker.
func (p *pluginSet) running() []string {
	if !p.online {
		return nil
	}
	all := withDependencies(p.enabled)
	return without(all, without(all, p.working))
}

// save writes the file, if the names differ from its list.
func (p *pluginSet) save(names []string) error {
	switch {
	case slices.Equal(names, p.enabled):
		return nil
	case p.override != "":
		return unsupported("%s lists the plugins, so the broker ignores enabled_plugins: change that list, or remove it", p.override)
	case p.path == "":
		return unsupported("this broker reads no enabled_plugins: choose its ports with mirrormq serve --http, --stomp and the like, or set MIRRORMQ_RABBITMQ_CONFIG")
	}
	if err := writePlugins(p.path, names); err != nil {
		return fail(exitBadData, "Could not update enabled plugins file: %v", err)
	}
	return nil
}

// isSwitched reports whether a plugin works only while it is enabled.
func isSwitched(plugin string) bool { return opensPort(plugin) || plugin == protocolconf.EventPlugin }

// apply makes the running broker read the file again, and updates p.working. It returns the broker's warnings. If the
// broker can't follow the file now, apply sets p.online to false, because the change then waits for a start.
func (p *pluginSet) apply(ctx context.Context, x *ctl) (warnings []string, _ error) {
	var change apitypes.PluginChange
	err := x.api.Do(ctx, http.MethodPost, "broker/plugins", nil, &change)
	switch {
	case apitypes.KindOf(err) == apitypes.KindStarting:
		p.online = false
		return nil, nil
	case exit.HasCode(err, exit.Refused), exit.HasCode(err, exit.Timeout) && ctx.Err() == nil:
		return nil, fail(exitFailed, "%s has the change, but node %s could not apply it: %v", p.path, x.broker, err)
	case err != nil:
		return nil, err
	}
	p.working = change.Running
	return change.Warnings, nil
}
