//go:build !linux

package amqpserver

import "net"

// hungUp is known on Linux only. Elsewhere a connection that isn't read ends when something
// is written to it.
func hungUp(net.Conn) bool { return false }

// inspect knows nothing here, so a client that isn't read counts as alive.
func inspect(net.Conn) socketState { return socketState{} }

func hangUp(socket net.Conn) { socket.Close() }
