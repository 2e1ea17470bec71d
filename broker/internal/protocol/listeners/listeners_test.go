package listeners

import (
	"cmp"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"
)

// fakeListener is a fake listener with a fixed address.
type fakeListener struct {
	net.Listener
	address net.TCPAddr
}

func (l fakeListener) Addr() net.Addr { return &l.address }

func TestBrokerAdvertisesTheAddressesThatClientsCanReach(t *testing.T) {
	type flags struct{ AMQP, AMQPS, AdvertiseAMQP, AdvertiseAMQPS, Backbone string }
	for _, c := range []struct {
		what   string
		config flags
		want   string
	}{
		{"listening on an IP address", flags{AMQP: "10.0.0.1:1"}, "amqp://10.0.0.1:5"},
		{"listening on a host name", flags{AMQP: "queue.example:1", AMQPS: "[::1]:0"}, "amqp://queue.example:5 amqps://[::1]:6"},
		{"wildcard listeners use the backbone's host", flags{AMQP: "0.0.0.0:1", AMQPS: ":2"}, "amqp://b1.example:5 amqps://b1.example:6"},
		{"wildcard listener and wildcard backbone", flags{AMQP: "[::]:1", Backbone: "0.0.0.0:6222"}, ""},
		{"configured host", flags{AMQP: "0.0.0.0:1", AMQPS: "0.0.0.0:2", AdvertiseAMQP: "outside.example"}, "amqp://outside.example:5 amqps://outside.example:6"},
		{"configured host and port", flags{AMQP: "0.0.0.0:1", AMQPS: "0.0.0.0:2", AdvertiseAMQP: "outside.example:99"}, "amqp://outside.example:99 amqps://outside.example:6"},
		{"both addresses configured", flags{AMQP: "0.0.0.0:1", AMQPS: "0.0.0.0:2", AdvertiseAMQP: "::1", AdvertiseAMQPS: "[::2]:9"}, "amqp://[::1]:5 amqps://[::2]:9"},
		{"only the TLS listener is advertised", flags{AMQP: "0.0.0.0:1", AMQPS: "10.0.0.1:2", AdvertiseAMQP: "-"}, "amqps://10.0.0.1:6"},
		{"advertising is turned off", flags{AMQP: "0.0.0.0:1", AMQPS: "10.0.0.1:2", AdvertiseAMQP: "-", AdvertiseAMQPS: "-"}, ""},
	} {
		s := Set{config: Config{AdvertiseAMQP: c.config.AdvertiseAMQP, AdvertiseAMQPS: c.config.AdvertiseAMQPS}}
		s.bound.Put(0, listener{Listener: fakeListener{address: net.TCPAddr{Port: 5}}, endpoint: endpoint{kind: AMQP, address: c.config.AMQP}})
		if c.config.AMQPS != "" {
			s.bound.Put(1, listener{Listener: fakeListener{address: net.TCPAddr{Port: 6}}, endpoint: endpoint{kind: AMQPS, address: c.config.AMQPS}})
		}
		urls := s.Advertised(cmp.Or(c.config.Backbone, "b1.example:6222"))
		if got := strings.Join(urls, " "); got != c.want {
			t.Errorf("%s: the broker advertises %s, want %s", c.what, got, c.want)
		}
		for _, u := range urls {
			if _, err := url.Parse(u); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestAWildcardListenerForStreamsHasAnAddressEvenWithoutACluster(t *testing.T) {
	s := Set{config: Config{Addresses: map[Kind]string{Stream: "0.0.0.0:0"}}}
	s.bound.Put(0, listener{Listener: fakeListener{address: net.TCPAddr{Port: 5}}, endpoint: endpoint{kind: Stream}})
	machine, _ := os.Hostname()
	for backbone, host := range map[string]string{"b1.example:6222": "b1.example", "": machine} {
		if got, want := strings.Join(s.Advertised(backbone), " "), "stream://"+host+":5"; got != want {
			t.Errorf("with the backbone %q, the broker advertises %s, want %s", backbone, got, want)
		}
	}
}
