// Package address checks network addresses, and finds the address at which other brokers reach this
// one. An address is a string of the form HOST:PORT.
package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/host/network"
)

// Host returns the host of HOST:PORT, or "" if the address has another form.
func Host(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// IsWildcard reports whether HOST:PORT stands for all addresses of a machine. Such an address is
// only good for listening, not for connecting. IsWildcard also returns true for a malformed address.
func IsWildcard(address string) bool { return isWildcardHost(Host(address)) }

func isWildcardHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.IsUnspecified())
}

// CheckListening checks the syntax of a listen address.
func CheckListening(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return errors.New("write HOST:PORT, as in 127.0.0.1:5672; put an IPv6 host in [brackets]")
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return fmt.Errorf("%q is not a port: want a number from 0 to 65535 (0 picks a free port)", port)
	}
	return nil
}

// CheckAdvertised checks the syntax of an address that is given to clients: HOST or HOST:PORT. It also accepts "",
// which stands for the default, and "-", which advertises nothing.
func CheckAdvertised(address string) error {
	if address == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return checkHostWithoutPort(strings.Trim(address, "[]"))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("port %q: want a number from 1 to 65535", port)
	}
	return checkNoWildcard(host)
}

func checkHostWithoutPort(host string) error {
	_, err := netip.ParseAddr(host)
	isIP := err == nil
	if !isIP && strings.ContainsAny(host, ":/@ ") {
		return errors.New("write HOST or HOST:PORT")
	}
	return checkNoWildcard(host)
}

func checkNoWildcard(host string) error {
	if isWildcardHost(host) {
		return errors.New("clients can't connect to a wildcard address")
	}
	return nil
}

// CheckJoin returns an error if a broker on a loopback address tries to join brokers on another
// machine, because those brokers could not connect to the loopback address.
func CheckJoin(listens string, join []string) error {
	if i := slices.IndexFunc(join, isRemote); i >= 0 && isLoopback(listens) {
		return fmt.Errorf("backbone %s is a loopback address, which the broker at %s can't reach: set --backbone to an address of this machine in that broker's network", listens, join[i])
	}
	return nil
}

// MayLeadTo reports whether connections to an address may arrive at this broker's listener, directly or through DNS
// or NAT. A restarted founder, which is one of the cluster's initial brokers, then keeps that address: an operator
// chose it, so it may be right although it differs from the listener's.
//
// The result false doesn't prove that the address is wrong. It means that this machine can judge the address itself,
// which the caller then does with Current.
func MayLeadTo(address, listens string) bool {
	if !IsWildcard(listens) {
		return resolvesTo(address, listens)
	}
	// A host name, or an IP address in another network, may lead here in a way that this machine can't see.
	return !isLoopback(address) && !isInOwnNetwork(address)
}

// resolvesTo reports whether HOST:PORT resolves to the given IP:PORT.
func resolvesTo(address, target string) bool {
	host, port, _ := net.SplitHostPort(address)
	ips, _ := net.LookupHost(host)
	return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, port) == target })
}

// isInOwnNetwork reports whether HOST:PORT has an IP address in one of this machine's networks.
func isInOwnNetwork(address string) bool {
	ip := net.ParseIP(Host(address)) // For a host name, ip is nil and matches no network.
	return hasNetwork(func(n *net.IPNet) bool { return n.Contains(ip) })
}

// Current returns the address at which other brokers reach this broker after a restart. The argument "former" is its
// address before the restart, and "others" has addresses of the cluster's brokers. The result has the listener's port.
//
// A listener on a specific host gives its own address. Behind a wildcard, the former host stays unless it is outdated.
// The new host is then the local address that routes to another broker, if there is such a route. For example, a
// container listens on 0.0.0.0:7000, and had the IP address 10.0.0.5. If it restarts with 10.0.0.9, the result is
// 10.0.0.9:7000.
func Current(listens, former string, others []string) string {
	host, port, _ := net.SplitHostPort(listens) // The address was validated earlier.
	if !isWildcardHost(host) {
		return listens
	}
	if broker, isOutdated := checkFormer(former, others); isOutdated {
		if address, err := Towards(listens, broker); err == nil {
			return address
		}
	}
	return net.JoinHostPort(Host(former), port)
}

// checkFormer reports whether this broker's former address is outdated: it has an IP address that this machine lacks,
// or is a loopback address although a broker is on another machine. If so, the new address must route to "broker".
func checkFormer(former string, others []string) (broker string, isOutdated bool) {
	for _, other := range others {
		if other != former && isRemote(other) {
			return other, isRemote(former) || isLoopback(former)
		}
	}
	if isRemote(former) {
		return others[0], true
	}
	return "", false
}

// Towards returns the address at which the given remote broker reaches a local listener. For a
// wildcard listener it picks the local address that routes to that broker.
func Towards(listens, to string) (string, error) {
	host, port, err := net.SplitHostPort(listens)
	if err != nil || !isWildcardHost(host) {
		return listens, err
	}
	family := "udp" // Dialing UDP sends no packet.
	if network.IsIPv4Wildcard(listens) {
		family = "udp4"
	}
	conn, err := net.Dial(family, to)
	if _, isMismatch := errors.AsType[*net.AddrError](err); isMismatch && family == "udp4" {
		return "", fmt.Errorf("backbone %s opens only IPv4, and %s has no such address: set --backbone :%s", listens, to, port)
	}
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return net.JoinHostPort(Host(conn.LocalAddr().String()), port), nil
}

func isLoopback(address string) bool { return backbone.IsLoopback(Host(address)) }

// isRemote reports whether HOST:PORT has an IP address that doesn't belong to this machine. It
// returns false if HOST is a host name.
func isRemote(address string) bool {
	ip := net.ParseIP(Host(address))
	if ip == nil || ip.IsLoopback() || ip.IsUnspecified() {
		return false
	}
	return !hasNetwork(func(n *net.IPNet) bool { return n.IP.Equal(ip) })
}

// hasNetwork reports whether one of this machine's networks matches. It also returns true if the
// system cannot list its networks.
func hasNetwork(matches func(*net.IPNet) bool) bool {
	own, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(own, func(a net.Addr) bool {
		n, is := a.(*net.IPNet)
		return is && matches(n)
	})
}
