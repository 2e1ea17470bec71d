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
	host := strings.Trim(address, "[]")
	if h, p, err := net.SplitHostPort(address); err == nil {
		host = h
		if n, err := strconv.ParseUint(p, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("port %q: want a number from 1 to 65535", p)
		}
	} else if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, ":/@ ") {
		return errors.New("write HOST or HOST:PORT")
	}
	if address != "" && isWildcardHost(host) {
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
// or NAT.
//
// A restarted founder, which is one of the cluster's initial brokers, uses it to decide whether to keep its address.
// An operator chose that address, so it may be right although it differs from the listener's. A broker that joined
// later needs no such check, because it registered the address on which it actually listens.
//
//	listener           address                              result
//	a specific host    any                                  whether the address resolves to the listener's
//	a wildcard         loopback, including localhost        false
//	a wildcard         an IP in this machine's networks     false
//	a wildcard         any other IP, or a host name         true: it may lead here in a way that this machine can't see
//
// So false doesn't prove that the address is wrong. It means that this machine can judge the address itself, which the
// caller then does with Current.
func MayLeadTo(address, listens string) bool {
	host, port, _ := net.SplitHostPort(address)
	if !IsWildcard(listens) {
		ips, _ := net.LookupHost(host)
		return slices.ContainsFunc(ips, func(ip string) bool { return net.JoinHostPort(ip, port) == listens })
	}
	// For a host name, ip is nil and matches no network.
	ip := net.ParseIP(host)
	return !isLoopback(address) && !hasNetwork(func(n *net.IPNet) bool { return n.Contains(ip) })
}

// Current returns the address at which other brokers reach this broker after a restart. The argument "former" is its
// address before the restart, and "others" has addresses of the cluster's brokers. The result has the listener's port.
// The first row that fits decides the host:
//
//	case                                                       host
//	the listener is on a specific host                         the listener's
//	former is an IP address that this machine doesn't have     a new one
//	former is loopback, and a broker is on another machine     a new one
//	any other case                                             the former one
//
// The new host is the local address that routes to a broker on another machine, or to the first of the others if there
// is no such broker. Without a route, the former host stays. For example, a container listens on 0.0.0.0:7000, and had
// the IP address 10.0.0.5. If it restarts with 10.0.0.9, the result is 10.0.0.9:7000.
func Current(listens, former string, others []string) string {
	host, port, _ := net.SplitHostPort(listens) // The address was validated earlier.
	if !isWildcardHost(host) {
		return listens
	}
	// remote is the index of a broker on another machine, or -1.
	remote := slices.IndexFunc(others, func(address string) bool { return address != former && isRemote(address) })
	if isRemote(former) || (isLoopback(former) && remote >= 0) {
		if address, err := Towards(listens, others[max(remote, 0)]); err == nil {
			return address
		}
	}
	return net.JoinHostPort(Host(former), port)
}

// Towards returns the address at which the given remote broker reaches a local listener. For a
// wildcard listener it picks the local address that routes to that broker.
func Towards(listens, to string) (string, error) {
	host, port, err := net.SplitHostPort(listens)
	if err != nil || !isWildcardHost(host) {
		return listens, err
	}
	conn, err := net.Dial("udp", to) // Dialing UDP sends no packet.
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
		network, is := a.(*net.IPNet)
		return is && matches(network)
	})
}
