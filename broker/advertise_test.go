package broker

import (
	"net"
	"net/url"
	"strings"
	"testing"
)

// standsAt is a fake listener with a fixed address.
type standsAt struct {
	net.Listener
	address net.TCPAddr
}

func (l standsAt) Addr() net.Addr { return &l.address }

func TestABrokerAdvertisesWhereClientsReachIt(t *testing.T) {
	for _, c := range []struct {
		what   string
		config Config
		want   string
	}{
		{"as it listens", Config{AMQP: "10.0.0.1:1"}, "amqp://10.0.0.1:5"},
		{"by the name that it listens at", Config{AMQP: "queue.example:1", AMQPS: "[::1]:0"}, "amqp://queue.example:5 amqps://[::1]:6"},
		{"everywhere, as its backbone", Config{AMQP: "0.0.0.0:1", AMQPS: ":2"}, "amqp://b1.example:5 amqps://b1.example:6"},
		{"everywhere", Config{AMQP: "[::]:1", Cluster: map[string]string{"b1": "0.0.0.0:6222"}}, ""},
		{"as it is told", Config{AMQP: "0.0.0.0:1", AMQPS: "0.0.0.0:2", AdvertiseAMQP: "outside.example"}, "amqp://outside.example:5 amqps://outside.example:6"},
		{"another port", Config{AMQP: "0.0.0.0:1", AMQPS: "0.0.0.0:2", AdvertiseAMQP: "outside.example:99"}, "amqp://outside.example:99 amqps://outside.example:6"},
		{"both", Config{AMQP: "0.0.0.0:1", AMQPS: "0.0.0.0:2", AdvertiseAMQP: "::1", AdvertiseAMQPS: "[::2]:9"}, "amqp://[::1]:5 amqps://[::2]:9"},
		{"TLS alone", Config{AMQP: "0.0.0.0:1", AMQPS: "10.0.0.1:2", AdvertiseAMQP: "-"}, "amqps://10.0.0.1:6"},
		{"none", Config{AMQP: "0.0.0.0:1", AMQPS: "10.0.0.1:2", AdvertiseAMQP: "-", AdvertiseAMQPS: "-"}, ""},
	} {
		c.config.Name = "b1"
		if c.config.Cluster == nil {
			c.config.Cluster = map[string]string{"b1": "b1.example:6222"}
		}
		var amqps net.Listener
		if c.config.AMQPS != "" {
			amqps = standsAt{address: net.TCPAddr{Port: 6}}
		}
		urls := advertised(c.config, standsAt{address: net.TCPAddr{Port: 5}}, amqps)
		if got := strings.Join(urls, " "); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
		for _, u := range urls {
			if _, err := url.Parse(u); err != nil {
				t.Error(err)
			}
		}
	}
	for _, wrong := range []string{"0.0.0.0", "0.0.0.0:5672", "::", ":5672", "[::]:1", "h:0", "h:x", "amqp://h", "h:1:2"} {
		if validAdvertised(wrong) == nil {
			t.Errorf("the address %q was accepted, want an error", wrong)
		}
	}
	for _, right := range []string{"", "-", "h", "h:1", "10.0.0.1", "::1", "[::1]", "[::1]:1"} {
		if err := validAdvertised(right); err != nil {
			t.Errorf("the valid address %q was refused: %v", right, err)
		}
	}
}
