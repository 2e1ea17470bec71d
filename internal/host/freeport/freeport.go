// Package freeport finds free loopback addresses for processes that must know their own and each
// other's addresses before they start.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"time"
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
		address, err := Reserve(net.JoinHostPort(host, strconv.Itoa(lowest+rand.IntN(highest-lowest))))
		if err != nil {
			last = err
			continue
		}
		addresses = append(addresses, address)
	}
	return addresses, nil
}

// reservation is the time that a process has to start listening on its address.
const reservation = 2 * time.Minute

// Reserve checks that a TCP address is free. It binds the UDP port with the same number as a lock, so
// that no call in any process picks the address again during the reservation.
func Reserve(address string) (string, error) {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return "", err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		lock.Close()
		return "", err
	}
	defer l.Close()
	time.AfterFunc(reservation, func() { lock.Close() })
	return l.Addr().String(), nil
}
