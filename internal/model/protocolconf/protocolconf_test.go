package protocolconf

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseSetsEachFieldOfSTOMP(t *testing.T) {
	c, err := Parse(map[string]string{
		"stomp.default_user": "u", "stomp.default_pass": "", "stomp.default_vhost": "v", "stomp.default_topic_exchange": "x",
		"stomp.default_nack_requeue": "false", "stomp.ssl_cert_login": "true", "stomp.implicit_connect": "true",
		"stomp.hide_server_info": "true", "stomp.proxy_protocol": "true",
		"web_stomp.ws_path": "/", "web_stomp.ws_frame": "binary", "web_stomp.use_http_auth": "true", "web_stomp.proxy_protocol": "true",
		"web_stomp.allow_origins.1": "https://a.example", "web_stomp.allow_origins.b": "https://b.example", "web_stomp.hsts.policy": "max-age=1",
	})
	want := STOMP{User: "u", Vhost: "v", TopicExchange: "x", CertificateLogin: true, ImplicitConnect: true, HideServer: true}
	web := Web{Path: "/", Origins: []string{"https://a.example", "https://b.example"}, HSTS: "max-age=1", Binary: true, HTTPLogin: true}
	if err != nil || c.STOMP != want || fmt.Sprint(c.WebSTOMP) != fmt.Sprint(web) {
		t.Errorf("got %+v and the error %v, want %+v and %+v", c, err, want, web)
	}
}

func TestParseNamesEachWrongKeyAndNoPassword(t *testing.T) {
	wrong := map[string]string{
		"stomp.default_user": "", "stomp.default_vhost": strings.Repeat("v", 256), "stomp.implicit_connect": "yes",
		"web_stomp.ws_path": "ws", "web_stomp.ws_frame": "true", "stomp.default_password": "secret",
		"stream.advertised_host": "a:1", "stream.advertised_port": "0", "mqtt.max_retained_bytes": "0",
		"web_mqtt.allow_origins": "https://a.example", "web_amqp.allow_origins.1": "a.example",
		"web_amqp.allow_origins.2": "https://a.example/shop", "web_amqp.allow_origins.3": "https://*.example",
	}
	_, err := Parse(wrong)
	for key := range wrong {
		if err == nil || !strings.Contains(err.Error(), key) || strings.Contains(err.Error(), "secret") {
			t.Errorf("got the error %v, want one that names %s and no password", err, key)
		}
		if got, want := IsKey(key), key != "stomp.default_password"; got != want {
			t.Errorf("IsKey(%q) is %v, want %v", key, got, want)
		}
	}
}

func TestTheAnonymousLoginOfAMQP10IgnoresMQTT(t *testing.T) {
	for user, want := range map[string]Login{"u": {"u", "guest"}, "none": {}} {
		config, err := Parse(map[string]string{"anonymous_login_user": user, "mqtt.default_user": "m", "mqtt.default_pass": "q"})
		if err != nil || config.Anonymous != want {
			t.Errorf("%s: got %v and %v, want %v", user, config.Anonymous, err, want)
		}
	}
}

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

func TestOriginsMatchAsPeopleMeanThem(t *testing.T) {
	for written, want := range map[string]string{
		"*":                     "https://b *",
		"HTTPS://A.example/":    "https://b HTTPS://A.example/ https://a.example",
		"https://a.example:443": "https://b https://a.example:443 https://a.example",
		"http://a.example:80/":  "https://b http://a.example:80/ http://a.example",
		"http://a.example:443":  "https://b http://a.example:443",
		"file://":               "https://b file://",
		"null":                  "https://b null",
	} {
		c, err := Parse(map[string]string{"web_mqtt.allow_origins.1": "https://b", "web_mqtt.allow_origins.2": written})
		if got := strings.Join(c.WebMQTT.Origins, " "); err != nil || got != want {
			t.Errorf("%s: got the origins %q and the error %v, want %q", written, got, err, want)
		}
	}
}
