package amqp091

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func line() []byte {
	b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	return amqp.AppendContent(b, 1, 4096, []byte{0, 0}, []byte("a line"))
}

// The client publishes log lines and never reads its socket.
func TestForcedCloseDisconnectsPublisherThatNeverReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakes.ConfirmingGroup{}
		s := newTestServer(fakes.WithQueue(t, "q"), g)
		c := fakes.PipeClient(t, s, 0)
		c.Send(t, line())
		synctest.Wait() // Now the server knows that the client publishes.
		s.service.CloseAll("shutdown")
		stopped, sent := time.Now(), 1
		for ; ; sent++ {
			<-time.After(10 * time.Millisecond)
			if _, err := c.Write(line()); err != nil {
				break
			}
		}
		if after := time.Since(stopped); after > 2*noticeTime {
			t.Errorf("the socket was closed after %v, want at most %v", after, 2*noticeTime)
		}
		<-c.Served
		if n := g.Count("a line"); n < sent {
			t.Errorf("%d lines arrived, want all %d that the client sent", n, sent)
		}
	})
}

func TestHungUp(t *testing.T) {
	certificate := testcert.NewAuthority(t).Issue("server")
	pair, err := tls.LoadX509KeyPair(certificate.CertFile, certificate.KeyFile)
	testsupport.Must(t, err)
	for name, wrap := range map[string]func(net.Conn) net.Conn{
		"TCP": func(c net.Conn) net.Conn { return c },
		"TLS": func(c net.Conn) net.Conn { return tls.Server(c, &tls.Config{Certificates: []tls.Certificate{pair}}) },
	} {
		client, socket := testsupport.TCPPair(t)
		socket = wrap(socket)
		client.Write([]byte("not read"))
		if hungUp(socket) {
			t.Errorf("%s: hungUp is true, but the client is connected", name)
		}
		client.Close()
		wait.For(t, name+": hungUp to report that the client has left", func() bool { return hungUp(socket) })
	}
}
