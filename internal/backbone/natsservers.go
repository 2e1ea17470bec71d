package backbone

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
)

// rememberFor is how long a server stays known after the last announcement of it. A server that loses its routes stops
// announcing the others, just when its clients need them. But their addresses may later go to other machines.
const rememberFor = 10 * time.Minute

// natsServer is one external NATS server.
type natsServer struct {
	url url.URL // has the login, the port, and the name in the server's certificate
	ip  string  // if set, it is dialed in place of the URL's host
	id  string  // is known after a login; several servers may share the address of a load balancer
}

func (s natsServer) address() string {
	return net.JoinHostPort(cmp.Or(s.ip, s.url.Hostname()), s.url.Port())
}

// sibling returns the server that s has announced at host:port. As in nats.go, it takes s's login, and an IP address
// stands for s's host name.
func (s natsServer) sibling(host, port string) natsServer {
	other := natsServer{url: s.url}
	if net.ParseIP(host) != nil && net.ParseIP(s.url.Hostname()) == nil {
		other.ip, host = host, s.url.Hostname()
	}
	other.url.Host = net.JoinHostPort(host, port)
	return other
}

// natsURLs parses c.NATS, with the defaults of nats.go. It does not wrap the error from net/url, which may quote part
// of a password.
func (c Config) natsURLs() (urls []url.URL, _ error) {
	scheme := "nats"
	for i, text := range strings.Split(c.NATS, ",") {
		text = strings.TrimSpace(text)
		if text == "" && i > 0 {
			continue
		}
		if !strings.Contains(text, "://") {
			text = scheme + "://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" {
			return nil, fmt.Errorf("%w: NATS URL %d can't be read: it must look like nats://user:password@host:4222, with %%2F for a / in the password, %%40 for an @, %%23 for a #",
				errConfig, i+1)
		}
		scheme = u.Scheme
		webPort := map[string]string{"ws": "80", "wss": "443"}[scheme]
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), webPort, "4222"))
		urls = append(urls, *u)
	}
	return urls, nil
}

// resolve returns a server for each IP address of each URL, in random order.
func resolve(ctx context.Context, urls []url.URL) (servers []natsServer) {
	for _, u := range urls {
		ips, err := net.DefaultResolver.LookupHost(ctx, u.Hostname())
		if err != nil {
			ips = []string{""} // The dial reports the error.
		}
		for _, ip := range ips {
			servers = append(servers, natsServer{url: u, ip: ip})
		}
	}
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return servers
}

// announcedServers holds the servers that NATS has told this broker of, by address.
type announcedServers map[string]announcement

type announcement struct {
	server natsServer
	at     time.Time
}

// learn records the servers that a link's server announces now, and forgets the outdated ones.
func (a announcedServers) learn(link *natsLink, now time.Time) {
	for _, text := range link.DiscoveredServers() {
		if u, err := url.Parse(text); err == nil {
			s := link.server.sibling(u.Hostname(), u.Port())
			a[s.address()] = announcement{s, now}
		}
	}
	maps.DeleteFunc(a, func(_ string, old announcement) bool { return now.Sub(old.at) > rememberFor })
}

// appendTo adds the announced servers that a list lacks, the most recent first.
func (a announcedServers) appendTo(servers []natsServer) []natsServer {
	newestFirst := func(x, y announcement) int { return y.at.Compare(x.at) }
	for _, next := range slices.SortedFunc(maps.Values(a), newestFirst) {
		if !slices.ContainsFunc(servers, next.server.hasAddressOf) {
			servers = append(servers, next.server)
		}
	}
	return servers
}

func (s natsServer) hasAddressOf(other natsServer) bool { return s.address() == other.address() }
