package login

import (
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestOnlyAnAttachedPrivateNetworkIsNearby(t *testing.T) {
	var attached []net.Addr
	for _, text := range []string{"127.0.0.1/8", "172.17.0.2/16", "fd00::2/64", "203.0.113.7/24"} {
		ip, network, err := net.ParseCIDR(text)
		testsupport.Must(t, err)
		attached = append(attached, &net.IPNet{IP: ip, Mask: network.Mask})
	}
	for ip, want := range map[string]bool{
		"172.17.0.1": true, "::ffff:172.17.9.9": true, "fd00::9": true, "192.168.65.1": true,
		"172.18.0.1": false, "192.168.1.20": false, "203.0.113.8": false, "198.51.100.1": false, "0.0.0.0": false,
	} {
		if got := isNearby(from(ip), attached); got != want {
			t.Errorf("%s is nearby: got %t, want %t", ip, got, want)
		}
	}
}

func TestANearbyGuestComesFromNoOtherNetworkAndThroughNoProxy(t *testing.T) {
	var c Checker
	c.guestReach.Store(int32(Nearby))
	guest := &Identity{Name: "guest"}
	testsupport.Must(t, c.admit(guest, from("192.168.65.1")))
	testsupport.Must(t, c.admitPage(guest, &Credentials{Page: Page{Origin: "http://rabbitmq:15670", IsTrusted: true}}))
	testsupport.ExpectError(t, "another network", c.admit(guest, from("198.51.100.1")), errNotNearby)
	testsupport.ExpectError(t, "a proxy", c.admitPage(guest, &Credentials{Page: Page{IsIndirect: true}}), errIndirect)
	testsupport.Must(t, c.admitPage(&Identity{Name: "ann"}, &Credentials{Page: Page{IsIndirect: true}}))
}
