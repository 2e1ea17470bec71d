// Package stompserver serves the clients of STOMP 1.0 to 1.2, over TCP and over WebSocket. It owns the
// meaning of their frames, which is RabbitMQ's (docs/messaging/stomp.md). Package transport has the sockets, and
// package messaging does what the frames ask for.
//
//	CONNECT                     login.go
//	the reader's loop, errors   connection.go
//	SEND and its receipts       send.go, properties.go
//	SUBSCRIBE, ACK and NACK     subscription.go
//	BEGIN, COMMIT and ABORT     transaction.go
//	destinations and queues     destination.go
//	all output                  output.go
//
// A connection has a channel for each subscription and each transaction, one for the messages with
// receipts, and one for those without. The reader waits for each request, so frames take effect in order.
package stompserver

import (
	"context"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// Server serves the connections of some listeners.
type Server struct {
	transport.Settings
	protocolconf.STOMP
	Transport *transport.Server
	Web       *protocolconf.Web // nil unless the clients speak WebSocket
	Product   string            // the header server of CONNECTED
}

// Over returns a server like s for clients that speak WebSocket.
func (s Server) Over(web protocolconf.Web) *Server {
	s.Web = &web
	return &s
}

// ServeConn implements transport.Protocol.
func (s *Server) ServeConn(ctx context.Context, socket net.Conn) {
	(&connection{server: s}).serve(ctx, socket)
}
