package protocolconf

import (
	"net"
	"strings"
)

// Addresses returns the addresses in the value of a listener's flag, which has commas between them.
func Addresses(value string) (all []string) {
	if value == "" || value == "-" {
		return nil
	}
	for address := range strings.SplitSeq(value, ",") {
		all = append(all, strings.TrimSpace(address))
	}
	return all
}

// Covers reports whether a listener at one address also takes the other. The host 0.0.0.0 takes all
// addresses of IPv4. The host [::], or none, takes those of IPv6 too.
func Covers(address, other string) bool {
	host, port, err := net.SplitHostPort(address)
	otherHost, otherPort, _ := net.SplitHostPort(other)
	if err != nil || port != otherPort || port == "0" {
		return false
	}
	if net.ParseIP(host).Equal(net.IPv4zero) {
		return otherHost != "" && !strings.Contains(otherHost, ":")
	}
	return host == otherHost || host == "" || net.ParseIP(host).IsUnspecified()
}

// Collide reports whether two listeners would need the same port.
func Collide(a, b string) bool { return Covers(a, b) || Covers(b, a) }
