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

// Covers reports whether a listener at one address also takes the other. In Go, each wildcard takes all
// addresses of both IPv4 and IPv6.
func Covers(address, other string) bool {
	host, port, err := net.SplitHostPort(address)
	otherHost, otherPort, _ := net.SplitHostPort(other)
	if err != nil || port != otherPort || port == "0" {
		return false
	}
	return host == otherHost || host == "" || net.ParseIP(host).IsUnspecified()
}

// Collide reports whether two listeners would need the same port.
func Collide(a, b string) bool { return Covers(a, b) || Covers(b, a) }
