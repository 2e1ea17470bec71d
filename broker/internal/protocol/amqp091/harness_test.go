package amqp091

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// fakeBackend is a broker with a fixed topology. It implements only the methods that tests need;
// calls of other methods go to the embedded Metadata, which is nil.
type fakeBackend struct {
	Metadata
	topology *topology.State
}

func (b *fakeBackend) Authenticate(context.Context, string, string, net.Addr) error { return nil }
func (b *fakeBackend) Relocations() uint64                                          { return 0 }
func (b *fakeBackend) View(f func(*topology.State))                                 { f(b.topology) }
func (b *fakeBackend) Version() uint64                                              { return 1 }
func (b *fakeBackend) FormatLevel() uint64                                          { return topology.FormatLevel }

// standalone is a Cluster without other brokers.
type standalone struct{}

func (standalone) ClientAddresses(net.Addr) []any             { return nil }
func (standalone) UseElsewhere(topology.LimitOf) topology.Use { return topology.Use{} }
func (standalone) AnnounceSoon()                              {}

// withQueue returns a topology with one durable queue, in group 1.
func withQueue(t testing.TB, name string) *topology.State {
	t.Helper()
	ops, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 1, Group: 1, Vhost: "/", Name: name, Durable: true})
	testsupport.Must(t, err)
	s := topology.New()
	payload := topology.AppendSubmission(topology.AppendBatch(nil, 0), 1, 1, ops)
	testsupport.Must(t, s.Apply(1, payload, new(topology.Effects)))
	return s
}

// newTestServer returns a server for which every queue belongs to the group g.
// Its message bodies come from namedBodies.
func newTestServer(state *topology.State, g Group) *Server {
	return New(&fakeBackend{topology: state}, Config{
		Name: "test", Version: "0", Copies: 1, MaxMessageSize: 16 << 20, ChannelMax: 2047, FrameMax: 131072,
		Heartbeat: time.Minute, Slots: 1, Cluster: standalone{}, Logger: slog.New(slog.DiscardHandler),
		Group:  func(entry.GroupID) Group { return g },
		Bodies: func(context.Context, *slots.Slot) Bodies { return namedBodies{} },
		Unique: func(n uint64) uint64 { return n },
	})
}

// openingFrames returns the frames that open a connection without heartbeats, and then channel 1.
func openingFrames() []byte { return openingFramesWith(0) }

func openingFramesWith(heartbeat uint16) []byte { return openingFramesOf(nil, heartbeat) }

func openingFramesOf(client amqp.Table, heartbeat uint16) []byte {
	b := []byte(amqp.ProtocolHeader)
	b = amqp.AppendMethod(b, 0, &amqp.ConnectionStartOk{ClientProperties: client, Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US"})
	b = amqp.AppendMethod(b, 0, &amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 131072, Heartbeat: heartbeat})
	b = amqp.AppendMethod(b, 0, &amqp.ConnectionOpen{VirtualHost: "/"})
	return amqp.AppendMethod(b, 1, &amqp.ChannelOpen{})
}

// pipedClient is a client at the other end of a pipe, for tests in virtual time.
type pipedClient struct {
	net.Conn
	methods chan amqp.Method // methods received after the handshake; closed when the connection ends
	served  chan struct{}    // closed when the server has ended the connection
}

// pipeClient opens a connection, and channel 1, over a pipe.
func pipeClient(t *testing.T, s *Server, heartbeat uint16) *pipedClient {
	t.Helper()
	return pipeClientBy(t, s, heartbeat, func(socket net.Conn) net.Conn { return socket })
}

// pipeClientBy is like pipeClient, but passes the server's socket through a wrapper function.
func pipeClientBy(t *testing.T, s *Server, heartbeat uint16, by func(net.Conn) net.Conn) *pipedClient {
	t.Helper()
	client, socket := net.Pipe()
	c := &pipedClient{client, make(chan amqp.Method, 1000), make(chan struct{})}
	go func() {
		defer close(c.served)
		s.ServeConn(t.Context(), by(socket))
	}()
	go func() {
		defer close(c.methods)
		for r := amqp.NewReader(client, 0); ; {
			f, err := r.Next()
			if err != nil {
				return
			}
			if m, err := amqp.ParseMethod(f.Payload); err == nil && f.Type == amqp.FrameMethod {
				c.methods <- m
			}
		}
	}()
	c.write(t, openingFramesWith(heartbeat))
	for m := range c.methods {
		if _, opened := m.(*amqp.ChannelOpenOk); opened {
			return c
		}
	}
	t.Fatal("the connection did not open")
	return nil
}

func (c *pipedClient) write(t *testing.T, b []byte) {
	t.Helper()
	_, err := c.Write(b)
	testsupport.Must(t, err)
}
