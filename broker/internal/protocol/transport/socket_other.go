//go:build !linux

package transport

import "net"

// hungUp works only on Linux. Elsewhere a stalled connection notices a hangup when a write fails.
func hungUp(net.Conn) bool { return false }

// inspect works only on Linux. Elsewhere the client of a stalled connection counts as alive.
func inspect(net.Conn) socketState { return socketState{} }

func hangUp(socket net.Conn) { socket.Close() }

// boundUnsent works only on Linux.
func boundUnsent(net.Conn) {}
