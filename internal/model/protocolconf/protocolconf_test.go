package protocolconf

import "testing"

func TestTheAnonymousLoginOfMQTT(t *testing.T) {
	const user, pass = "anonymous_login_user", "anonymous_login_pass"
	for _, c := range []struct {
		values map[string]string
		want   string // "" if the login is refused
	}{
		{nil, "guest:guest"},
		{map[string]string{user: "u", pass: "p"}, "u:p"},
		{map[string]string{user: "u", pass: "p", "mqtt.default_user": "m", "mqtt.default_pass": "q"}, "m:q"},
		{map[string]string{user: "u", "mqtt.allow_anonymous": "false"}, ""},
		{map[string]string{user: "none", "mqtt.allow_anonymous": "true", "mqtt.default_user": "m"}, ""},
		{map[string]string{pass: "none"}, ""},
	} {
		config, err := Parse(c.values)
		got := ""
		if config.MQTT.Anonymous {
			got = config.MQTT.User + ":" + config.MQTT.Password
		}
		if err != nil || got != c.want {
			t.Errorf("%v: got %q and %v, want %q", c.values, got, err, c.want)
		}
	}
}
