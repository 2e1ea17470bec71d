package rabbitmqctl

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestPluginsAreEditedWithoutABroker(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("MIRRORMQ_DATA", dir)
	t.Setenv("MIRRORMQ_RABBITMQ_CONFIG", dir)
	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", "")
	path := filepath.Join(dir, "enabled_plugins")
	const both = "[rabbitmq_management,rabbitmq_prometheus].\n"
	for _, c := range []struct {
		before, line  string
		code          int
		stderr, after string
	}{
		{"\ufeff% mine\r\n[ rabbitmq_prometheus ].\r\n", "enable --offline rabbitmq_management", 0, "", both},
		{both, "disable rabbitmq_prometheus", 0, "", "[rabbitmq_management].\n"},
		{both, "disable rabbitmq_web_dispatch", 0, "", "[].\n"},
		{both, "disable --all", 0, "", "[].\n"},
		{"[].", "set rabbitmq_prometheus rabbitmq_management", 0, "", both},
		{"[].", "enable rabbitmq_sharding", 0, "does not have rabbitmq_sharding", "[rabbitmq_sharding].\n"},
		{"[rabbitmq_sharding].", "is_enabled --offline rabbitmq_sharding", exitUnavailable, "not enabled", "[rabbitmq_sharding]."},
		{"[rabbitmq_web_mqtt].", "is_enabled --offline rabbitmq_mqtt", 0, "", "[rabbitmq_web_mqtt]."},
		{"[rabbitmq_stream_management].", "is_enabled --offline rabbitmq_stream", 0, "", "[rabbitmq_stream_management]."},
		{both, "is_enabled --offline rabbitmq_web_dispatch", 0, "", both},
		{"[].", "enable --online rabbitmq_management", exitUnavailable, "no broker", "[]."},
		{"['my-plugin','Other'].", "enable rabbitmq_mqtt", 0, "", "['Other','my-plugin',rabbitmq_mqtt].\n"},
		{"[].", "enable a]b", exitFailed, "not found", "[]."},
		{"[broken", "enable rabbitmq_management", exitBadData, path, "[broken"},
	} {
		testsupport.Must(t, os.WriteFile(path, []byte(c.before), 0o644))
		run(t, "rabbitmq-plugins "+c.line).Want(t, c.code, c.stderr)
		if text, err := os.ReadFile(path); string(text) != c.after {
			t.Errorf("%s: the file has %q (%v), want %q", c.line, text, err, c.after)
		}
	}
}

func TestCommandsAtTheSameTimeKeepEachOthersPlugins(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("MIRRORMQ_DATA", dir)
	t.Setenv("MIRRORMQ_RABBITMQ_CONFIG", dir)
	names := []string{"rabbitmq_mqtt", "rabbitmq_prometheus", "rabbitmq_shovel", "rabbitmq_stomp", "rabbitmq_stream"}
	for range 10 {
		run(t, "rabbitmq-plugins disable --all").Want(t, exit.OK)
		var commands sync.WaitGroup
		for _, name := range names {
			commands.Go(func() { run(t, "rabbitmq-plugins enable "+name) })
		}
		commands.Wait()
		run(t, "rabbitmq-plugins -q list -E -m").WantOut(t, strings.Join(names, "\n")+"\n")
	}
}

func TestPluginsAreFoundWhereTheBrokerFindsThem(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("MIRRORMQ_DATA", dir)
	t.Setenv("MIRRORMQ_RABBITMQ_CONFIG", dir)
	path := filepath.Join(dir, "mine")
	testsupport.Must(t, os.WriteFile(filepath.Join(dir, "rabbitmq-env.conf"), []byte("ENABLED_PLUGINS_FILE='"+path+"'\n"), 0o644))
	run(t, "rabbitmq-plugins enable rabbitmq_management").Want(t, exit.OK)
	t.Setenv("RABBITMQ_ENABLED_PLUGINS", "rabbitmq_prometheus")
	run(t, "rabbitmq-plugins -q list -E -m").WantOut(t, "rabbitmq_prometheus\n")
	run(t, "rabbitmq-plugins enable rabbitmq_prometheus").Want(t, exit.OK)
	run(t, "rabbitmq-plugins disable rabbitmq_prometheus").Want(t, exitUnavailable, "RABBITMQ_ENABLED_PLUGINS lists the plugins")
	if text, err := os.ReadFile(path); string(text) != "[rabbitmq_management].\n" {
		t.Errorf("the file has %q (%v), want only the first change", text, err)
	}
}

