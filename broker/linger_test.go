package broker

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/testcert"
)

// overBothTransports runs a test with a broker's plain port and with its TLS port;
// dial connects to it.
func overBothTransports(t *testing.T, test func(t *testing.T, dial func() (net.Conn, error))) {
	a := testcert.NewAuthority(t)
	server := a.Issue("server")
	b, address := startBroker(t, func(c *Config) {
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

// publishes returns the frames of count publishes to a queue on channel 1.
func publishes(count int, queue, body string) (frames []byte) {
	for range count {
		frames = amqp.AppendMethod(frames, 1, &amqp.BasicPublish{RoutingKey: queue})
		frames = amqp.AppendContent(frames, 1, 4096, []byte{0, 0}, []byte(body))
	}
	return frames
}

// manyPublishes returns more than the broker reads at a time, so some bytes are unread when it
// stops reading.
func manyPublishes() []byte { return publishes(1000, "q", strings.Repeat("x", 1000)) }

// endsInOrder expects the end of the stream, and no reset.
func (c *rawClient) endsInOrder() {
	c.t.Helper()
	if f, err := c.reader.Next(); !errors.Is(err, io.EOF) {
		c.t.Fatalf("frame %+v, error %v, want the end of the stream", f, err)
	}
}

func TestOrderlyClosesGiveNoError(t *testing.T) {
	overBothTransports(t, func(t *testing.T, dial func() (net.Conn, error)) {
		for i := range 200 {
			c, err := amqp091.DialConfig("amqp://guest:guest@127.0.0.1/", amqp091.Config{
				Dial: func(string, string) (net.Conn, error) { return dial() },
			})
			if err != nil {
				t.Fatal(err)
			}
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
	overBothTransports(t, func(t *testing.T, dial func() (net.Conn, error)) {
		open := func() *rawClient {
			socket, err := dial()
			if err != nil {
				t.Fatal(err)
			}
			c := newRaw(t, socket)
			c.open(rawOptions{})
			c.openChannel(1)
			return c
		}
		c := open()
		c.declare("q", durableQueue)
		wire := publishes(100, "q", "before the close")
		wire = amqp.AppendMethod(wire, 0, &amqp.ConnectionClose{ReplyCode: 200})
		c.write(append(wire, manyPublishes()...))
		receive[*amqp.ConnectionCloseOk](c, 0)
		c.write(manyPublishes())
		if err := c.socket.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		c.endsInOrder()

		c = open()
		if n := call[*amqp.QueuePurgeOk](c, &amqp.QueuePurge{Queue: "q"}).MessageCount; n != 100 {
			t.Errorf("%d messages arrived, want the 100 from before the close", n)
		}
	})
}

func TestClientThatIsClosedWhilePublishingIsToldWhy(t *testing.T) {
	f, address := serveFront(t, memoryBroker(t, 1))
	for name, test := range map[string]struct {
		end  func(c *rawClient)
		code uint16
	}{
		"an error": {func(c *rawClient) { c.send(2, &amqp.BasicGet{Queue: "q"}) }, 504},
		"an operator": {func(c *rawClient) {
			if !f.CloseConnection(c.socket.LocalAddr().String()+" -> "+address, "by an operator") {
				t.Error("there is no such connection")
			}
		}, 320},
	} {
		t.Run(name, func(t *testing.T) {
			c := openChannelRaw(t, address)
			test.end(c)
			c.write(manyPublishes())
			if m := receive[*amqp.ConnectionClose](c, 0); m.ReplyCode != test.code {
				t.Errorf("closed with %d %s, want %d", m.ReplyCode, m.ReplyText, test.code)
			}
			c.write(append(amqp.AppendMethod(nil, 0, &amqp.ConnectionCloseOk{}), manyPublishes()...))
			c.endsInOrder()
		})
	}
}

// A connection's resources are free by the time of close-ok, even if the client keeps the socket
// open.
func TestClosedConnectionHoldsNothing(t *testing.T) {
	b := memoryBroker(t, 1)
	f, address := serveFront(t, b, func(c *amqpserver.Config) { c.MaxConnections = 1 })
	for range 20 {
		c := openChannelRaw(t, address) // The limit has room for it.
		c.declare("exclusive")
		c.send(0, &amqp.ConnectionClose{ReplyCode: 200})
		receive[*amqp.ConnectionCloseOk](c, 0)
		if n := len(f.ListConnections()); n != 0 {
			t.Errorf("%d connections are listed, want 0", n)
		}
		if b.metadata.Queue("/", "exclusive") != nil {
			t.Error("its exclusive queue is still there")
		}
	}
}

// The broker notices that a blocked client has died, even without heartbeats.
func TestClientThatDiesWhileItIsBlockedGivesItsMessagesBack(t *testing.T) {
	f, address := serveFront(t, memoryBroker(t, 1))
	c, other := openChannelRaw(t, address), openChannelRaw(t, address)
	c.declare("q", durableQueue)
	c.publish("", "q", "held")
	c.get("q")
	f.Block("low on memory")
	defer f.Block("")
	receive[*amqp.ConnectionBlocked](c, 0)
	c.write(publishes(10, "q", "more"))
	c.socket.Close()
	call[*amqp.BasicConsumeOk](other, &amqp.BasicConsume{Queue: "q"})
	if d, body := other.delivery(); body != "held" || !d.Redelivered {
		t.Errorf("got %q, %+v; want held, redelivered", body, d)
	}
}
