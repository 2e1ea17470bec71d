package rabbitmqctl

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

var pluginCommands = []command{
	{"list", "[<pattern>] [--verbose|-v] [--minimal|-m] [--enabled|-E] [--implicitly-enabled|-e]", "lists the built-in plugins", 0, 1, 0, unconnected, listPlugins},
	{"is_enabled", "<plugin> [...] [--offline] [--online]", "checks that plugins are enabled", 1, -1, 0, unconnected, checkPlugins},
	{"enable", "<plugin> [...] | [--all] [--offline] [--online]", "adds plugins to enabled_plugins, and starts them", 0, -1, 0, unconnected, inTurn(enablePlugins)},
	{"disable", "<plugin> [...] | [--all] [--offline] [--online]", "removes plugins from enabled_plugins, and stops them", 0, -1, 0, unconnected, inTurn(disablePlugins)},
	{"set", "[<plugin> ...] [--offline] [--online]", "replaces the plugins in enabled_plugins", 0, -1, 0, unconnected, inTurn(setPlugins)},
	{"version", "", "shows the version of RabbitMQ that this program behaves as", 0, 0, 0, unconnected, printVersion},
}

func listPlugins(ctx context.Context, x *ctl, args []string) error {
	text := append(args, ".*")[0]
	matcher, err := pattern.NewFilter(text, math.MaxInt32)
	if err != nil {
		return badArgument("%v", err)
	}
	p, err := x.plugins(ctx)
	if err != nil {
		return err
	}
	x.say("Listing plugins with pattern \"%s\" ...", text)
	shown, status := builtInPlugins, "[failed to contact "+x.broker+" - status not shown]"
	if x.has("enabled") {
		shown = onlyBuiltIn(p.enabled)
	} else if x.has("implicitly-enabled") {
		shown = onlyBuiltIn(withDependencies(p.enabled))
	}
	shown = slices.DeleteFunc(slices.Clone(shown), func(name string) bool { return !matcher.Match(name) })
	if x.wantsJSON() {
		return x.answer("", p.describe(shown))
	}
	if p.online {
		status = "* = running on " + x.broker
	}
	if !x.has("minimal") {
		x.say(" Configured: E = explicitly enabled; e = implicitly enabled\n | Status: %s\n |/", status)
	}
	width := 0
	for _, name := range shown {
		width = max(width, len(name))
	}
	for _, name := range shown {
		marks := map[string]string{"enabled": "E", "implicit": "e", "not_enabled": " "}[p.stateOf(name)] + map[bool]string{true: "*", false: " "}[slices.Contains(p.running(), name)]
		switch {
		case x.has("minimal"):
			fmt.Fprintln(x.out, name)
		case x.has("verbose"):
			fmt.Fprintf(x.out, "[%s] %s\n     Version:     \t%s\n     Dependencies:\t[%s]\n     Description: \tbuilt into MirrorMQ\n",
				marks, name, apitypes.FollowedRabbitMQ, strings.Join(dependenciesOf(name), ","))
		default:
			fmt.Fprintf(x.out, "[%s] %-*s %s\n", marks, width, name, apitypes.FollowedRabbitMQ)
		}
	}
	return nil
}

func (p *pluginSet) stateOf(name string) string {
	switch {
	case slices.Contains(p.enabled, name):
		return "enabled"
	case slices.Contains(withDependencies(p.enabled), name):
		return "implicit"
	}
	return "not_enabled"
}

// describe returns the list of plugins for --formatter json.
func (p *pluginSet) describe(names []string) object {
	plugins := []object{}
	for _, name := range names {
		plugins = append(plugins, object{"name": name, "version": apitypes.FollowedRabbitMQ, "enabled": p.stateOf(name), "running": slices.Contains(p.running(), name)})
	}
	return object{"format": "normal", "plugins": plugins, "status": map[bool]string{true: "running", false: "node_down"}[p.online]}
}

// subjectOf returns the beginning of a sentence, such as "plugin a is" or "plugins a, b are".
func subjectOf(noun string, names []string) string {
	if len(names) == 1 {
		return noun + " " + names[0] + " is"
	}
	return noun + "s " + strings.Join(names, ", ") + " are"
}

