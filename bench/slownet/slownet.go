// Package slownet puts a delay between brokers on one machine.
package slownet

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/bench/alarm"
)

// Network relays TCP connections on loopback, and delays their bytes. It needs no privileges.
type Network struct {
	oneWay  time.Duration
	running sync.WaitGroup
	// stops has a function for each relay, which closes its listener and its connections.
	stops []context.CancelFunc
}

// New returns a network that adds the given time to each round trip. The caller must close it.
func New(roundTrip time.Duration) *Network { return &Network{oneWay: roundTrip / 2} }

// Relay opens a free port that leads to the given one, and returns it.
func (n *Network) Relay(port int) (int, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	ctx, stop := context.WithCancel(context.Background())
	n.stops = append(n.stops, func() {
		stop()
		listener.Close()
	})
	n.running.Go(func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			n.running.Go(func() { n.serve(ctx, near, port) })
		}
	})
	return listener.Addr().(*net.TCPAddr).Port, nil
}

// Close ends all relays, and waits for their goroutines.
func (n *Network) Close() {
	for _, stop := range n.stops {
		stop()
	}
	n.running.Wait()
}

// serve relays one connection, until one of its directions ends or ctx does.
func (n *Network) serve(ctx context.Context, near net.Conn, port int) {
	defer near.Close()
	far, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return // The broker doesn't listen yet. Its peer will dial again.
	}
	defer far.Close()
	ctx, end := context.WithCancel(ctx)
	defer end()
	for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
		n.running.Go(func() {
			defer end()
			timer, err := alarm.New() // Go's own timers would add up to a millisecond.
			if err != nil {
				return // The peer will dial again.
			}
			defer timer.Close()
			copyLate(way[1], way[0], n.oneWay, timer.Sleep)
		})
	}
	<-ctx.Done()
}

// copyLate writes each piece that it reads after the delay, and reads on meanwhile. It returns once the reader has ended.
func copyLate(to io.Writer, from io.Reader, delay time.Duration, sleep func(time.Duration) error) {
	const maxPieces, maxPiece = 1024, 32 << 10
	type piece struct {
		bytes []byte
		due   time.Time
	}
	pieces := make(chan piece, maxPieces)
	go func() {
		defer close(pieces)
		buffer := make([]byte, maxPiece)
		for size, err := from.Read(buffer); err == nil; size, err = from.Read(buffer) {
			pieces <- piece{bytes.Clone(buffer[:size]), time.Now().Add(delay)}
		}
	}()
	for p := range pieces {
		if wait := time.Until(p.due); wait > 0 && sleep(wait) != nil {
			time.Sleep(time.Until(p.due))
		}
		_, _ = to.Write(p.bytes) // If the connection has broken, the other direction ends the relay.
	}
}
