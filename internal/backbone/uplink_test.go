package backbone

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// greetingLate returns the URL of a proxy that holds each new connection to a server for a while.
func greetingLate(t *testing.T, s *server.Server, delay time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	address := s.Addr().String() // A server that has stopped has none, and a connection may be held beyond that.
	forward := func(client net.Conn) {
		defer client.Close()
		<-time.After(delay)
		upstream, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		defer upstream.Close()
		go func() { _, _ = io.Copy(client, upstream) }()
		_, _ = io.Copy(upstream, client)
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go forward(client)
		}
	}()
	return "nats://" + listener.Addr().String()
}

func TestABusyBrokerWaitsLongerForItsLogin(t *testing.T) {
	t.Parallel()
	s := newNATS(t, server.Options{})
	b1 := newCluster(t, 2, func(c *Config) {
		onNATS(s, "")(c)
		c.NATS = greetingLate(t, s, natsTimeout+helloEvery)
		c.Beat = func() []byte {
			<-time.After(2 * lateAfter) // To the membership, this is a pause of the process.
			return nil
		}
	}).start("b1")
	wait.For(t, "all classes to connect", func() bool { return b1.b.uplink.remotes[Beats].link.Load() != nil })
}