func checkPlugins(ctx context.Context, x *ctl, args []string) error {
	if !x.has("offline") {
		x.options["online"] = "true"
	}
	p, err := x.plugins(ctx)
	if err != nil {
		return err
	}
	enabled, where := onlyBuiltIn(withDependencies(p.enabled)), ""
	if p.online {
		enabled, where = p.running(), " on node "+x.broker
		x.say("Asking node %s if %s enabled...", x.broker, subjectOf("plugin", args))
	} else {
		x.say("Inferring if %s from local environment...", subjectOf("plugin", args))
	}
	if missing := without(args, enabled); len(missing) > 0 {
		return fail(exitUnavailable, "%s not enabled%s. Enabled plugins and dependencies: %s", subjectOf("Plugin", missing), where, strings.Join(enabled, ", "))
	}
	text := subjectOf("Plugin", args) + " enabled" + where
	return x.answer(text, object{"result": "ok", "message": text})
}

// choosePlugins returns the state of the plugins, and prints the status line of a change.
func (x *ctl) choosePlugins(ctx context.Context, doing string, args []string) (*pluginSet, error) {
	if x.has("all") && len(args) > 0 {
		return nil, badArgument("Cannot set both --all and a list of plugins")
	}
	p, err := x.plugins(ctx)
	if err != nil {
		return nil, err
	}
	if local, err := localAccess(); err == nil && p.online && p.path != "" && local.Broker != x.broker {
		return nil, fail(exitUnavailable, "MIRRORMQ_API leads to %s, but %s belongs to %s: unset the variable, or run the command on the other broker's machine",
			x.broker, p.path, local.Broker)
	}
	if x.has("all") {
		x.say("%s ALL plugins on node %s", doing, x.broker)
	} else {
		x.say("%s", strings.Join(append([]string{doing + " plugins on node " + x.broker + ":"}, args...), "\n"))
	}
	return p, nil
}

// pluginName matches the names that a plugin of RabbitMQ can have.
var pluginName = base.LazyRegexp(`^rabbitmq_[a-z0-9_]+$`)

// checkAdded checks for plugins that MirrorMQ lacks. It refuses to add such a plugin to a running
// broker. Without a broker it only warns, so that a container image still builds; the broker repeats
// the warning at each start. It also only warns about the plugins in kept.
func (x *ctl) checkAdded(p *pluginSet, names, kept []string) error {
	if unknown := slices.DeleteFunc(slices.Clone(names), pluginName().MatchString); len(unknown) > 0 {
		return fail(exitFailed, "The following plugins were not found: %s", strings.Join(unknown, ", "))
	}
	var described []string
	for _, name := range without(names, builtInPlugins) {
		if advice := protocolconf.InsteadOfPlugin(name); advice != "" {
			name += " (" + advice + ")"
		}
		described = append(described, name)
	}
	lacking := strings.Join(described, ", ")
	switch {
	case lacking == "":
	case p.online && len(without(names, slices.Concat(builtInPlugins, kept))) > 0, p.path == "":
		return unsupported("MirrorMQ does not have %s: leave it out; rabbitmq-plugins list shows what is built in", lacking)
	default:
		fmt.Fprintf(x.err, "Warning: MirrorMQ does not have %s, so enabling it has no effect\n", lacking)
	}
	return nil
}

func enablePlugins(ctx context.Context, x *ctl, args []string) error {
	if len(args) == 0 && !x.has("all") {
		return fail(exitUsage, "not enough arguments.")
	}
	p, err := x.choosePlugins(ctx, "Enabling", args)
	if err != nil {
		return err
	}
	if x.has("all") {
		args = builtInPlugins
	}
	if err := x.checkAdded(p, args, nil); err != nil {
		return err
	}
	return x.changePlugins(ctx, p, slices.Concat(p.enabled, without(args, withDependencies(p.enabled))), "enabled")
}

