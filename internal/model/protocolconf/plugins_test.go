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
