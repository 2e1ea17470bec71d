package clusters

import (
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestOnlyAWildcardOfIPv6OpensIPv6(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		testsupport.Impossible(t, "this machine has no IPv6: "+err.Error())
	}
	l.Close()
	for host, opensIPv6 := range map[string]bool{"0.0.0.0": false, "::": true, "": true} {
		t.Run("host="+host, func(t *testing.T) {
			ports := map[string]string{}
			wildcard := func(name, address string) string {
				_, ports[name], _ = net.SplitHostPort(address)
				return net.JoinHostPort(host, ports[name])
			}
			c := bt.StartFormedCluster(t, 2, func(c *broker.Config) {
				c.ClusterSecret, c.RemoteGuest = "the secret of this test", true
				if c.Name != "b1" {
					return
				}
				c.Backbone = wildcard("backbone", c.Cluster["b1"])
				for _, l := range protocolconf.Listeners {
					if !l.TLS {
						*l.AddressIn(c) = wildcard(l.Flag, bt.FreeAddress(t))
					}
				}
			})
			publishAt(t, c.Brokers["b2"], "through the backbone")
			for name, port := range ports {
				for ip, want := range map[string]bool{"127.0.0.1": true, "::1": opensIPv6} {
					conn, err := net.Dial("tcp", net.JoinHostPort(ip, port))
					if err == nil {
						conn.Close()
					}
					if (err == nil) != want {
						t.Errorf("%s: a connection to %s returned %v, want the port open: %t", name, ip, err, want)
					}
				}
			}
		})
	}
}
