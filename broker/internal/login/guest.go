package login

import (
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Reach says from where the user guest may log in.
type Reach int32

// The reaches. Each includes the former ones.
const (
	Loopback Reach = iota
	// Nearby is for a broker in a container. Its neighbours and its host are on a private network that it is attached
	// to. Other machines that come through a published port keep their own addresses.
	Nearby
	Anywhere
)

var (
	errLoopback  = errors.New("the user guest may log in only from a loopback address")
	errNotNearby = errors.New("the user guest may log in only from the broker's own private networks: create another user, or set MIRRORMQ_REMOTE_GUEST=true")
	errIndirect  = errors.New("the user guest may not log in through a proxy, or by a public name: create another user")
)

// desktopHosts are the addresses that Docker Desktop and Podman's virtual machine give to the machine that they run on.
var desktopHosts = []netip.Addr{netip.MustParseAddr("192.168.65.1"), netip.MustParseAddr("192.168.127.1")}

func (c *Checker) reach() Reach { return Reach(c.guestReach.Load()) }

// Admit returns nil if the user may connect from remote.
func (c *Checker) Admit(user string, remote net.Addr) error {
	switch {
	case user != users.Guest || c.reach() == Anywhere || peers.IsLoopback(remote):
		return nil
	case c.reach() == Loopback:
		return errLoopback
	}
	attached, err := net.InterfaceAddrs()
	if err != nil || !isNearby(remote, attached) {
		return errors.Join(errNotNearby, err)
	}
	return nil
}

// isNearby reports whether a client is on one of the attached networks, and that network is private.
func isNearby(remote net.Addr, attached []net.Addr) bool {
	client, isTCP := remote.(*net.TCPAddr)
	if !isTCP || !client.IP.IsPrivate() {
		return false
	}
	holdsClient := func(a net.Addr) bool {
		network, isNetwork := a.(*net.IPNet)
		return isNetwork && network.Contains(client.IP)
	}
	return slices.ContainsFunc(attached, holdsClient) || slices.Contains(desktopHosts, client.AddrPort().Addr().Unmap())
}

// WidenGuest lets guest log in at this broker from other addresses than loopback, and logs a warning.
func (c *Checker) WidenGuest(to Reach) {
	c.guestReach.Store(int32(to))
	var exists, known bool
	c.Topology(func(t *topology.State) {
		exists, known = t.Users().Named(users.Guest) != nil, t.Users().GuestHasDefaultPassword()
	})
	warning := "guest can log in from other hosts"
	if to == Nearby {
		warning += " of this machine's private networks"
	}
	switch {
	case known:
		warning += ", with the well-known password: create another administrator, and delete guest"
	case !exists:
		warning += " if that user is created"
	}
	c.Log.Warn(warning)
}
