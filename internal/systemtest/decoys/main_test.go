package main

import (
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAConnectionFailsTheRun(t *testing.T) {
	free, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	port := int(netip.MustParseAddrPort(free[0]).Port())
	testsupport.Must(t, occupy([]int{port}, func() error { return nil }))
	testsupport.ExpectError(t, "a failed command", occupy([]int{port}, func() error { return io.EOF }), io.EOF)
	err = occupy([]int{port}, func() error {
		conn, err := net.Dial("tcp", free[0])
		testsupport.Must(t, err)
		defer conn.Close()
		_, _ = conn.Read(make([]byte, 1)) // This waits until the decoy has closed the connection.
		return nil
	})
	if err == nil {
		t.Errorf("got the error %v, want one for the connection", err)
	}
}

func TestThePortsOfRabbitMQAndOfALocalClusterAreOccupied(t *testing.T) {
	for _, port := range []int{5672, 5674, 15672, 15674, 15692, 1883, 61613, 5552, 6224, 4369, 25672} {
		if !slices.Contains(defaultPorts(), port) {
			t.Errorf("want %d among %v", port, defaultPorts())
		}
	}
}
