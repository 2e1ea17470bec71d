package cluster

import (
	"cmp"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
)

// maxAddressBytes bounds the list of broker addresses sent to a client: connection.start must fit
// into the smallest frame, 4096 bytes.
const maxAddressBytes = 2048

// isLoopbackURL reports whether a URL works only on this machine.
func isLoopbackURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return true
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || (err == nil && ip.IsLoopback())
}

// IsLoopback reports whether an address is on this machine.
func IsLoopback(address net.Addr) bool {
	switch a := address.(type) {
	case *net.TCPAddr:
		return a.IP.IsLoopback()
	case *net.UnixAddr:
		return true
	}
	return false
}

// ClientAddresses returns the URLs to send to a client: this broker first, then the reachable
// brokers, then the rest. Within each of these classes the order is random, so that a failed broker's
// clients spread over the other brokers. A remote client gets no loopback addresses, because such an
// address could lead the client to an unrelated broker on the client's own machine.
func (c *Cluster) ClientAddresses(client net.Addr) []any {
	if c.Alone() {
		return nil
	}
	names := slices.Clone(c.Layout.Names())
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	rank := make(map[string]int, len(names))
	for _, name := range names {
		switch {
		case name == c.Layout.self:
			rank[name] = 0
		case c.Trusted(name):
			rank[name] = 1
		default:
			rank[name] = 2
		}
	}
	base.SortStable(names, func(a, b string) int { return cmp.Compare(rank[a], rank[b]) })
	var urls []string
	for _, name := range names {
		addresses, _ := c.statuses.get(name)
		urls = append(urls, forAMQP(addresses)...)
	}
	var told []any
	room := maxAddressBytes
	for _, u := range urls {
		if room -= len(u) + 5; room < 0 { // 5 bytes for type and length
			break
		}
		if IsLoopback(client) || !isLoopbackURL(u) {
			told = append(told, u)
		}
	}
	return told
}

// forAMQP returns those of a broker's URLs that are for AMQP.
func forAMQP(urls []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(u string) bool { return !strings.HasPrefix(u, "amqp") })
}

// Advertised returns HOST:PORT of each reachable broker that has a URL with the given scheme, by name.
func (c *Cluster) Advertised(scheme string) map[string]string {
	found := map[string]string{}
	for _, name := range append([]string{c.Layout.self}, c.Layout.Names()...) { // The layout may not have this broker's name yet.
		urls, _ := c.statuses.get(name)
		for _, u := range urls {
			if at, is := strings.CutPrefix(u, scheme+"://"); is && (name == c.Layout.self || c.Trusted(name)) {
				found[name] = at
			}
		}
	}
	return found
}
