package protocolconf

import (
	"slices"
	"strings"
	"testing"
)

func TestPluginsFollowTheListeners(t *testing.T) {
	always := Plugins(nil, false)
	for listener, want := range map[string]string{
		"amqp": "", "https": "rabbitmq_management", "http/web-mqtt": "rabbitmq_mqtt rabbitmq_web_mqtt", "http/web-amqp": "rabbitmq_web_amqp",
	} {
		added := slices.DeleteFunc(Plugins([]Listener{FindListener(listener)}, false), func(name string) bool { return slices.Contains(always, name) })
		if got := strings.Join(added, " "); got != want {
			t.Errorf("the listener %s adds the plugins %q, want %q", listener, got, want)
		}
	}
}

func TestAPluginEnablesItsDependencies(t *testing.T) {
	for plugin, want := range map[string]string{
		"rabbitmq_web_amqp":           "web_amqp",
		"rabbitmq_web_stomp_examples": "stomp web_stomp web_stomp_examples",
		"rabbitmq_shovel_prometheus":  "management_agent prometheus shovel shovel_prometheus web_dispatch",
		"rabbitmq_other_management":   "management management_agent other_management web_dispatch",
		"web_mqtt":                    "web_mqtt",
	} {
		if got := strings.ReplaceAll(strings.Join(WithDependencies(plugin), " "), pluginPrefix, ""); got != want {
			t.Errorf("%s enables %q, want %q", plugin, got, want)
		}
	}
}

func TestNoPluginIsBothBuiltInAndMissing(t *testing.T) {
	for _, name := range Plugins(Listeners, true) {
		if advice := InsteadOfPlugin(name); advice != "" {
			t.Errorf("%s is built in, but has the advice %q", name, advice)
		}
	}
}
