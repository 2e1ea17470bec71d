package listeners

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/pires/go-proxyproto"
)

// headerTime is how long a proxy may take to send its header.
const headerTime = 10 * time.Second

// parseProxies parses IP addresses and networks.
func parseProxies(texts []string) (networks []netip.Prefix, _ error) {
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil {
			network, err = ip.Unmap().Prefix(ip.Unmap().BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("proxy from %q: want an IP address, or a network such as 10.0.0.0/24", text)
		}
		networks = append(networks, network)
	}
	return networks, nil
}

// proxyListener demands the header of the PROXY protocol from the proxies, and from nobody else. If the
// header were optional, a client behind a proxy that sends none could send its own.
type proxyListener struct {
	net.Listener
	proxies []netip.Prefix
}

// Accept implements net.Listener. It does not wait for the header.
func (l *proxyListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil || !slices.ContainsFunc(l.proxies, func(p netip.Prefix) bool { return p.Contains(ipOf(socket.RemoteAddr())) }) {
		return socket, err
	}
	return proxied{proxyproto.NewConn(socket, proxyproto.WithPolicy(proxyproto.REQUIRE), proxyproto.SetReadHeaderTimeout(headerTime))}, nil
}

// ipOf returns the zero value unless the address is one of TCP.
func ipOf(at net.Addr) netip.Addr {
	tcp, _ := at.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}

// proxied is a connection from a proxy. Its first read, or the first call for an address, waits for the header.
type proxied struct{ *proxyproto.Conn }

// RemoteAddr returns the client's address. The loopback address of a proxy on another machine is not this
// machine's, so such a client gets the proxy's address.
func (c proxied) RemoteAddr() net.Addr {
	client, proxy := c.Conn.RemoteAddr(), c.Raw().RemoteAddr()
	if ip := ipOf(client); !ip.IsValid() || (ip.IsLoopback() && !ipOf(proxy).IsLoopback()) {
		return proxy
	}
	return client
}

// NetConn returns the socket, as the method of tls.Conn does.
func (c proxied) NetConn() net.Conn { return c.Raw() }

// CloseWrite shuts down the writing side of the socket.
func (c proxied) CloseWrite() error { return c.Raw().(interface{ CloseWrite() error }).CloseWrite() }
