package applications

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// startBalancer starts a TCP load balancer for the frameworks that take one address, and returns its
// URL. It passes each connection to the first broker that accepts it, and has no other health check.
func startBalancer(t *testing.T, brokers []*testcluster.Broker) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	var all sync.WaitGroup
	all.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return // The test has ended.
			}
			all.Go(func() { forward(client, brokers) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		all.Wait() // The programs have ended by now, and with them their connections.
	})
	return "amqp://guest:guest@" + listener.Addr().String() + "/"
}

// forward copies bytes between a client and a broker until one of them closes its connection.
func forward(client net.Conn, brokers []*testcluster.Broker) {
	defer client.Close()
	for _, b := range brokers {
		broker, err := net.Dial("tcp", b.AMQP)
		if err != nil {
			continue
		}
		var both sync.WaitGroup
		for _, ends := range [][2]net.Conn{{client, broker}, {broker, client}} {
			both.Go(func() {
				_, _ = io.Copy(ends[0], ends[1]) // An error ends the connection, as a close does.
				ends[0].Close()
			})
		}
		both.Wait()
		return
	}
}
