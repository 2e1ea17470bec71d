package protocol

import (
	"crypto/tls"
	"net"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// overBothTransports runs a test twice: on a broker's plain port and on its TLS port. The test gets a
// function that connects to the port under test.
func overBothTransports(t *testing.T, test func(t *testing.T, dial func() (net.Conn, error))) {
	a := testcert.NewAuthority(t)
	server := a.Issue("server")
	b, address := bt.StartBroker(t, func(c *broker.Config) {
		c.AMQPS, c.TLSCert, c.TLSKey = "127.0.0.1:0", server.CertFile, server.KeyFile
	})
	t.Run("TCP", func(t *testing.T) {
		test(t, func() (net.Conn, error) { return net.Dial("tcp", address) })
	})
	t.Run("TLS", func(t *testing.T) {
		test(t, func() (net.Conn, error) {
			return tls.Dial("tcp", b.AMQPSAddr().String(), &tls.Config{RootCAs: a.Roots()})
		})
	})
}

func TestOrderlyClosesGiveNoError(t *testing.T) {
	t.Parallel()
	overBothTransports(t, func(t *testing.T, dial func() (net.Conn, error)) {
		for i := range bt.Size(200, 40) {
			c, err := amqp091.DialConfig("amqp://guest:guest@127.0.0.1/", amqp091.Config{
				Dial: func(string, string) (net.Conn, error) { return dial() },
			})
			bt.Must(t, err)
			told := c.NotifyClose(make(chan *amqp091.Error, 1))
			if err := c.Close(); err != nil {
				t.Errorf("close %d: %v", i, err)
			}
			if err, is := <-told; is {
				t.Errorf("close %d: the client got the error %v, want none", i, err)
			}
		}
	})
}

// A client closes right after publishing, while its other threads still publish.
func TestCloseAmongPublishesIsAnswered(t *testing.T) {
	t.Parallel()
	overBothTransports(t, func(t *testing.T, dial func() (net.Conn, error)) {
		open := func() *bt.Raw {
			socket, err := dial()
			bt.Must(t, err)
			c := bt.NewRaw(t, socket)
			c.Open(bt.RawOptions{})
			c.OpenChannel(1)
			return c
		}
		c := open()
		c.Declare("q", bt.DurableQueue)
		wire := bt.PublishFrames(100, "q", "before the close")
		wire = amqp.AppendMethod(wire, 0, &amqp.ConnectionClose{ReplyCode: 200})
		c.Write(append(wire, bt.ManyPublishes()...))
		bt.Receive[*amqp.ConnectionCloseOk](c, 0)
		c.Write(bt.ManyPublishes())
		bt.Must(t, c.Socket.Conn.(interface{ CloseWrite() error }).CloseWrite())
		bt.ExpectEOF(c)

		c = open()
		if n := bt.Call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{Queue: "q"}).MessageCount; n != 100 {
			t.Errorf(bt.BrokenPromise+"the queue has %d messages, want the 100 that were published before the close", n)
		}
	})
}
