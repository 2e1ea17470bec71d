package amqp091server

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Config configures a Server.
type Config struct {
	transport.Settings
	Ports            map[string]int // the ports of the broker's listeners, by scheme
	ChannelMax       uint16         // maximum number of channels per connection
	FrameMax         uint32         // maximum size of a frame, in bytes
	Heartbeat        time.Duration  // the interval offered to clients
	HandshakeTimeout time.Duration  // default 10 s
	// ClientAddresses returns the URLs at which the given client can reach the cluster's brokers. It
	// returns no URLs for a standalone broker, and must not block.
	ClientAddresses func(client net.Addr) []any
	// IsReplaceable reports whether the other brokers can go on without this one. GivenUp returns the names of those
	// without which the cluster goes on now. Neither may block. Default: a standalone broker's answers.
	IsReplaceable func() bool
	GivenUp       func() []any
	// AMQP10 serves a client whose input begins with a protocol header of AMQP 1.0. It takes the socket over,
	// and may be nil.
	AMQP10 func(context.Context, *transport.Socket)
}

// Server serves AMQP connections.
type Server struct {
	*transport.Server
	config     Config
	properties amqp.Table        // the server properties for connection.start
	web        *protocolconf.Web // nil unless the clients speak WebSocket
}

// New returns a server for some of the sockets of the given transport. Without Mechanisms, it offers PLAIN and AMQPLAIN.
func New(sockets *transport.Server, config Config) *Server {
	config.HandshakeTimeout = cmp.Or(config.HandshakeTimeout, transport.LoginTimeout)
	if config.Mechanisms == nil {
		config.Mechanisms = passwordMechanisms
	}
	if config.IsReplaceable == nil {
		config.IsReplaceable, config.GivenUp = func() bool { return false }, func() []any { return nil }
	}
	return &Server{Server: sockets, config: config, properties: serverProperties(config)}
}

// OverWebSocket returns a server for the clients of WebSocket.
func (s *Server) OverWebSocket(web *protocolconf.Web) *Server {
	server := *s
	server.web = web
	return &server
}

// ServeConn serves one connection until it has ended.
func (s *Server) ServeConn(ctx context.Context, socket net.Conn) {
	c, name := s.newConnection(socket)
	c.serve(ctx, name)
}

// newConnection is a function of its own, so that its variables don't stay on the reader's stack. That
// stack has 4 KiB only while the reader's calls stay small.
func (s *Server) newConnection(socket net.Conn) (c *connection, name string) {
	name = messaging.ConnectionName(socket.LocalAddr(), socket.RemoteAddr())
	c = &connection{server: s, log: s.Log.With("connection", name), reader: amqp.NewReader(socket, handshakeFrameMax)}
	c.socket.Conn, c.socket.Input = socket, &c.reader.Reader
	if _, isLink := socket.(inProcessConn); isLink {
		c.log = slog.New(quietHandler{c.log.Handler()})
	}
	return c, name
}
