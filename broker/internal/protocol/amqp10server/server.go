package amqp10server

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// CompatibleVersion is the RabbitMQ version whose AMQP 1.0 clients can expect. They choose features by it.
const CompatibleVersion = "4.3.0"

// The limits that the broker announces.
const (
	maxFrame    = 128 << 10
	maxSessions = 64
	maxLinks    = 256 // in a session
	// window is how many messages a link may send, until the broker has read half of them. A session may send
	// at most as many transfers: see window.go.
	window = 2048
)

// maxAlarmBytes is what the windows of a connection allow together. As much again may always arrive after an alarm
// has closed them: see window.go.
const maxAlarmBytes = 4 << 20

// Server serves connections of AMQP 1.0.
type Server struct {
	transport.Settings // MaxMessage counts all sections of a message.
	Transport          *transport.Server
	Anonymous          protocolconf.Login
	// Home returns a group's leader or "", and the brokers that have a replica.
	Home func(entry.GroupID) (leader string, members []string)
	// IdleTimeout is how long a client may be silent; 0 for no limit.
	IdleTimeout time.Duration
}

// Serve serves one connection until it has ended. It takes over the socket, whose input begins with a protocol header.
func (s *Server) Serve(ctx context.Context, socket *transport.Socket) {
	c := &connection{server: s}
	c.serve(ctx, socket)
}
