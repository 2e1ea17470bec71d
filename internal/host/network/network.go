// Package network is the way from a broker to TCP. A simulation passes in a network of its own.
package network

import (
	"context"
	"net"
)

// Network opens TCP sockets. Addresses have the form HOST:PORT.
//
// Listeners and connections return their addresses as *net.TCPAddr. A connection has the method CloseWrite
// of net.TCPConn. If it has no file descriptor, it should implement Hangups.
type Network interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
	// Pipe returns both ends of a connection within this process. Their addresses mean nothing.
	Pipe() (client, server net.Conn)
}

// Hangups has the calls that a broker otherwise makes on a socket's file descriptor.
type Hangups interface {
	// HasHungUp reports whether the other end has closed or reset the connection, even if unread bytes are pending.
	HasHungUp() bool
	// HangUp ends both directions, and wakes blocked reads and writes. The bytes that have arrived can still be read.
	HangUp()
}

// Real is the network of the operating system.
type Real struct{}

// Listen implements Network. The host 0.0.0.0 opens only IPv4. The host [::], or none, opens IPv4 and IPv6.
func (Real) Listen(address string) (net.Listener, error) { return net.Listen(Family(address), address) }

// Family returns the name of the network for net.Listen. With "tcp", Go would take 0.0.0.0 for IPv6 too.
func Family(address string) string {
	if IsIPv4Wildcard(address) {
		return "tcp4"
	}
	return "tcp"
}

// IsIPv4Wildcard reports whether HOST:PORT has the host 0.0.0.0.
func IsIPv4Wildcard(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return net.ParseIP(host).Equal(net.IPv4zero)
}

// Dial implements Network.
func (Real) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Pipe implements Network.
func (Real) Pipe() (client, server net.Conn) { return net.Pipe() }
