package rabbitconf

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

// BuiltInPlugins returns the names of the plugins whose work the broker can do, sorted.
func BuiltInPlugins() []string { return protocolconf.Plugins(protocolconf.Listeners, true) }

// Plugins describes the plugins that RabbitMQ's configuration enables.
type Plugins struct {
	Names    []string
	Path     string // path of the file enabled_plugins; "" if no directory or variable gives one
	Override string // where a variable is set that overrides the file's list of plugins, or ""
}

// EnabledPlugins finds the plugins as TranslateDirectory does. If dir is "", it reads only the files
// that variables name.
func EnabledPlugins(dir string) (Plugins, error) {
	host, err := os.Hostname()
	if err != nil {
		return Plugins{}, err
	}
	in := &installation{dir: dir, host: host}
	_ = in.readEnvironment() // The error is about deprecated variables, and none of them affects plugins.
	if err := in.readShellFile(); err != nil {
		return Plugins{}, err
	}
	p := Plugins{Path: in.pluginsFile(), Override: in.variable("ENABLED_PLUGINS").Place()}
	listed, err := in.readPlugins()
	for _, s := range listed {
		p.Names = append(p.Names, s.Key)
	}
	return p, err
}

func (in *installation) pluginsFile() string {
	return in.path("ENABLED_PLUGINS_FILE", "enabled_plugins")
}

// readPlugins returns the enabled plugins, each as the key of a setting. A missing file has none.
func (in *installation) readPlugins() (plugins []Setting, _ error) {
	if list := in.variable("ENABLED_PLUGINS"); list.Value != "" {
		for _, name := range strings.FieldsFunc(list.Value, func(r rune) bool { return r == ',' || r == ' ' }) {
			plugins = append(plugins, Setting{File: list.File, Line: list.Line, Key: name})
		}
		return plugins, nil
	}
	path := in.pluginsFile()
	text, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	list, err := erlang.ParseList(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; write \"[rabbitmq_management,rabbitmq_prometheus].\", for example", path, err)
	}
	for _, item := range list {
		plugins = append(plugins, Setting{File: path, Line: item.Line, Key: item.Text})
	}
	return plugins, nil
}

// fullName returns the name of a listed plugin, whose prefix may be missing.
func fullName(s Setting) string { return "rabbitmq_" + strings.TrimPrefix(s.Key, "rabbitmq_") }

// enabling returns the entry of enabled_plugins that enables a plugin, directly or as a dependency.
func (in *installation) enabling(plugin string) (_ Setting, enabled bool) {
	for _, s := range in.plugins {
		if slices.Contains(protocolconf.WithDependencies(fullName(s)), plugin) {
			return s, true
		}
	}
	return Setting{}, false
}

func (in *installation) enables(plugin string) bool {
	_, enabled := in.enabling(plugin)
	return enabled
}

// addPlugins opens the ports of the enabled plugins, and no others.
func (t *translator) addPlugins() {
	if t.installation == nil {
		return
	}
	for _, s := range t.installation.plugins {
		name := fullName(s)
		switch advice := protocolconf.InsteadOfPlugin(name); {
		case name == protocolconf.EventPlugin:
			t.set("event-exchange", "true", s, "")
		case name == "rabbitmq_trust_store":
			t.leaveRisky(s, true, "every certificate that the CA signed is accepted: disable the plugin, and use a CA that signs only these clients")
		case advice != "":
			t.warn(s, "MirrorMQ does not have this plugin: "+advice)
		case !slices.Contains(BuiltInPlugins(), name):
			t.warn(s, "MirrorMQ does not have this plugin")
		}
	}
	if !t.installation.enables("rabbitmq_management") {
		port := "15672"
		if i := slices.IndexFunc(t.Flags, func(f Flag) bool { return f.Name == "http" }); i >= 0 {
			_, port, _ = net.SplitHostPort(t.Flags[i].Value)
		}
		t.closePort("http", "rabbitmq_management")
		t.closePort("https", "rabbitmq_management")
		t.set("http", "127.0.0.1:"+port, Setting{}, "for rabbitmqctl on this machine; - for none")
	}
	switch {
	case !t.installation.enables("rabbitmq_prometheus"):
		t.closePort("prometheus", "rabbitmq_prometheus")
		t.closePort("prometheus-tls", "rabbitmq_prometheus")
		t.set("prometheus", "-", Setting{}, "rabbitmq_prometheus is not enabled")
	case !t.has("prometheus"):
		t.set("prometheus", "0.0.0.0:15692", Setting{}, "the default of rabbitmq_prometheus: other machines can connect too")
	}
}

// closePort removes the flag of a listener whose plugin is not enabled.
func (t *translator) closePort(flag, plugin string) {
	if f, found := t.take(flag); found && f.From.Place() != "" {
		t.warn(f.From, "other machines can't connect, because "+plugin+" is not enabled")
	}
}