func disablePlugins(ctx context.Context, x *ctl, args []string) error {
	if len(args) == 0 && !x.has("all") {
		return fail(exitUsage, "not enough arguments.")
	}
	p, err := x.choosePlugins(ctx, "Disabling", args)
	if err != nil {
		return err
	}
	return x.changePlugins(ctx, p, slices.DeleteFunc(slices.Clone(p.enabled), func(name string) bool {
		return x.has("all") || slices.ContainsFunc(withDependencies([]string{name}), func(needed string) bool { return slices.Contains(args, needed) })
	}), "disabled")
}

func setPlugins(ctx context.Context, x *ctl, args []string) error {
	p, err := x.choosePlugins(ctx, "Enabling", args)
	if err != nil {
		return err
	}
	// RabbitMQ's operator repeats the whole list for each change, with the plugins that the broker started with.
	if err := x.checkAdded(p, args, p.enabled); err != nil {
		return err
	}
	return x.changePlugins(ctx, p, args, "")
}

// applyPlugins makes a running broker follow the file, and warns of the plugins that are not as the file says. It asks the
// broker even if the file is unchanged, so that a command can be repeated after a failure.
func (x *ctl) applyPlugins(ctx context.Context, p *pluginSet, enabled, stopped []string) error {
	if !p.online || p.path == "" {
		return nil
	}
	warnings, err := p.apply(ctx, x)
	if err != nil || !p.online {
		return err
	}
	closed := without(onlyBuiltIn(enabled), p.working)
	if len(closed) > 0 {
		fmt.Fprintf(x.err, "Warning: %s enabled, but not running\n", subjectOf("plugin", closed))
		for _, warning := range warnings {
			fmt.Fprintf(x.err, "  %s\n", warning)
		}
	}
	// Without rabbitmq_management, HTTP stays on loopback for these tools.
	lasting := slices.DeleteFunc(slices.Clone(stopped), func(name string) bool {
		return !isSwitched(name) || name == "rabbitmq_management" || !slices.Contains(p.working, name)
	})
	if len(lasting) > 0 {
		fmt.Fprintf(x.err, "Warning: %s still running, because of a flag of mirrormq serve\n", subjectOf("plugin", lasting))
	}
	return nil
}

// changePlugins saves the explicitly enabled plugins, applies them, and reports the change. The last argument is
// "enabled" or "disabled" if the report names the changed plugins.
func (x *ctl) changePlugins(ctx context.Context, p *pluginSet, names []string, done string) error {
	before, after := withDependencies(p.enabled), withDependencies(names)
	if err := p.save(sortedSet(names)); err != nil {
		return err
	}
	started, stopped := without(after, before), without(before, after)
	if err := x.applyPlugins(ctx, p, after, stopped); err != nil {
		return err
	}
	changed := slices.Concat(started, stopped)
	lines := []string{"All plugins have been disabled."}
	if len(after) > 0 {
		lines = []string{"The following plugins have been configured:\n  " + strings.Join(after, "\n  ")}
	}
	lines = append(lines, "Applying plugin configuration to "+x.broker+"...")
	if done != "" && len(changed) > 0 {
		lines = append(lines, "The following plugins have been "+done+":\n  "+strings.Join(changed, "\n  ")+"\n")
	}
	switch {
	case done != "" && len(changed) == 0:
		lines = append(lines, "Plugin configuration unchanged.")
	case !p.online:
		lines = append(lines, fmt.Sprintf("set %d plugins.", len(after)), "Offline change; changes will take effect at broker restart.")
	case len(started) > 0:
		lines = append(lines, fmt.Sprintf("started %d plugins.", len(started)-len(without(started, p.working))))
	case slices.ContainsFunc(stopped, isSwitched):
		lines = append(lines, fmt.Sprintf("stopped %d plugins.", len(stopped)))
	case len(onlyBuiltIn(stopped)) > 0:
		lines = append(lines, "These plugins are built in, and keep working.")
	default:
		lines = append(lines, "nothing to do.")
	}
	return x.answer(strings.Join(lines, "\n"), object{"result": "ok", "set": append([]string{}, after...)})
}
