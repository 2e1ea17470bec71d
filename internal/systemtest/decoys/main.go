// This command runs another command while it occupies the default ports of MirrorMQ and RabbitMQ:
//
//	go run ./internal/systemtest/decoys make test
//
// A test that needs such a port then fails, as it would beside a developer's broker. If anything
// connects to one, this command fails, and prints what it has received. It leaves out the ports that
// are in use already.
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// The default ports that protocolconf does not list.
const (
	backbonePort     = 6222
	portMapperPort   = 4369  // Erlang's epmd
	distributionPort = 25672 // between RabbitMQ's nodes
)

// localBrokers is the number of brokers that `make run` starts, on consecutive ports.
const localBrokers = 3

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: decoys COMMAND…")
		os.Exit(2)
	}
	command := exec.Command(os.Args[1], os.Args[2:]...)
	command.Stdin, command.Stdout, command.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := occupy(defaultPorts(), command.Run); err != nil {
		fmt.Fprintln(os.Stderr, "decoys: FAILED:", err)
		os.Exit(1)
	}
}

func defaultPorts() (ports []int) {
	firsts := []int{backbonePort, portMapperPort, distributionPort}
	for _, l := range protocolconf.Listeners {
		firsts = append(firsts, l.Port, l.Local.Port)
	}
	for _, first := range firsts {
		for i := 0; first != 0 && i < localBrokers; i++ {
			ports = append(ports, first+i)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// occupy listens on the free ones of the ports while run runs. It returns run's error, and one for
// the first connection to each port.
func occupy(ports []int, run func() error) error {
	var listeners []net.Listener
	var watchers sync.WaitGroup
	visits := make([]error, len(ports))
	for i, port := range ports {
		if l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port))); err == nil {
			listeners = append(listeners, l)
			watchers.Go(func() { visits[i] = watch(l) })
		}
	}
	err := run()
	for _, l := range listeners {
		_ = l.Close() // This ends its watcher.
	}
	watchers.Wait()
	return errors.Join(append(visits, err)...)
}

// watch closes every connection, until l is closed. It describes the first one in an error.
func watch(l net.Listener) (first error) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return first
		}
		if first == nil {
			_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			sent, _ := io.ReadAll(io.LimitReader(conn, 60)) // The bytes only help to find the test.
			first = fmt.Errorf("at %s, something connected to the default port %s, and sent %q", time.Now().Format(time.TimeOnly), l.Addr(), sent)
		}
		_ = conn.Close()
	}
}
