// Package freeport finds free loopback addresses for processes that must know their own and each
// other's addresses before they start.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

// Ports are chosen below the ephemeral range. The kernel could give an ephemeral port to an outgoing
// connection before the process has started to listen on that port.
const (
	lowest, highest = 10_000, 32_000
	tries           = 1000
)

// Addresses returns n distinct free addresses on 127.0.0.1, as host:port.
func Addresses(n int) ([]string, error) { return On("127.0.0.1", n) }

// On is like Addresses, but for another IP address of this machine.
func On(host string, n int) ([]string, error) {
	addresses := make([]string, 0, n)
	var last error
	for try := 0; len(addresses) < n; try++ {
		if try >= tries {
			return nil, fmt.Errorf("no free ports from %d to %d: %w", lowest, highest, last)
		}
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(lowest+rand.IntN(highest-lowest))))
		if err != nil {
			last = err
			continue
		}
		defer l.Close() // Hold the port until the end, so that it isn't picked twice.
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}