func TestARunningBrokerGetsNoPluginThatItLacks(t *testing.T) {
	_, url := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", url)
	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", filepath.Join(t.TempDir(), "enabled_plugins"))
	run(t, "rabbitmq-plugins enable rabbitmq_sharding").Want(t, exitUnavailable, "does not have rabbitmq_sharding", "x-modulus-hash")
	run(t, "rabbitmq-plugins enable rabbitmq_amqp1_0").Want(t, exit.OK)
	run(t, "rabbitmq-plugins disable rabbitmq_amqp1_0").Want(t, exit.OK)
	run(t, "rabbitmq-plugins enable --offline rabbitmq_sharding").Want(t, exit.OK)
	if r := run(t, "rabbitmq-plugins disable rabbitmq_sharding"); !strings.Contains(r.Stdout, "nothing to do") {
		t.Errorf("disable printed %+v, want nothing to do for a plugin that never ran", r)
	}
	run(t, "rabbitmq-plugins enable rabbitmq_management rabbitmq_prometheus").
		Want(t, exit.OK, "plugin rabbitmq_prometheus is enabled, but not running", "reads no enabled_plugins")
	run(t, "rabbitmq-plugins -q list -E -m").WantOut(t, "rabbitmq_management\nrabbitmq_prometheus\n")
	run(t, "rabbitmq-plugins is_enabled rabbitmq_management").Want(t, exit.OK)
	run(t, "rabbitmq-plugins is_enabled rabbitmq_prometheus").Want(t, exitUnavailable)
	run(t, "rabbitmq-plugins enable rabbitmq_shovel_management rabbitmq_federation").Want(t, exit.OK)
	run(t, "rabbitmq-plugins is_enabled rabbitmq_shovel rabbitmq_federation").Want(t, exit.OK)
}

func TestTheToolsSeeTheListenersOfSTOMP(t *testing.T) {
	s := clitest.ServeAt(t, t.TempDir(), "--web-stomp", "127.0.0.1:0")
	defer s.End(t)
	t.Setenv("MIRRORMQ_API", s.HTTP)
	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", filepath.Join(t.TempDir(), "enabled_plugins"))
	testsupport.ExpectText(t, "the change", run(t, "rabbitmq-plugins enable rabbitmq_web_stomp").Stdout, "started 2 plugins")
	run(t, "rabbitmq-plugins -q list -e -m").WantOut(t, "rabbitmq_stomp\nrabbitmq_web_stomp\n")
	run(t, "rabbitmq-plugins is_enabled rabbitmq_stomp rabbitmq_web_stomp").Want(t, exit.OK)
	testsupport.ExpectText(t, "the listeners", run(t, "rabbitmq-diagnostics listeners").Stdout, "protocol: http/web-stomp, purpose: STOMP over WebSockets")
	run(t, "rabbitmq-diagnostics check_protocol_listener Web-STOMP").Want(t, exit.OK)
	run(t, "rabbitmq-diagnostics check_protocol_listener stomp").Want(t, exitUnavailable)
	run(t, "rabbitmq-plugins disable rabbitmq_web_stomp").Want(t, exit.OK, "still running, because of a flag")
}

func TestSetKeepsTheListedPluginsAndNamesThoseThatDoNotRun(t *testing.T) {
	_, url := clitest.StartBroker(t)
	t.Setenv("MIRRORMQ_API", url)
	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", filepath.Join(t.TempDir(), "enabled_plugins"))
	const set = "rabbitmq-plugins set rabbitmq_peer_discovery_k8s rabbitmq_top rabbitmq_management "
	run(t, set+"--offline").Want(t, exit.OK)
	if r := run(t, set+"rabbitmq_shovel").Want(t, exit.OK, "rabbitmq_top"); strings.Contains(r.Stdout+r.Stderr, "restart") {
		t.Errorf("set printed %+v, want no restart for a plugin without a port", r)
	}
	run(t, "rabbitmq-plugins is_enabled rabbitmq_shovel").Want(t, exit.OK)
	for range 2 { // The second call finds the plugin in the file.
		run(t, set+"rabbitmq_mqtt").Want(t, exit.OK, "plugin rabbitmq_mqtt is enabled, but not running")
	}
	run(t, set+"rabbitmq_sharding").Want(t, exitUnavailable, "rabbitmq_sharding")
}
