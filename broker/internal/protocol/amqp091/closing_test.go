package amqp091

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// closingGroup counts closed channels.
type closingGroup struct {
	confirmingGroup
	closed int
}

func (g *closingGroup) CloseChannel(_ queue.ChannelID, done func()) { g.closed++; done() }

func line() []byte {
	b := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
	return amqp.AppendContent(b, 1, 4096, []byte{0, 0}, []byte("a line"))
}

// The client publishes log lines and never reads its socket.
func TestForcedCloseDisconnectsPublisherThatNeverReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &closingGroup{}
		s := newTestServer(withQueue(t, "q"), g)
		c := pipeClient(t, s, 0)
		c.write(t, line())
		synctest.Wait() // Now the server knows that the client publishes.
		s.CloseAll("shutdown")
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
		<-c.served
		if n := g.count("a line"); n < sent {
			t.Errorf("%d lines arrived, want all %d that the client sent", n, sent)
		}
	})
}

// Regression test: a client that disconnected during an alarm kept its unacked messages until the
// alarm ended.
func TestDisconnectDuringAlarmReleasesChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &closingGroup{}
		s := newTestServer(withQueue(t, "q"), g)
		c := pipeClient(t, s, 0)
		c.write(t, line())
		synctest.Wait()
		s.Block("low on memory")
		left := s.connections.list()[0]
		ch := left.channelList()[0]
		ch.groups = append(ch.groups, left.groupBuffer(1)) // Pretend that the channel has consumed from the group.
		go func() {
			c.Write(line())
			c.Close()
		}()
		synctest.Wait()
		if g.closed > 0 {
			t.Fatal("the channel was closed before the server noticed that the client had left")
		}
		left.outbox.clientHasLeft() // Report the disconnect by hand, because hungUp can't detect it on a pipe.
		synctest.Wait()
		if g.closed != 1 || g.count("a line") != 1 {
			t.Errorf("during the alarm, %d channels were closed and %d messages arrived, want 1 and 1", g.closed, g.count("a line"))
		}
		<-time.After(time.Minute)
		s.Block("")
		<-c.served
		if n := g.count("a line"); n != 2 {
			t.Errorf("%d messages arrived, want 2, including the one sent just before the client left", n)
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
